"""Grace period of anti-entropy: a difference is repaired only when it has lasted longer than a push is on its way.

An update reaches all peers at about the same time, by a push to each. A round of anti-entropy in between finds a
difference that is gone a moment later. So a replica sends a peer only events that it has had itself for one grace
period, and asks for events of the peer only when it still lacks them a grace period later. By then they have arrived,
unless the push was lost.

The grace period estimates the longest usual round trip, from the question of a round to its answer, with the commits on
both sides. It follows the mean and the deviation, as TCP estimates its timeout. It is never longer than the shortest
pause between two rounds. So the second round after a lost push repairs it: events that are new to the first round are
old enough by then.

Source: RFC 6298 (the estimate).
"""

from collections import deque
from collections.abc import Iterable
from typing import Final, NamedTuple

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.state.shard import Shard

# Below a twentieth of the interval between rounds a shorter grace would not have anything repaired sooner.
_FLOOR_SHARE: Final = 20

# Samples for each grace: an event counts as older than a grace at most half a grace late.
_SAMPLES: Final = 2


class Grace:
    """How long a push may be on its way after another peer has got it."""

    def __init__(self, options: ReplicationOptions) -> None:
        # For how long pushes may lie still on their way.
        self._held_ns = 0
        self._max_ns = options.repair_interval_ns - options.repair_jitter_ns
        self._min_ns = min(self._max_ns, options.repair_interval_ns // _FLOOR_SHARE)
        # Mean and mean deviation of the round trips with each linked peer.
        self._means: dict[str, tuple[int, int]] = {}
        self._asked: dict[str, int] = {}
        self.ns = self._max_ns

    def hold(self, held_ns: int) -> None:
        """Pushes are passed on, and may lie still for so long in all."""
        if held_ns != self._held_ns:
            self._held_ns = held_ns
            self._settle()

    def asked(self, peer: str, now_ns: int) -> None:
        """A question left for a peer."""
        self._asked[peer] = now_ns

    def answered(self, peer: str, now_ns: int) -> None:
        """A peer has answered; a second answer to one question is no measurement."""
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
        """The link to a peer is gone."""
        self._asked.pop(peer, None)
        if self._means.pop(peer, None) is not None:
            self._settle()

    def _settle(self) -> None:
        longest = max((mean + 4 * deviation for mean, deviation in self._means.values()), default=self._max_ns)
        self.ns = min(self._max_ns, max(self._min_ns, longest)) + self._held_ns


class _Sample(NamedTuple):
    """E of a shard, as it was at a time."""

    time_ns: int
    revision: int
    applied: CausalContext


class AppliedHistory:
    """The events that each shard had applied a grace ago. Holds at most four copies of E for each shard that changes.

    Attributes:
        next_ns: when to look again.
    """

    def __init__(self, grace: Grace) -> None:
        self._grace = grace
        self._samples: dict[tuple[str, int], deque[_Sample]] = {}
        self.next_ns = 0

    def look(self, shards: Iterable[Shard], now_ns: int) -> None:
        """Notes the applied events. Complexity: O(shards), and O(E) for those that changed."""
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
        """The events that a shard applied at least a grace ago; none while it was not looked at for so long."""
        until_ns = now_ns - self._grace.ns
        for sample in reversed(self._samples.get((shard.system, shard.number), ())):
            if sample.time_ns <= until_ns:
                return sample.applied
        return CausalContext(shard.table)
