"""Runs a sans-I/O core under asyncio, with one timer and a flush after every input.

All cores have four methods in common: `tick`, `next_deadline_ns`, `take_outgoing` and `take_events`. Their input
methods differ, so the owner calls those directly on the core. It then calls `flush`, or `wake` to share one flush among
all inputs of a loop iteration.
"""

import asyncio
import time
from collections.abc import Callable
from typing import Generic, Protocol, TypeVar

Out = TypeVar("Out")
Event = TypeVar("Event")

_NANOSECONDS = 1_000_000_000


class Core(Protocol[Out, Event]):
    """The methods of a core that a driver calls."""

    def tick(self, *, now_ns: int) -> None:
        """Does everything due at or before now."""

    def next_deadline_ns(self) -> int | None:
        """Returns the time at which `tick` must be called next, or None if nothing is scheduled."""

    def take_outgoing(self) -> list[Out]:
        """Returns and clears the pending directives, which are requests for I/O."""

    def take_events(self) -> list[Event]:
        """Returns and clears the pending events."""


class CoreDriver(Generic[Out, Event]):
    """Keeps one core running in the current event loop.

    Args:
        core: the state machine to run.
        carry_out: performs the I/O of each directive, in order.
        on_event: gets each event, in order, after the directives; it may call the core again.
        clock: nanoseconds that never go backwards.
    """

    def __init__(
        self,
        core: Core[Out, Event],
        *,
        carry_out: Callable[[Out], None],
        on_event: Callable[[Event], None],
        clock: Callable[[], int] = time.monotonic_ns,
    ) -> None:
        self._core = core
        self._carry_out = carry_out
        self._on_event = on_event
        self._clock = clock
        self._timer: asyncio.TimerHandle | None = None
        self._timer_due_ns: int | None = None
        self._wake: asyncio.Handle | None = None
        self._is_flushing = False
        self._is_closed = False

    def now_ns(self) -> int:
        """The time to pass to the core's inputs."""
        return self._clock()

    def flush(self) -> None:
        """Carries out the core's requests for I/O, and arms the timer for its next deadline.

        A call from within a directive or an event handler returns immediately, because the outer flush repeats until
        nothing is left.
        """
        if self._is_flushing or self._is_closed:
            return
        self._is_flushing = True
        try:
            self._drain()
        finally:
            self._is_flushing = False
        self._arm()

    def wake(self) -> None:
        """Schedules a flush for the next loop iteration. Several calls share one flush."""
        if self._wake is None and not self._is_closed:
            self._wake = asyncio.get_running_loop().call_soon(self._on_wake)

    def close(self) -> None:
        """Stops the timer; the core is not called again."""
        self._is_closed = True
        for handle in (self._timer, self._wake):
            if handle is not None:
                handle.cancel()
        self._timer = self._wake = None

    def _drain(self) -> None:
        while True:
            outgoing = self._core.take_outgoing()
            for directive in outgoing:
                self._carry_out(directive)
            events = self._core.take_events()
            for event in events:
                self._on_event(event)
            if not outgoing and not events:
                return

    def _arm(self) -> None:
        due_ns = self._core.next_deadline_ns()
        if self._is_closed or (due_ns == self._timer_due_ns and self._timer is not None):
            return
        if self._timer is not None:
            self._timer.cancel()
        self._timer, self._timer_due_ns = None, due_ns
        if due_ns is not None:
            delay = max(0, due_ns - self._clock()) / _NANOSECONDS
            self._timer = asyncio.get_running_loop().call_later(delay, self._on_timer)

    def _on_timer(self) -> None:
        self._timer = None
        self._core.tick(now_ns=self._clock())
        self.flush()

    def _on_wake(self) -> None:
        self._wake = None
        self.flush()
