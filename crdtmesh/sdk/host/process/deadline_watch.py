"""The watchdog of a host of `--host-command`. It ends a blocked process, which its node then restarts.

Unlike `blocking`, which enforces a limit that was chosen, it must not fail a call that would still succeed. It
therefore also waits for the deadlines of all started turns. A job counts as a turn without a deadline.

A thread keeps the time. `faulthandler` is its backup, for a handler that holds the GIL. The backup is off while no turn
runs, because it also counts the time for which the machine is paused. A stream's step may wait for hours, so it
does not turn the backup on.
"""

import asyncio
import contextlib
import faulthandler
import math
import threading
import time
from collections.abc import Hashable, Iterator
from typing import Final

from crdtmesh.sdk.host.process.blocking import exit_with_stacks, is_in_debugger

LIMIT_S: Final = 60.0
"""How long the event loop may be blocked even if no caller waits."""

_CHECKS: Final = 60
_STDERR: Final = 2


class DeadlineWatch:
    """Watches the event loops of a process's hosts. They share one watch, because each may block the others."""

    def __init__(self, limit_s: float) -> None:
        self._limit_s = limit_s
        self._period_s = limit_s / _CHECKS
        # The deadline of each started turn, by `time.monotonic`.
        self._deadlines_s: dict[Hashable, float] = {}
        self._waiting: set[Hashable] = set()
        self._backup_s = math.inf
        self._is_idle = True
        self._backup_lock = threading.Lock()

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        """Watches the running loop."""
        stopped = threading.Event()
        arguments = (asyncio.get_running_loop(), threading.get_ident(), stopped)
        thread = threading.Thread(target=self._count, args=arguments, name="crdtmesh-watchdog", daemon=True)
        vars(thread)["pydev_do_not_trace"] = True  # otherwise pydevd suspends this thread too at a breakpoint
        self._reset_backup()
        thread.start()
        try:
            yield
        finally:
            stopped.set()
            thread.join()
            self._reset_backup(math.inf)

    def turn_starts(self, turn: Hashable, timeout_s: float | None) -> None:
        """Records a turn before its handler runs. `timeout_s` is None if it may take any time."""
        deadline_s = math.inf if timeout_s is None else time.monotonic() + timeout_s
        self._deadlines_s[turn] = deadline_s
        with self._backup_lock:
            needs_reset = self._is_idle or deadline_s > self._backup_s
        if needs_reset:
            self._reset_backup()

    def turn_waits(self, turn: Hashable) -> None:
        """Leaves a stream's step to the thread, which still waits for its deadline."""
        self._waiting.add(turn)

    def turn_ended(self, turn: Hashable) -> None:
        """Forgets a turn."""
        self._waiting.discard(turn)
        self._deadlines_s.pop(turn, None)

    def _count(self, loop: asyncio.AbstractEventLoop, loop_thread: int, stopped: threading.Event) -> None:
        missed = 0
        responded = threading.Event()
        responded.set()
        while not stopped.wait(self._period_s):
            missed = 0 if is_in_debugger(loop_thread) else missed + 1
            if responded.is_set():
                missed = 0
                responded.clear()
                loop.call_soon_threadsafe(responded.set)
            if missed > _CHECKS and time.monotonic() > self._latest_deadline_s():
                exit_with_stacks(self._limit_s)
            self._reset_backup()

    def _latest_deadline_s(self) -> float:
        return max(self._deadlines_s.copy().values(), default=0.0)

    def _reset_backup(self, earliest_s: float = 0.0) -> None:
        with self._backup_lock:
            now_s = time.monotonic()
            self._is_idle = len(self._deadlines_s) <= len(self._waiting)
            latest_s = math.inf if self._is_idle else self._latest_deadline_s()
            # The slack saves a reset for each further turn with the same timeout.
            self._backup_s = max(earliest_s, now_s + self._limit_s, latest_s) + 2 * self._period_s
            if self._backup_s == math.inf:
                faulthandler.cancel_dump_traceback_later()
            else:
                faulthandler.dump_traceback_later(self._backup_s - now_s, exit=True, file=_STDERR)


PROCESS_WATCH: Final = DeadlineWatch(LIMIT_S)
