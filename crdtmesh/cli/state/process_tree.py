"""The processes that a command has started: its children, and theirs, as /proc has them.

Run as a program it is the guard of `crdtmesh lock`: it ends the command when the lock's own process was killed, which
can't do it any more, while the lock is another one's soon. The first line of its input is a variable that the command
has in its environment, and so have the processes that it started, such as `CRDTMESH_LOCK_TOKEN=7`. Text behind it says
that all has ended in order; an input that is closed without any, that the lock was killed.
"""

from __future__ import annotations

import contextlib
import os
import signal
import sys
import time
from collections.abc import Iterable
from pathlib import Path

# After SIGTERM a command may end in order for so long, though another holder may have its lock already.
ENDING_S = 5.0
_POLL_S = 0.05


def children(pid: int) -> list[int]:
    """The processes that one has started, and those that it has adopted."""
    with contextlib.suppress(OSError):  # it has ended
        return [int(each) for path in Path(f"/proc/{pid}/task").glob("*/children") for each in path.read_text().split()]
    return []


def tell(number: int, pids: Iterable[int]) -> None:
    """Sends a signal to processes, and to all that they have started."""
    found = [*pids]
    for pid in found:
        found += children(pid)
    for pid in dict.fromkeys(found):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def _having(variable: bytes) -> list[int]:
    """The processes with a variable in their environment, as far as they are this user's."""
    found = []
    for path in Path("/proc").glob("[0-9]*/environ"):
        with contextlib.suppress(OSError):
            if variable in path.read_bytes().split(b"\0"):
                found.append(int(path.parent.name))
    return found


def _guard() -> None:
    variable = sys.stdin.buffer.readline().rstrip(b"\n")
    if sys.stdin.buffer.read() or not variable:
        return
    tell(signal.SIGTERM, _having(variable))
    until_s = time.monotonic() + ENDING_S
    while (left := _having(variable)) and time.monotonic() < until_s:
        time.sleep(_POLL_S)
    tell(signal.SIGKILL, left)


if __name__ == "__main__":
    _guard()
