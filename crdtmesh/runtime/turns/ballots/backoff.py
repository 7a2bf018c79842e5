"""Randomized exponential backoff for ballot contention.

A takes a ballot, and B takes a higher ballot before A's write is confirmed. Then A preempts B in the same way, and so
on, and no write is ever confirmed. If each waits for a random time before its next ballot, one of them has time to
finish a write.
"""

from hashlib import blake2b
from heapq import heappop, heappush
from typing import Final

from crdtmesh.runtime.model.objects import Activation
from crdtmesh.runtime.model.phases import TimedTask
from gossip.timers import Timers

# The backoff's upper bound before any doubling. It is about the time that a rival needs to get a ballot and write: two
# round trips and two fsyncs on a LAN.
_PAUSE_NS: Final = 4_000_000

# Caps the backoff at half a second, which is how long a ballot can take across an ocean or on slow disks.
_DOUBLINGS_MAX: Final = 7


class BallotBackoff:
    """The activations of this node that are backing off before they request a ballot."""

    def __init__(self, timers: Timers[TimedTask]) -> None:
        self._timers = timers
        self._waiting: list[tuple[int, int, Activation]] = []
        self._last = 0

    def begin(self, activation: Activation, *, now_ns: int) -> None:
        """Delays an activation's next ballot by a random time, whose bound doubles with each preemption in a row."""
        # The random delay is derived from a hash of the ballot, which keeps the core deterministic. Rival nodes have
        # different ballots, so their delays are independent.
        claim = activation.claim
        drawn = blake2b(claim.ballot_bytes + bytes([claim.preemptions & 0xFF]), digest_size=4).digest()
        longest_ns = _PAUSE_NS << min(claim.preemptions, _DOUBLINGS_MAX)
        self._last += 1
        until_ns = now_ns + (int.from_bytes(drawn, "big") * longest_ns >> 32)
        heappush(self._waiting, (until_ns, self._last, activation))
        self._timers.arm_by(TimedTask.RESUME, until_ns)

    def due(self, now_ns: int) -> list[Activation]:
        """Removes and returns the activations whose backoff has ended."""
        found = []
        while self._waiting and self._waiting[0][0] <= now_ns:
            found.append(heappop(self._waiting)[2])
        return found

    def next_ns(self) -> int | None:
        """Returns when the next backoff ends; None if there is none."""
        return self._waiting[0][0] if self._waiting else None
