/* A disk whose syncs take as many milliseconds as the file $SYNC_MS says. A change also ends the syncs that wait. */
#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { STEP_MS = 50 };

static long sync_ms(void) {
    long found = 0;
    FILE *file = fopen(getenv("SYNC_MS"), "re");
    if (file == NULL) return 0;
    if (fscanf(file, "%ld", &found) != 1) found = 0;
    fclose(file);
    return found;
}

static int after_delay(long call, int descriptor) {
    for (long waited_ms = 0; waited_ms < sync_ms(); waited_ms += STEP_MS) usleep(STEP_MS * 1000);
    return syscall(call, descriptor);
}

int fsync(int descriptor) { return after_delay(SYS_fsync, descriptor); }

int fdatasync(int descriptor) { return after_delay(SYS_fdatasync, descriptor); }
