"""Timers as data: a key and a due time, armed, re-armed and cancelled without callbacks.

Each arming has its own epoch, so an entry that was cancelled or replaced is recognised as stale when it comes up.
"""

import heapq
from collections.abc import Hashable
from typing import Final, Generic, TypeVar

K = TypeVar("K", bound=Hashable)

NEVER_NS: Final = 1 << 62

_STALE_MIN = 64


class Timers(Generic[K]):
    """A set of timers by key. Timers with equal due times fire in the order in which they were armed.

    Attributes:
        due_ns: no timer is due before this time, so an idle loop iteration only has to read this value. It may be too
            early. `next_due_ns` and `pop_due` correct it, to NEVER_NS if no timer is armed.
    """

    __slots__ = ("_armed", "_epoch", "_heap", "due_ns")

    def __init__(self) -> None:
        self._armed: dict[K, tuple[int, int]] = {}
        self._heap: list[tuple[int, int, K]] = []
        self._epoch = 0
        self.due_ns = NEVER_NS

    def __len__(self) -> int:
        return len(self._armed)

    def arm(self, key: K, due_ns: int) -> None:
        """Sets the due time of `key`, replacing any due time that it had.

        Complexity: O(log armed), amortised.
        """
        self._epoch += 1
        self._armed[key] = (due_ns, self._epoch)
        heapq.heappush(self._heap, (due_ns, self._epoch, key))
        self.due_ns = min(self.due_ns, due_ns)
        if len(self._heap) > _STALE_MIN + 2 * len(self._armed):
            self._heap = [(due, epoch, key) for key, (due, epoch) in self._armed.items()]
            heapq.heapify(self._heap)

    def arm_by(self, key: K, due_ns: int) -> None:
        """Arms `key` for `due_ns`, unless it is already armed for the same or an earlier time.

        Complexity: O(1) if the timer is unchanged, otherwise as `arm`.
        """
        armed = self._armed.get(key)
        if armed is None or armed[0] > due_ns:
            self.arm(key, due_ns)

    def cancel(self, key: K) -> None:
        """Cancels a timer. Has no effect if the key is not armed."""
        armed = self._armed.pop(key, None)
        if armed is not None and armed[0] == self.due_ns:
            self._skip_stale()

    def is_armed(self, key: K) -> bool:
        """Whether the key has a due time."""
        return key in self._armed

    def next_due_ns(self) -> int | None:
        """The earliest due time."""
        self._skip_stale()
        return self._heap[0][0] if self._heap else None

    def pop_due(self, now_ns: int) -> tuple[K, int] | None:
        """Removes and returns the earliest key due at or before now, and when it was due."""
        self._skip_stale()
        if not self._heap or self._heap[0][0] > now_ns:
            return None
        due_ns, _, key = heapq.heappop(self._heap)
        del self._armed[key]
        self.due_ns = self._heap[0][0] if self._heap else NEVER_NS
        return key, due_ns

    def _skip_stale(self) -> None:
        heap, armed = self._heap, self._armed
        while heap and armed.get(heap[0][2]) != heap[0][:2]:
            heapq.heappop(heap)
        self.due_ns = heap[0][0] if heap else NEVER_NS
