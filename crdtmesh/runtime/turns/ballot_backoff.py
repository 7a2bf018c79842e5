"""Pauses of activations that outbid each other: each waits for a random time before it takes the next ballot.

A takes a ballot, then B a higher one before A's write is confirmed; then A again, before B's is. None of them ever
counts. After a pause of its own one of them has the time for a write.
"""

from hashlib import blake2b
from heapq import heappop, heappush
from typing import Final

from crdtmesh.runtime.registry.phases import TimedTask
from crdtmesh.runtime.registry.records import Activation
from gossip.timers import Timers

# A ballot and a write take two round trips and two syncs: some milliseconds in one place.
_PAUSE_NS: Final = 4_000_000

# Up to half a second: as long as ballots take across an ocean, or on slow disks.
_DOUBLINGS_MAX: Final = 7


class BallotBackoff:
    """Activations of one node that wait before they ask for a ballot."""

    def __init__(self, timers: Timers[TimedTask]) -> None:
        self._timers = timers
        self._waiting: list[tuple[int, int, Activation]] = []
        self._last = 0

    def begin(self, activation: Activation, *, now_ns: int) -> None:
        """Has an activation wait; the longer, the more often it was overtaken since a write of it counted."""
        # Ballots are of one node each, so no two nodes draw the same times.
        claim = activation.claim
        drawn = blake2b(claim.ballot_bytes + bytes([claim.preemptions & 0xFF]), digest_size=4).digest()
        longest_ns = _PAUSE_NS << min(claim.preemptions, _DOUBLINGS_MAX)
        self._last += 1
        until_ns = now_ns + (int.from_bytes(drawn, "big") * longest_ns >> 32)
        heappush(self._waiting, (until_ns, self._last, activation))
        self._timers.arm_by(TimedTask.RESUME, until_ns)

    def due(self, now_ns: int) -> list[Activation]:
        """The activations whose pause is over."""
        found = []
        while self._waiting and self._waiting[0][0] <= now_ns:
            found.append(heappop(self._waiting)[2])
        return found

    def next_ns(self) -> int | None:
        """When there is something to do."""
        return self._waiting[0][0] if self._waiting else None
