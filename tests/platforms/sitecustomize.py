"""Makes a process on Linux look like macOS or Windows to our code. Python imports this file at its start.

    PYTHONPATH=tests/platforms SIMULATED_PLATFORM=darwin crdtmesh trial

Only crdtmesh, gossip and the main program see the other platform: its `sys.platform`, and errors for the modules,
names, paths and addresses that it lacks. The standard library and the dependencies still see Linux, because they have
their own ports. This finds calls that would fail. It cannot show how the other kernel behaves.
"""

import builtins
import errno
import fcntl
import functools
import os
import resource
import select
import signal
import socket
import sys
import types

PLATFORM = os.environ["SIMULATED_PLATFORM"]

LINUX_ONLY = {
    os: "memfd_create pidfd_open pipe2 fdatasync posix_fadvise posix_fallocate sched_getaffinity eventfd O_TMPFILE",
    select: "epoll POLLRDHUP",
    signal: "pidfd_send_signal sigtimedwait sigwaitinfo",
    # macOS has the name SOCK_SEQPACKET, but not for Unix sockets.
    socket: "TCP_KEEPIDLE TCP_USER_TIMEOUT TCP_QUICKACK TCP_CORK SO_PEERCRED SOCK_SEQPACKET SOCK_CLOEXEC SOCK_NONBLOCK",
}
UNIX_ONLY = {
    os: "fork register_at_fork killpg getsid setsid getpgid getuid geteuid pread pwrite statvfs sysconf nice uname "
    "set_blocking fchmod chown getloadavg O_CLOEXEC O_NONBLOCK O_DIRECTORY O_NOFOLLOW WNOHANG",
    select: "poll POLLIN POLLHUP",
    signal: "SIGHUP SIGKILL SIGSTOP SIGCONT SIGURG SIGPIPE SIGALRM SIGUSR1 SIGCHLD "
    "pthread_kill pthread_sigmask setitimer",
    socket: "AF_UNIX MSG_DONTWAIT SO_REUSEPORT",
}
UNIX_MODULES = {"fcntl", "resource", "pwd", "grp", "termios", "tty", "pty", "uvloop"}
UNIX_LOOP_METHODS = ("add_signal_handler", "remove_signal_handler", "create_unix_connection", "create_unix_server")

F_FULLFSYNC = 51
OPEN_MAX = 10_240


def package_of(frame):
    return frame.f_globals.get("__name__", "").partition(".")[0]


def is_ours(frame):
    # `prometheus_client` is simulated too, because it has not been ported to the other platforms.
    return package_of(frame) in ("crdtmesh", "gossip", "__main__", "prometheus_client")


def missing(module, name):
    raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")


def show(module, name, value=AttributeError):
    """Gives a module's attribute another value for our code, or hides it."""
    if type(module) is types.ModuleType:
        # Without a `__getattr__`, code that has run a few times reads the module's dict, and bypasses the properties.
        module.__class__ = type("Simulated", (types.ModuleType,), {"__getattr__": missing})

    # Python creates each later module with the class of `sys`, so the property must leave those alone.
    def get(owner):
        found = value if owner is module and is_ours(sys._getframe(1)) else vars(owner).get(name, AttributeError)
        return missing(owner, name) if found is AttributeError else found

    def put(owner, new):
        vars(owner)[name] = new

    setattr(type(module), name, property(get, put))


def hide(table):
    for module, names in table.items():
        for name in names.split():
            if name in vars(module):
                show(module, name)


def is_called_by_us():
    """Whether the innermost caller outside the standard library is our code."""
    frame = sys._getframe(2)
    while frame is not None and package_of(frame) in sys.stdlib_module_names:
        frame = frame.f_back
    return frame is not None and is_ours(frame)


def audit(event, arguments):
    if event in ("open", "os.listdir", "os.scandir"):
        if str(arguments[0]).startswith(("/proc", "/sys/")) and is_called_by_us():
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), arguments[0])
    elif event == "ctypes.dlsym" and arguments[1] == "prctl":
        raise AttributeError("prctl")
    elif event in ("socket.bind", "socket.connect") and PLATFORM == "darwin":
        address = arguments[1]
        if not isinstance(address, tuple):
            if len(os.fsencode(address)) > 103 or os.fsencode(address).startswith(b"\0"):
                raise OSError("AF_UNIX path too long, or abstract")
        elif address[0].startswith("127.") and address[0] != "127.0.0.1":
            raise OSError(errno.EADDRNOTAVAIL, "Can't assign requested address")


def full_sync(descriptor, command, *arguments):
    if command != F_FULLFSYNC:
        return fcntl.fcntl(descriptor, command, *arguments)
    return os.fsync(descriptor)


def weak_sync(_):
    raise AssertionError("on macOS, fsync is not durable")


def set_limit(kind, limits):
    if limits[0] == resource.RLIM_INFINITY or limits[0] > OPEN_MAX:
        raise ValueError("current limit exceeds maximum limit")
    hard = resource.getrlimit(kind)[1]
    resource.setrlimit(kind, (min(limits[0], hard), hard))


def hide_environment_of_system_programs():
    import psutil

    environ = psutil.Process.environ
    psutil.Process.environ = lambda self: environ(self) if "python" in self.exe() else {}


def simulate_macos():
    show(socket, "TCP_KEEPALIVE", socket.TCP_KEEPIDLE)
    show(fcntl, "F_FULLFSYNC", F_FULLFSYNC)
    show(fcntl, "fcntl", full_sync)
    show(os, "fsync", weak_sync)
    show(resource, "getrlimit", lambda kind: (resource.getrlimit(kind)[0], resource.RLIM_INFINITY))
    show(resource, "setrlimit", set_limit)
    hide_environment_of_system_programs()


def refusing(method):
    @functools.wraps(method)
    def call(*arguments, **keywords):
        if is_ours(sys._getframe(1)):
            raise NotImplementedError
        return method(*arguments, **keywords)

    return call


def simulate_windows():
    import asyncio

    hide(UNIX_ONLY)
    for name in (*UNIX_LOOP_METHODS, "add_reader", "add_writer"):
        setattr(asyncio.SelectorEventLoop, name, refusing(getattr(asyncio.SelectorEventLoop, name)))
    real_import = builtins.__import__

    def limited_import(name, *arguments, **keywords):
        if name in UNIX_MODULES and is_ours(sys._getframe(1)):
            raise ModuleNotFoundError(f"No module named {name!r}", name=name)
        return real_import(name, *arguments, **keywords)

    builtins.__import__ = limited_import
    for stream in (sys.stdout, sys.stderr):
        stream.reconfigure(encoding="cp1252")  # as for a pipe or a file on a Western system


if sys.platform == "linux":
    {"darwin": simulate_macos, "win32": simulate_windows}[PLATFORM]()
    hide(LINUX_ONLY)
    show(sys, "platform", PLATFORM)
    sys.addaudithook(audit)
