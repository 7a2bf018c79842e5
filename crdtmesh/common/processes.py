"""Finds and ends the descendants of a process, also after they have lost their parent.

Run as a program, this module is a guard: it ends the descendants of the process that started it, however that process
ends. The starter keeps the other end of the guard's standard input, and writes there the ids of the children that it
knows, one on a line. When the input ends, the starter has stopped or died.

Every host pays for the start and the memory of its guard. This module therefore imports nothing of crdtmesh and only a
few standard modules. On Linux it reads /proc, and elsewhere it uses psutil.
"""

import os
import signal
import sys
import time

NOBODY = -1
"""An id that matches no process and no session."""

if sys.platform == "win32":
    KILL = signal.SIGTERM  # there, this signal ends a process unconditionally
else:
    KILL = signal.SIGKILL

_POLL_S = 0.02
_KNOWN_MAX = 4_096

# It removes the shared memory and semaphores of `multiprocessing`, and exits by itself after the other processes.
_RESOURCE_TRACKER = b"multiprocessing.resource_tracker"

if sys.platform == "linux":

    def _pids() -> list[int]:
        return [int(name) for name in os.listdir("/proc") if name.isdecimal()]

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

else:
    import psutil  # type: ignore[import-untyped]

    def _pids() -> list[int]:
        return list(psutil.pids())

    def _read(pid: int, name: str) -> bytes:
        """Returns a process's `cmdline`, or the names in its `environ`. macOS hides the latter for its own programs."""
        try:
            return os.fsencode("\0".join(getattr(psutil.Process(pid), name)()))
        except (psutil.Error, OSError):
            return b""

    def _status(pid: int) -> tuple[int, int, int] | None:
        try:
            process = psutil.Process(pid)
            with process.oneshot():
                if process.status() == psutil.STATUS_ZOMBIE:
                    return None
                session = 0
                if sys.platform != "win32":
                    session = os.getsid(pid)
                return process.ppid(), session, round(process.create_time() * 1_000_000)
        except (psutil.Error, OSError):
            return None


def _started(pid: int) -> int:
    status = _status(pid)
    return -1 if status is None else status[2]


class Descendants:
    """The processes that match any of these criteria or were passed to `add`, and all their descendants.

    Args:
        guard: the id of the guard, which is never included. Older processes do not match the criteria.
        marker: the name of an environment variable that the descendants inherit.
        parent: the id of the process whose children match. The process itself is never included.
        session: the id of a session whose processes match.
    """

    def __init__(self, guard: int, marker: str, parent: int = NOBODY, session: int = NOBODY) -> None:
        self._excluded = (guard, parent)
        self._since = _started(guard)
        self._marker = marker.encode()
        self._parent = parent
        self._session = session
        # Start times by process id. They tell a process from a later process with the same id.
        self._known: dict[int, int] = {}
        self._known_max = _KNOWN_MAX

    def add(self, pid: int) -> None:
        """Includes a running process, whatever becomes of its parent."""
        self._known[pid] = _started(pid)
        if len(self._known) > self._known_max:
            self._forget_ended()
            self._known_max = len(self._known) + _KNOWN_MAX

    def find(self) -> list[int]:
        """Returns the ids of the running descendants, except for the resource tracker of `multiprocessing`.

        They stay included, even if they lose their parent.
        """
        running = {pid: status for pid in _pids() if pid not in self._excluded and (status := _status(pid))}
        found = [pid for pid, status in running.items() if self._matches(pid, *status)]
        by_parent: dict[int, list[int]] = {}
        for pid, (parent, _, _) in running.items():
            by_parent.setdefault(parent, []).append(pid)
        for pid in found:
            # On Windows, an orphan keeps the id of its parent, which a newer process may have by now.
            found += [child for child in by_parent.pop(pid, ()) if running[child][2] >= running[pid][2]]
        self._known = {pid: running[pid][2] for pid in found if _RESOURCE_TRACKER not in _read(pid, "cmdline")}
        return list(self._known)

    def end(self, grace_s: float) -> list[int]:
        """Sends SIGTERM to all, and SIGKILL to those that are left after `grace_s`. Returns the ids of the latter."""
        found = self.find()
        if not found:
            return []
        send(signal.SIGTERM, found)
        until_s = time.monotonic() + grace_s
        while self._known and time.monotonic() < until_s:
            time.sleep(_POLL_S)
            self._forget_ended()
        left = self.find()
        send(KILL, left)
        return left

    def _matches(self, pid: int, parent: int, session: int, started: int) -> bool:
        if self._known.get(pid) == started:
            return True
        if started < self._since:
            return False
        return parent == self._parent or session == self._session or self._marker in _read(pid, "environ")

    def _forget_ended(self) -> None:
        self._known = {pid: started for pid, started in self._known.items() if started == _started(pid) >= 0}


def send(number: int, pids: list[int]) -> None:
    """Sends a signal to each of these processes that still runs and belongs to this user."""
    for pid in pids:
        try:  # noqa: SIM105 - saves an import
            os.kill(pid, number)
        except OSError:
            pass


def new_marker(prefix: str) -> str:
    """Returns a unique variable name. A unique value would not do, because a nested marker would replace it."""
    return f"{prefix}_{os.urandom(8).hex().upper()}"


def guard_command(marker: str, *, grace_s: float, parent: int = NOBODY, session: int = NOBODY) -> list[str]:
    """Returns the command line of a guard: a process that ends its starter's `Descendants` when the starter ends."""
    flags = ["-I", "-S"] if sys.platform == "linux" else ["-P"]  # psutil must be importable
    return [sys.executable, *flags, __file__, marker, str(parent), str(session), str(grace_s)]


def _guard(marker: str, parent: str, session: str, grace_s: str) -> None:
    # A service manager may signal all processes of the service, and Windows sends Ctrl-C to all of a console.
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, signal.SIG_IGN)
    descendants = Descendants(os.getpid(), marker, int(parent), int(session))
    for line in sys.stdin.buffer:
        descendants.add(int(line))
    descendants.end(float(grace_s))


if __name__ == "__main__":
    _guard(*sys.argv[1:])
