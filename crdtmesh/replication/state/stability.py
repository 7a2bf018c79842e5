"""Stability: decides up to which events the index of a shard may forget.

Normally it forgets up to the stability floor: the events that all members have applied, according to their vectors and
equal digests. Members are the voters of the system, with or without a link, and all linked peers. Without voters,
every peer that had a link in this run is a member. An absent member holds the floor back, which costs only space in the
index. Limits on the number and age of runs bound that space. A peer that lacks forgotten events is sent the whole shard
(`transfer`), so a wrong floor costs bytes and never makes replicas diverge. A voter that never had a peer forgets
everything: deleted or expired entries would else take memory for an hour.
"""

from collections import deque
from collections.abc import Callable, Iterable
from typing import NamedTuple

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import DOT_BITS
from crdtmesh.replication.options import PEERS_MAX, ReplicationOptions
from crdtmesh.replication.state.shard import Shard

# Marks of applied events are kept at eighths of each limit, so that hitting one forgets an eighth.
_MARKS = 8

ShardName = tuple[str, int]


class _Mark(NamedTuple):
    """The events that a shard had applied at a time, and their number."""

    time_ns: int
    events: int
    applied: CausalContext


class Trimmer:
    """Trims the indexes of shards by the events that all members have applied.

    Attributes:
        next_ns: when to look again.
        forced: how often a limit had events forgotten that a member may lack.
    """

    def __init__(
        self, options: ReplicationOptions, voters: Callable[[str], frozenset[str]], *, node: str, now_ns: int
    ) -> None:
        self._options = options
        self._voters = voters
        self._node = node
        # The peers that had a link in this run, and whether it is up.
        self._seen: dict[str, bool] = {}
        self._reports: dict[ShardName, dict[str, CausalContext]] = {}
        self._copies: dict[ShardName, tuple[int, CausalContext]] = {}
        self._marks: dict[ShardName, deque[_Mark]] = {}
        self.forced = 0
        self.next_ns = now_ns + options.trim_interval_ns

    # --- what is known of members

    def linked(self, peer: str, *, is_up: bool) -> None:
        """A link to a peer is up, or down again."""
        self._seen[peer] = is_up
        if len(self._seen) > 2 * PEERS_MAX:
            self._seen = {peer: True for peer, is_up in self._seen.items() if is_up}

    def reported(self, peer: str, shard: Shard, applied: CausalContext) -> None:
        """A peer told its applied events; the context is kept and must not change."""
        self._reports.setdefault((shard.system, shard.number), {})[peer] = applied

    def agreed(self, peer: str, shard: Shard) -> None:
        """A peer has applied the same events as this replica."""
        name = shard.system, shard.number
        copy = self._copies.get(name)
        if copy is None or copy[0] != shard.revision:
            copy = self._copies[name] = shard.revision, shard.applied.copy()
        self.reported(peer, shard, copy[1])

    def is_at_a_peer(self, shard: Shard, events: CausalContext) -> bool:
        """Whether a peer with a link has told that it has some of these events."""
        reports = self._reports.get((shard.system, shard.number), {})
        return any(self._seen.get(peer) and not events.isdisjoint(applied) for peer, applied in reports.items())

    def floor(self, shard: Shard) -> CausalContext:
        """The events that all members have applied, up to the first gaps; none while a member has not told."""
        members = self._members(shard.system)
        reports = self._reports.get((shard.system, shard.number), {})
        for gone in [peer for peer in reports if peer not in members]:
            del reports[gone]
        if not members and not self._seen and self._voters(shard.system):
            # The only node so far: a new peer has no events, and is sent the whole shard in any case.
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

    # --- forgetting

    def tick(self, shards: Iterable[Shard], *, is_held: Callable[[Shard], bool], now_ns: int) -> list[Shard]:
        """Trims the shards that are due.

        Args:
            shards: all of them.
            is_held: whether a handover or a checkpoint needs the index of a shard as it is.

        Returns:
            The shards that were trimmed.
        """
        if now_ns < self.next_ns:
            return []
        self.next_ns = now_ns + self._options.trim_interval_ns
        trimmed = []
        for shard in shards:
            if len(shard.index) >= self._options.trim_runs_min and not is_held(shard):
                trims = shard.trims
                self._trim(shard, now_ns)
                if shard.trims != trims:
                    trimmed.append(shard)
        return trimmed

    def _trim(self, shard: Shard, now_ns: int) -> None:
        options = self._options
        shard.trim(self.floor(shard))
        marks = self._marks.setdefault((shard.system, shard.number), deque())
        events = len(shard.applied)
        latest = marks[-1] if marks else None
        if (
            latest is None
            or now_ns - latest.time_ns >= options.index_age_ns // _MARKS
            or events - latest.events >= options.index_runs_max // _MARKS
        ):
            marks.append(_Mark(now_ns, events, prefixes(shard.applied)))
        while marks and (
            len(shard.index) > options.index_runs_max or now_ns - marks[0].time_ns >= options.index_age_ns
        ):
            self.forced += 1
            shard.trim(marks.popleft().applied)


def prefixes(context: CausalContext) -> CausalContext:
    """For each replica id the dots of a context up to its first gap."""
    bounds: list[int] = []
    for replica in context.replicas():
        count = context.contiguous(replica)
        if count:
            first = replica << DOT_BITS | 1
            bounds += (first, first + count)
    return CausalContext.of_bounds(context.table, bounds)
