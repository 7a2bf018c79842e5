"""Causal stability: decides how far a shard's index from dots to entries may be trimmed.

Normally the index is trimmed up to the stability floor: the events that all members have applied, as shown by their
version vectors or by equal digests. The members are the system's voters, reachable or not, and all linked peers. If
there are no voters, every peer that was linked since this process started is a member. An unreachable member holds the
floor back. This costs only index space, which is bounded by `index_runs_max` and `index_age_ns`.

A peer that lacks trimmed events gets a shard transfer (`transfer`), so a wrong floor costs bandwidth but never causes
divergence. A sole voter that has had no peer since its start trims everything, because deleted and expired entries
would otherwise stay in memory for an hour.
"""

from collections import deque
from collections.abc import Callable, Iterable
from typing import NamedTuple

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import DOT_BITS, Dot
from crdtmesh.replication.options import PEERS_MAX, ReplicationOptions
from crdtmesh.replication.state.shards.shard import Shard

# The applied events are sampled this many times within the size or age limit of the dot-to-entry index. At the limit,
# the events of the oldest sample are dropped from the index, which is about an eighth of it.
_SAMPLES = 8

ShardName = tuple[str, int]


class _Sample(NamedTuple):
    """The dots that a shard had applied at one time, up to each replica's first gap. `events` counts all of them."""

    time_ns: int
    events: int
    applied: CausalContext


class Trimmer:
    """Drops events from each shard's dot-to-entry index once all voters and linked peers have applied them.

    Attributes:
        next_ns: when the next round of trimming is due.
        forced: number of times that the size or age limit trimmed the index, whether or not all members had applied the
            events.
    """

    def __init__(
        self, options: ReplicationOptions, voters: Callable[[str], frozenset[str]], *, node: str, now_ns: int
    ) -> None:
        self._options = options
        self._voters = voters
        self._node = node
        # The peers that were linked since this process started, and whether each link is up now.
        self._seen: dict[str, bool] = {}
        self._reports: dict[ShardName, dict[str, CausalContext]] = {}
        self._copies: dict[ShardName, tuple[int, CausalContext]] = {}
        self._samples: dict[ShardName, deque[_Sample]] = {}
        self.forced = 0
        self.next_ns = now_ns + options.trim_interval_ns

    # --- what the members have applied

    def linked(self, peer: str, *, is_up: bool) -> None:
        """Records that the link to a peer went up or down."""
        self._seen[peer] = is_up
        if len(self._seen) > 2 * PEERS_MAX:
            self._seen = {peer: True for peer, is_up in self._seen.items() if is_up}

    def reported(self, peer: str, shard: Shard, applied: CausalContext) -> None:
        """Records which events of a shard a peer has applied. `applied` is kept by reference, so it must not change."""
        self._reports.setdefault((shard.system, shard.number), {})[peer] = applied

    def agreed(self, peer: str, shard: Shard) -> None:
        """Records that a peer has applied the same events of a shard as this replica."""
        name = shard.system, shard.number
        copy = self._copies.get(name)
        if copy is None or copy[0] != shard.revision:
            copy = self._copies[name] = shard.revision, shard.applied.copy()
        self.reported(peer, shard, copy[1])

    def is_at_a_peer(self, shard: Shard, events: CausalContext) -> bool:
        """Returns True if a linked peer has reported applying any of these events."""
        reports = self._reports.get((shard.system, shard.number), {})
        return any(self._seen.get(peer) and not events.isdisjoint(applied) for peer, applied in reports.items())

    def is_at(self, peer: str, shard: Shard, dots: Iterable[Dot]) -> bool:
        """Returns True if a peer has reported applying all of these events."""
        applied = self._reports.get((shard.system, shard.number), {}).get(peer)
        return applied is not None and all(dot in applied for dot in dots)

    def unreported(self, peer: str, shard: Shard, dots: CausalContext) -> CausalContext:
        """Returns those of these events that a peer has not reported applying."""
        applied = self._reports.get((shard.system, shard.number), {}).get(peer)
        return dots if applied is None else dots.difference(applied)

    def floor(self, shard: Shard) -> CausalContext:
        """Returns the events that may be dropped from a shard's index, because all members have applied them.

        The members are the other voters and the linked peers. For each replica id, the result ends at the first gap. It
        is empty until every member has reported. Without members it is also empty, unless this node is the sole voter
        and has had no peer. Also drops the reports of former members.
        """
        members = self._members(shard.system)
        reports = self._reports.get((shard.system, shard.number), {})
        for gone in [peer for peer in reports if peer not in members]:
            del reports[gone]
        if not members and not self._seen and self._voters(shard.system):
            # No peer was linked since the start, so trim everything. A future peer then gets a shard transfer.
            return prefixes(shard.applied)
        if not members or len(reports) < len(members):
            return CausalContext(shard.table)
        stable = shard.applied
        for report in reports.values():
            stable = stable.intersection(report)
        return prefixes(stable)

    def _members(self, system: str) -> set[str]:
        voters = self._voters(system)
        members = {peer for peer, is_up in self._seen.items() if is_up or not voters}
        return (members | voters) - {self._node}

    # --- trimming

    def begin(self, shards: Iterable[Shard], *, now_ns: int) -> list[Shard]:
        """Starts a round of trimming. Returns the shards to pass to `trim`, which are those with a large index."""
        self.next_ns = now_ns + self._options.trim_interval_ns
        return [shard for shard in shards if len(shard.index) >= self._options.trim_runs_min]

    def trim(self, shard: Shard, now_ns: int) -> None:
        """Drops old events from a shard's index. No transfer or checkpoint may be using the index."""
        options = self._options
        shard.trim(self.floor(shard))
        samples = self._samples.setdefault((shard.system, shard.number), deque())
        events = len(shard.applied)
        latest = samples[-1] if samples else None
        if (
            latest is None
            or now_ns - latest.time_ns >= options.index_age_ns // _SAMPLES
            or events - latest.events >= options.index_runs_max // _SAMPLES
        ):
            samples.append(_Sample(now_ns, events, prefixes(shard.applied)))
        while samples and (
            len(shard.index) > options.index_runs_max or now_ns - samples[0].time_ns >= options.index_age_ns
        ):
            self.forced += 1
            shard.trim(samples.popleft().applied)


def prefixes(context: CausalContext) -> CausalContext:
    """Returns the dots of a context up to the first gap of each replica id."""
    bounds: list[int] = []
    if context.base is not None:
        # A base has no gaps, so only the replicas that differ from it can have any.
        for replica in sorted({first >> DOT_BITS for first in (*context.bounds[::2], *context.holes[::2])}):
            own = context.bounds_of(replica)
            bounds += own[2:] if own and own[0] == replica << DOT_BITS | 1 else own
        return context.difference(CausalContext.of_bounds(context.table, bounds))
    for replica in context.replicas():
        count = context.contiguous(replica)
        if count:
            first = replica << DOT_BITS | 1
            bounds += (first, first + count)
    return CausalContext.of_bounds(context.table, bounds)
