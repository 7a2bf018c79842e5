"""Timer that wakes the engine at the earliest deadline of the replica, the actor runtime and the watches."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final


class DeadlineTimer:
    """An asyncio timer that is rescheduled only if its deadline changes. Most calls of `arm` repeat the deadline."""

    def __init__(self, loop: asyncio.AbstractEventLoop, action: Callable[[], None]) -> None:
        self._loop: Final = loop
        self._action: Final = action
        self._due_ns: int | None = None
        self._handle: asyncio.TimerHandle | None = None

    def arm(self, due_ns: int | None, *, now_ns: int) -> None:
        """Schedules the action for `due_ns`, or immediately if that time has passed. None cancels the timer."""
        if due_ns == self._due_ns:
            return
        self.cancel()
        if due_ns is not None:
            self._due_ns = due_ns
            self._handle = self._loop.call_later(max(0, due_ns - now_ns) / 1e9, self._fire)

    def arm_by(self, due_ns: int | None, *, now_ns: int) -> None:
        """Like `arm`, but keeps an earlier deadline."""
        if due_ns is not None and (self._due_ns is None or due_ns < self._due_ns):
            self.arm(due_ns, now_ns=now_ns)

    def cancel(self) -> None:
        """Cancels the scheduled action, if any."""
        self._due_ns = None
        if self._handle is not None:
            self._handle.cancel()
            self._handle = None

    def _fire(self) -> None:
        # Cleared before the action, so that the same deadline can be armed again if the timer fired early.
        self._due_ns = self._handle = None
        self._action()
