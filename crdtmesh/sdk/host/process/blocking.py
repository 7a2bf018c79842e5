"""The watchdog that ends a host whose event loop is blocked, and prints the stack of every thread.

While turns run, `faulthandler` keeps the time, because it works even if the blocking handler holds the GIL. Otherwise a
Python thread does, which counts only the time in which it could run itself. That spares an idle host whose machine was
paused, and a job that holds the GIL for as long as it likes, in one call of a C library. A
stream's step may wait for hours, so it counts as idle.
"""

import asyncio
import faulthandler
import os
import sys
import threading
import traceback
from collections.abc import Hashable
from typing import Final, NoReturn, Protocol

_CHECKS: Final = 60
"""How often the loop is checked within one time limit. The host ends after this many missed checks in a row.

A call that holds the GIL also stops the checking thread, so it counts as one missed check however long it takes.
"""

# The modules in which a thread waits at a breakpoint: `bdb` for pdb, ipdb and PuDB, `pydevd` for PyCharm and VS Code.
_DEBUGGERS: Final = frozenset({"bdb.py", "pdb.py", "pydevd.py"})


class TurnWatch(Protocol):
    """A watchdog that needs to know which turns have started."""

    def turn_starts(self, turn: Hashable, timeout_s: float | None) -> None:
        """Records a turn before its handler runs. `timeout_s` is None if it may take any time."""

    def turn_waits(self, turn: Hashable) -> None:
        """Records that a turn is a stream's step that waits for its next response."""

    def turn_ended(self, turn: Hashable) -> None:
        """Forgets a turn."""


class BlockingWatch:
    """Watches the event loop of this process.

    Args:
        limit_s: how long the loop may be blocked, in seconds.
        allows_debugger: the time that the loop waits in a debugger does not count.
    """

    def __init__(self, limit_s: float, *, allows_debugger: bool = False) -> None:
        self._allows_debugger = allows_debugger
        self._loop_thread = threading.get_ident()
        self._limit_s = limit_s
        self._missed = 0
        self._is_armed = False
        self._has_jobs = False
        self._is_idle = True
        self._turns: set[Hashable] = set()

    async def run(self) -> None:
        """Watches until it is cancelled."""
        stopped = threading.Event()
        thread = threading.Thread(target=self._count, args=(stopped,), name="crdtmesh-watchdog", daemon=True)
        vars(thread)["pydev_do_not_trace"] = True  # otherwise pydevd suspends this thread too at a breakpoint
        thread.start()
        try:
            while True:
                self._missed = 0
                self._is_idle = not self._turns
                if self._is_idle:
                    self._disarm()
                else:
                    self._arm()
                await asyncio.sleep(self._limit_s / _CHECKS)
        finally:
            stopped.set()
            faulthandler.cancel_dump_traceback_later()

    def turn_starts(self, turn: Hashable, timeout_s: float | None) -> None:
        """Records a turn before its handler runs. The limit applies whatever its timeout is."""
        del timeout_s
        self._turns.add(turn)
        if self._is_idle:
            self._is_idle = False
            self._arm()

    def turn_ended(self, turn: Hashable) -> None:
        """Forgets a turn."""
        self._turns.discard(turn)

    def turn_waits(self, turn: Hashable) -> None:
        """Leaves a stream's step to the thread, which a pause of the machine does not mislead."""
        self._turns.discard(turn)

    def jobs_changed(self, count: int) -> None:
        """Records the number of running job handlers. Call it before a handler starts."""
        self._has_jobs = count > 0
        if self._has_jobs:
            self._disarm()

    def _arm(self) -> None:
        if not self._has_jobs:
            self._is_armed = True
            faulthandler.dump_traceback_later(self._limit_s, exit=True)

    def _disarm(self) -> None:
        if self._is_armed:
            self._is_armed = False
            faulthandler.cancel_dump_traceback_later()

    def _count(self, stopped: threading.Event) -> None:
        while not stopped.wait(self._limit_s / _CHECKS):
            self._missed += 1
            if self._allows_debugger and is_in_debugger(self._loop_thread):
                self._missed = 0
                self._disarm()
            if self._missed > _CHECKS and not self._is_armed:
                exit_with_stacks(self._limit_s)


def exit_with_stacks(limit_s: float) -> NoReturn:
    """Ends a process whose loop was blocked for this long, and prints the stack of every thread."""
    os.write(2, f"Timeout ({limit_s:g} s)! The event loop is blocked.\n".encode())
    faulthandler.dump_traceback(sys.__stderr__ or 2)
    os._exit(1)


def is_in_debugger(thread: int) -> bool:
    """Whether the thread with this identifier waits at a breakpoint."""
    frames = traceback.walk_stack(sys._current_frames().get(thread))
    return any(os.path.basename(frame.f_code.co_filename) in _DEBUGGERS for frame, _ in frames)
