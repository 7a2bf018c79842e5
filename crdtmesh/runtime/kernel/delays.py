"""Ends a delay once this node has been up for that long, even if its clock was set back meanwhile.

A delayed call is stored with a time of the wall clock. A sole voter, and a node without a majority, have no other
clocks to check that time against. They also keep a deadline by their uptime, which counts a suspend, and the call is
due at whichever comes first. The deadline is only in memory. The stored time never moves, because the step back may
have been the mistake, and its correction would then make the call early.
"""

import sys
from collections.abc import Callable, Mapping
from typing import Final

from crdtmesh.common.call_metadata import EXPIRES_METADATA, JOB_METADATA
from crdtmesh.common.keyed_heap import KeyedHeap
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.standing.lease_view import LeaseView

_MS_NS: Final = 1_000_000


class Delays:
    """The deadlines of the delayed calls that this node has accepted without other voters' clocks.

    Attributes:
        ended: the stored calls whose delay has passed before their stored time.
    """

    def __init__(self, lease: LeaseView, node: str, now_ns: Callable[[], int]) -> None:
        self._lease = lease
        self._node = node
        self._now_ns = now_ns
        self._suspended_ns = 0
        self._deadlines: Final[KeyedHeap[EntryKey]] = KeyedHeap()
        self.ended: Final[set[EntryKey]] = set()

    def begin(self, key: EntryKey, delay_ms: int, metadata: Mapping[str, str]) -> None:
        """Starts the delay of a call. Jobs and expiring work are judged by their stored time, so they get none."""
        is_alone = self._lease.voters <= {self._node} or self._lease.lacks_majority
        if is_alone and JOB_METADATA not in metadata and EXPIRES_METADATA not in metadata:
            self._deadlines.put(key, self._uptime_ms() + delay_ms)

    def forget(self, key: EntryKey) -> None:
        """Drops the deadline of a call that is no longer stored."""
        self._deadlines.remove(key)
        self.ended.discard(key)

    def slept(self, suspended_ns: int) -> None:
        """Counts a time for which the monotonic clock stood still."""
        self._suspended_ns += suspended_ns

    def take_passed(self, most: int) -> list[EntryKey]:
        """Removes and returns up to `most` calls whose deadline has passed."""
        return self._deadlines.pop_due(self._uptime_ms(), most)

    def next_ns(self) -> int | None:
        """Returns the next deadline by the monotonic clock, or None."""
        at_ms = self._deadlines.next_due()
        return None if at_ms is None else at_ms * _MS_NS - self._suspended_ns

    def next_work_ns(self, is_stored: Callable[[EntryKey], bool]) -> int | None:
        """Like `next_ns`, but leaves out the calls that a turn requested and did not store. No tick awaits them."""
        first = self._deadlines.first()
        if first is None or is_stored(first[1]):
            return self.next_ns()
        times_ms: list[int] = [*map(self._deadlines.rank_of, filter(is_stored, self._deadlines.front(sys.maxsize)))]
        return min(times_ms) * _MS_NS - self._suspended_ns if times_ms else None

    def _uptime_ms(self) -> int:
        return (self._now_ns() + self._suspended_ns) // _MS_NS
