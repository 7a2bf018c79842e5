"""Grace period of anti-entropy: a difference is repaired only if it lasts longer than a push takes to arrive.

Pushes deliver an update to all peers at about the same time. A round that runs at that moment finds a difference that
is about to disappear. A replica therefore sends an event to a peer only after holding it for one grace period.
Likewise, it requests a peer's events only if they are still missing one grace period later. By then a push has either
arrived or been lost.

The grace period estimates the longest usual time from a round's first message (DIGEST) to its response, including
commits on both sides. It is computed from the mean and deviation, like TCP's retransmission timeout (RFC 6298). It is
capped at the shortest time between two rounds, so a lost push is repaired by the second round: events that are too new
for the first round are old enough by then. If pushes are forwarded, their delay is added after the cap.
"""

from collections import deque
from collections.abc import Iterable
from typing import Final, NamedTuple

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.state.shards.shard import Shard

# Anti-entropy gives a push a grace period to arrive before it repairs the event. That period is at least 1/_FLOOR_SHARE
# of the interval between rounds, because a shorter period would not repair anything sooner.
_FLOOR_SHARE: Final = 20

# Samples of a shard's applied events per grace period. An event is repaired only once it is in a sample that is one
# period old, so sampling twice delays a repair by at most half a period.
_SAMPLES: Final = 2


class Grace:
    """Estimates the grace period: how long a push may still be in flight, so that repairing it would be wasted."""

    def __init__(self, options: ReplicationOptions) -> None:
        # The total time that a push may wait at the nodes that batch and forward it.
        self._held_ns = 0
        self._max_ns = options.repair_interval_ns - options.repair_jitter_ns
        self._min_ns = min(self._max_ns, options.repair_interval_ns // _FLOOR_SHARE)
        # Mean and mean deviation of the round-trip time of each linked peer.
        self._means: dict[str, tuple[int, int]] = {}
        self._asked: dict[str, int] = {}
        self.ns = self._max_ns

    def hold(self, held_ns: int) -> None:
        """Sets how long forwarding between neighbours may delay a push. Anti-entropy waits that much longer."""
        if held_ns != self._held_ns:
            self._held_ns = held_ns
            self._settle()

    def asked(self, peer: str, now_ns: int) -> None:
        """Starts timing a round trip, because an anti-entropy request (DIGEST) was sent to a peer."""
        self._asked[peer] = now_ns

    def answered(self, peer: str, now_ns: int) -> None:
        """Updates a peer's round-trip estimate with its first response to an anti-entropy request (DIGEST)."""
        asked_ns = self._asked.pop(peer, None)
        if asked_ns is None:
            return
        trip = now_ns - asked_ns
        known = self._means.get(peer)
        if known is None:
            self._means[peer] = trip, trip // 2
        else:
            mean, deviation = known
            self._means[peer] = mean + (trip - mean) // 8, deviation + (abs(trip - mean) - deviation) // 4
        self._settle()

    def forget(self, peer: str) -> None:
        """Drops the measurements of a peer whose link is down."""
        self._asked.pop(peer, None)
        if self._means.pop(peer, None) is not None:
            self._settle()

    def _settle(self) -> None:
        longest = max((mean + 4 * deviation for mean, deviation in self._means.values()), default=self._max_ns)
        self.ns = min(self._max_ns, max(self._min_ns, longest)) + self._held_ns


class _Sample(NamedTuple):
    """The events that a shard had applied at one point in time."""

    time_ns: int
    revision: int
    applied: CausalContext


class AppliedHistory:
    """Keeps recent samples of each shard's applied events, to tell old events from new ones.

    Anti-entropy normally repairs only old events, because the push of a new event may still be in flight.

    Attributes:
        next_ns: when the next sample is due.
    """

    def __init__(self, grace: Grace) -> None:
        self._grace = grace
        self._samples: dict[tuple[str, int], deque[_Sample]] = {}
        self.next_ns = 0

    def look(self, shards: Iterable[Shard], now_ns: int) -> None:
        """Records which events each shard has applied now. Complexity: O(shards), plus a copy of each changed set."""
        grace_ns = self._grace.ns
        self.next_ns = now_ns + grace_ns // _SAMPLES
        for shard in shards:
            name = shard.system, shard.number
            samples = self._samples.get(name)
            if samples is None:
                samples = self._samples[name] = deque()
            if not samples or samples[-1].revision != shard.revision:
                samples.append(_Sample(now_ns, shard.revision, shard.applied.copy()))
            while len(samples) > 1 and samples[1].time_ns <= now_ns - grace_ns:
                samples.popleft()

    def older_than_grace(self, shard: Shard, now_ns: int) -> CausalContext:
        """Returns the events that a shard applied so long ago that their pushes should have arrived by now.

        The result is empty if no sample is that old.
        """
        until_ns = now_ns - self._grace.ns
        for sample in reversed(self._samples.get((shard.system, shard.number), ())):
            if sample.time_ns <= until_ns:
                return sample.applied
        return CausalContext(shard.table)
