"""Finds and signals the descendants of a process, using /proc.

Run as a program, this module is the guard of `crdtmesh lock`. If the process that holds the lock is killed, the lock
soon passes to another holder, so the guard ends the command.

The first line of the guard's input is an environment variable that identifies the command and its descendants, such as
`CRDTMESH_LOCK_TOKEN=7`. Any further text means that the command ended normally. If the input closes without further
text, the lock's process was killed.
"""

from __future__ import annotations

import contextlib
import os
import signal
import sys
import time
from collections.abc import Iterable
from pathlib import Path

# Time from SIGTERM to SIGKILL. Another holder may already have the lock during this time.
ENDING_S = 5.0
_POLL_S = 0.05


def children(pid: int) -> list[int]:
    """Returns the children of a process, including adopted orphans."""
    with contextlib.suppress(OSError):  # the process has exited
        return [int(each) for path in Path(f"/proc/{pid}/task").glob("*/children") for each in path.read_text().split()]
    return []


def tell(number: int, pids: Iterable[int]) -> None:
    """Sends a signal to these processes and all their descendants."""
    found = [*pids]
    for pid in found:
        found += children(pid)
    for pid in dict.fromkeys(found):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def _having(variable: bytes) -> list[int]:
    """Returns the processes whose environment is readable by this user and contains `variable`."""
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
