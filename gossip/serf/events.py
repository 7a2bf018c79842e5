"""The deduplication ring of user events and queries: each message is delivered once and rebroadcast once."""

from collections.abc import Hashable
from typing import Generic, TypeVar

RING_TIMES = 512
"""Number of recent Lamport times that are remembered, as in Serf. Older messages are dropped."""

SAME_TIME_MAX = 64
"""Maximum number of messages with the same Lamport time. Only concurrent messages share a time, so 64 is plenty."""

T = TypeVar("T", bound=Hashable)


class Ring(Generic[T]):
    """A ring buffer of recent messages, indexed by Lamport time."""

    def __init__(self) -> None:
        self._slots: dict[int, tuple[int, dict[T, None]]] = {}
        self.minimum = 0

    def add(self, time: int, item: T, *, clock: int) -> bool:
        """Adds an item and returns True if it is new.

        An item is refused if it is older than the ring or than `minimum`, or if its time has `SAME_TIME_MAX` items.

        Complexity: O(1).
        """
        if time < self.minimum or (clock > RING_TIMES and time < clock - RING_TIMES):
            return False
        index = time % RING_TIMES
        slot = self._slots.get(index)
        if slot is None or slot[0] < time:
            self._slots[index] = (time, {item: None})
            return True
        if slot[0] > time or item in slot[1] or len(slot[1]) >= SAME_TIME_MAX:
            return False
        slot[1][item] = None
        return True

    def items(self) -> list[tuple[int, T]]:
        """Returns all remembered (time, item) pairs in order of time."""
        return [
            (time, item) for time, items in sorted(self._slots.values(), key=lambda slot: slot[0]) for item in items
        ]
