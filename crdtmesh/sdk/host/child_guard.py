"""The guard process that ends the children of a host when the host ends, however the host ends.

The host starts this file as a program and keeps the other end of its standard input. Each process that the host forks
writes its id there and closes its copy of the pipe. When the input ends, the host has stopped or died.

After a crash the children have a new parent, so the guard finds them in three further ways: by the ids of the forks,
by a variable in the environment of the programs that the host ran, and by the host's session if it has its own.

The guard imports only a few standard modules, because every host pays for its start and its memory.
"""

import os
import signal
import sys
import time

GRACE_S = 1.0
"""Time between SIGTERM and SIGKILL. The job of a child may start again on another host at any moment."""

_POLL_S = 0.02
_FORKS_MAX = 4_096

# It removes the shared memory and semaphores of `multiprocessing`, and exits by itself after the other processes.
_RESOURCE_TRACKER = b"multiprocessing.resource_tracker"


def _read(pid: int, name: str) -> bytes:
    try:
        with open(f"/proc/{pid}/{name}", "rb") as file:
            return file.read()
    except OSError:  # the process has ended, or belongs to another user
        return b""


def _status(pid: int) -> tuple[int, int, int] | None:
    """Returns the parent, session and start time of a process, or None if it has ended."""
    fields = _read(pid, "stat").rpartition(b")")[2].split()
    return None if not fields or fields[0] == b"Z" else (int(fields[1]), int(fields[3]), int(fields[19]))


def _started(pid: int) -> int:
    status = _status(pid)
    return -1 if status is None else status[2]


def _children(host: int, known: dict[int, int], marker: bytes, session: int) -> dict[int, int]:
    """Returns the start time of each live child by its id. Start times tell a child from a reuse of its id."""
    own = os.getpid()
    since = _started(own)
    everyone = {int(name): _status(int(name)) for name in os.listdir("/proc") if name.isdecimal()}
    newer = {pid: each for pid, each in everyone.items() if each and each[2] >= since and pid not in (own, host)}
    found = [
        pid
        for pid, (parent, its_session, started) in newer.items()
        if parent == host or its_session == session or known.get(pid) == started or marker in _read(pid, "environ")
    ]
    by_parent: dict[int, list[int]] = {}
    for pid, status in newer.items():
        by_parent.setdefault(status[0], []).append(pid)
    for pid in found:
        found += by_parent.pop(pid, ())
    return {pid: newer[pid][2] for pid in found if _RESOURCE_TRACKER not in _read(pid, "cmdline")}


def _send(number: int, pids: dict[int, int]) -> None:
    for pid in pids:
        try:  # noqa: SIM105 - saves an import
            os.kill(pid, number)
        except OSError:
            pass


def _guard(host: int, marker: bytes, session: int) -> None:
    forks: dict[int, int] = {}
    most = _FORKS_MAX
    for line in sys.stdin.buffer:
        forks[int(line)] = _started(int(line))
        if len(forks) > most:
            forks = {pid: started for pid, started in forks.items() if started == _started(pid) >= 0}
            most = len(forks) + _FORKS_MAX
    children = _children(host, forks, marker, session)
    if not children:
        return
    _send(signal.SIGTERM, children)
    until_s = time.monotonic() + GRACE_S
    while time.monotonic() < until_s and any(_started(pid) == started for pid, started in children.items()):
        time.sleep(_POLL_S)
    _send(signal.SIGKILL, _children(host, children, marker, session))


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.SIG_IGN)  # a service manager may signal all processes of the service
    _guard(int(sys.argv[1]), sys.argv[2].encode(), int(sys.argv[3]))
