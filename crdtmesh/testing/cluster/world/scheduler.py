"""Scheduler of virtual time: one clock, one heap of events, and named random streams split from one seed.

Events with the same time run in the order in which they were scheduled. Events cannot be cancelled: the code that
schedules an event must recognize when it is stale, for example by an epoch.
"""

import hashlib
import random
from collections.abc import Callable
from heapq import heapify, heappop, heappush
from typing import Final

MILLISECOND_NS: Final = 1_000_000
SECOND_NS: Final = 1_000_000_000

# Limit on overdue events scheduled at one instant. Even hundreds of nodes stay below it.
LATE_MAX: Final = 100_000

Action = Callable[[], object]


class TimeStandsStillError(RuntimeError):
    """Code keeps scheduling events in the past. On a real machine this would be a busy loop."""


class Scheduler:
    """The clock of one run. It moves from event to event, and only when it is told to run."""

    __slots__ = ("_heap", "_late", "_late_ns", "_sequence", "now_ns")

    def __init__(self) -> None:
        self.now_ns = 0
        # The sequence number makes every entry different, so actions are never compared.
        self._heap: list[tuple[int, int, Action]] = []
        self._sequence = 0
        # Number of overdue events that were scheduled at the instant `_late_ns`.
        self._late = self._late_ns = 0

    def at(self, time_ns: int, action: Action) -> None:
        """Schedules an action in O(log n). An overdue action runs now, after the actions that are already due.

        Raises:
            TimeStandsStillError: more than LATE_MAX overdue actions were scheduled at this instant.
        """
        self._sequence = sequence = self._sequence + 1
        now_ns = self.now_ns
        if time_ns <= now_ns:
            time_ns = now_ns
            self._late = self._late + 1 if self._late_ns == now_ns else 1
            self._late_ns = now_ns
            if self._late > LATE_MAX:
                raise TimeStandsStillError(
                    f"{LATE_MAX} callbacks were scheduled in the past, at {now_ns / SECOND_NS} s"
                )
        heappush(self._heap, (time_ns, sequence, action))

    def after(self, delay_ns: int, action: Action) -> None:
        """Schedules an action `delay_ns` from now, which is not negative."""
        self._sequence = sequence = self._sequence + 1
        heappush(self._heap, (self.now_ns + delay_ns, sequence, action))

    @property
    def events_run(self) -> int:
        """How many actions have begun."""
        return self._sequence - len(self._heap)

    @property
    def is_due(self) -> bool:
        """Whether another event is due at this instant."""
        return bool(self._heap) and self._heap[0][0] <= self.now_ns

    def run_next(self) -> None:
        """Runs the next event, and sets the clock to its time. There must be one."""
        self.now_ns, _, action = heappop(self._heap)
        action()

    def skip_to(self, time_ns: int) -> None:
        """Sets the clock forward without running events. Those that it passes are postponed to that time."""
        self._heap[:] = [(max(at_ns, time_ns), sequence, action) for at_ns, sequence, action in self._heap]
        heapify(self._heap)
        self.now_ns = time_ns

    def run_until(self, time_ns: int) -> None:
        """Runs every event that is due by `time_ns`, including new events, and sets the clock to that time."""
        heap = self._heap
        while heap and heap[0][0] <= time_ns:
            self.now_ns, _, action = heappop(heap)
            action()
        self.now_ns = max(self.now_ns, time_ns)


class SeedStreams:
    """Independent random streams, each a function of the seed and its own name.

    A new draw in one stream, or a new stream, leaves all others as they were: a seed that failed before a change to the
    workload still sees the same network after it.
    """

    __slots__ = ("_seed",)

    def __init__(self, seed: int) -> None:
        self._seed = seed

    def stream(self, *name: str | int) -> random.Random:
        """Returns the named stream from its start. It is equal in every process, because it does not use `hash()`."""
        text = "/".join(str(part) for part in (self._seed, *name))
        return random.Random(int.from_bytes(hashlib.blake2b(text.encode(), digest_size=32).digest(), "big"))
