/* For LD_PRELOAD: the wall clock of a process is CLOCK_AHEAD_S seconds ahead of the machine's, as at a site without NTP.
 * With CLOCK_AHEAD_FILE, the seconds are read from that file's first eight bytes, and can change while the process runs.
 * All that reads the time of day is here; what measures durations stays as it is. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static time_t fixed_s;
static const volatile time_t *ahead_s = &fixed_s;

__attribute__((constructor)) static void begin(void) {
    const char *given = getenv("CLOCK_AHEAD_S");
    const char *path = getenv("CLOCK_AHEAD_FILE");
    fixed_s = given ? atol(given) : 0;
    if (path) {
        int file = open(path, O_RDONLY);
        ahead_s = mmap(NULL, sizeof(time_t), PROT_READ, MAP_SHARED, file, 0);
        if (ahead_s == MAP_FAILED) abort();
        close(file);
    }
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    int result = syscall(SYS_clock_gettime, clock, now);
    if (result == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) now->tv_sec += *ahead_s;
    return result;
}

int gettimeofday(struct timeval *restrict now, void *restrict zone) {
    struct timespec at;
    (void)zone;
    clock_gettime(CLOCK_REALTIME, &at);
    now->tv_sec = at.tv_sec;
    now->tv_usec = at.tv_nsec / 1000;
    return 0;
}

time_t time(time_t *now) {
    struct timespec at;
    clock_gettime(CLOCK_REALTIME, &at);
    if (now) *now = at.tv_sec;
    return at.tv_sec;
}
