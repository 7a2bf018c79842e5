"""Tree of pushes: updates are passed on from neighbour to neighbour, for links where bytes count more than time.

A replica sends a neighbour at most one push of a system in each `push_interval_ns`. It holds all events that came here
since the last one, local and remote, without those that this neighbour has sent. After a pause the first push leaves at
once. So the events of many replicas share a message, and each event crosses a link once.

The neighbours are those of a binary tree over the sorted names of all linked nodes. The tree is the same on every node
that sees the same links. Where they see different ones, or a node dies before it passed events on, anti-entropy repairs
the loss.

Source: Enes, Almeida, Baquero, Leitao, ICDE 2019 (no event goes back to its sender, and only new ones are passed on).
"""

from collections.abc import Collection, Iterable
from itertools import groupby
from operator import itemgetter
from typing import Final, NamedTuple

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import DOT_BITS, Dot
from crdtmesh.replication.messages import ShardEvents
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.push.outbox import coalesce
from crdtmesh.replication.state.events import Event
from crdtmesh.replication.state.systems import System
from crdtmesh.replication.task_kinds import Timer, TimerKey, Timers

# More bytes than this leave before their time.
_GATHERED_BYTES_MAX: Final = 256 * 1024

# More events than this are no small push anyway.
_APART_MAX: Final = 32

# Repairs leave gaps in the dots that came by pushes. So many bounds of intervals, beside two for each replica id, take
# 64 KiB.
_BOUNDS_MAX: Final = 2048


class _RelayedEvent(NamedTuple):
    """An event on its way, and the peers that are known to have it."""

    event: Event
    holders: set[str]


class RelayBatch:
    """Events that wait for the same moment.

    Attributes:
        systems: by name, the events by shard and first dot.
        size_bytes: of the messages that they came in.
    """

    __slots__ = ("_own", "size_bytes", "systems")

    def __init__(self) -> None:
        self.systems: dict[str, dict[tuple[int, Dot], _RelayedEvent]] = {}
        self.size_bytes = 0
        # The replica ids of this node, by system.
        self._own: set[tuple[str, int]] = set()

    def add(self, system: str, shard: int, event: Event, peer: str | None) -> None:
        """Takes an event of this replica, or one that a peer has sent."""
        events = self.systems.setdefault(system, {})
        events[shard, event.first] = _RelayedEvent(event, set() if peer is None else {peer})
        if peer is None:
            self._own.add((system, event.first >> DOT_BITS))

    def came_again(self, system: str, shard: int, event: Event, peer: str) -> None:
        """A peer has sent an event that is gathered for it."""
        passing = self.systems.get(system, {}).get((shard, event.first))
        if passing is not None and passing.event.last == event.last:
            passing.holders.add(peer)

    def for_peer(self, system: System, peer: str) -> list[tuple[int, Event]]:
        """The events of a system for a peer, by shard and dot; own events of one key are joined.

        Those of others stay as they came: one between them may have come by a repair, and its dot would be claimed
        without it.
        """
        events = [
            (shard, event)
            for (shard, _), (event, holders) in sorted(self.systems[system.name].items(), key=itemgetter(0))
            if peer not in holders
        ]
        found: list[tuple[int, Event]] = []
        for (shard, replica), each in groupby(events, key=lambda found: (found[0], found[1].first >> DOT_BITS)):
            group = [event for _, event in each]
            is_own = (system.name, replica) in self._own
            found += [(shard, event) for event in (coalesce(system.table, group) if is_own else group)]
        return found


class Relay:
    """Gathers events until they are passed on.

    Attributes:
        is_on: whether events are passed on; else pushes go to all peers at once, and the rest of this is not used.
    """

    def __init__(self, options: ReplicationOptions, node: str, timers: Timers[TimerKey]) -> None:
        self.is_on: Final = options.push_interval_ns > 0
        self._interval_ns = options.push_interval_ns
        self._uses_tree = options.push_tree
        self._node = node
        self._timers = timers
        self._gathered = RelayBatch()
        self._next_ns = 0
        # The dots that came here by pushes, by system and shard. E won't do: an event that a repair brought first has
        # to be passed on all the same, or those behind this node would not get it.
        self._passed: dict[tuple[str, int], CausalContext] = {}
        # The replicas whose events a linked peer got last, by peer and system.
        self._latest: dict[str, dict[str, list[int]]] = {}

    def neighbours(self, peers: Iterable[str]) -> list[str]:
        """The linked peers that events go to."""
        return tree_neighbours(self._node, peers) if self._uses_tree else list(peers)

    def spread_ns(self, peers: Collection[str]) -> int:
        """How long an update may be on its way to one of the linked peers after another one has it."""
        hops = 2 * ((len(peers) + 1).bit_length() - 1) if self._uses_tree else 1
        return (hops + 1) * self._interval_ns

    def add(self, system: str, sections: Iterable[ShardEvents], size_bytes: int, peer: str | None) -> None:
        """Takes events of this replica, or those that a peer has pushed, but for those that came before.

        Args:
            sections: by shard.
            size_bytes: of the message with them.
            peer: that has sent it; None for this replica.
        """
        gathered = self._gathered
        has_news = False
        for shard, events in sections:
            for event in events:
                if self._is_news(system, shard, event):
                    gathered.add(system, shard, event, peer)
                    has_news = True
                elif peer is not None:
                    gathered.came_again(system, shard, event, peer)
        if has_news:
            gathered.size_bytes += size_bytes
            self._timers.arm_by((Timer.PASS_ON, None), self._next_ns)

    def pushes(self, gathered: RelayBatch, system: System, peer: str) -> list[list[ShardEvents]]:
        """The events for a peer, by message: in one if the last ones came from the same replicas, else each in its own.

        A push is described by an earlier one that is like it (`push.compression`). Many replicas have too many mixtures
        for that, so the events of a new mixture go one by one.
        """
        events = gathered.for_peer(system, peer)
        replicas = [event.first >> DOT_BITS for _, event in events]
        latest = self._latest.setdefault(peer, {})
        is_usual = replicas == latest.get(system.name)
        latest[system.name] = replicas
        if not is_usual and len(events) <= _APART_MAX:
            return [[(shard, [event])] for shard, event in events]
        sections = groupby(events, key=itemgetter(0))
        return [[(shard, [event for _, event in each]) for shard, each in sections]]

    def _is_news(self, system: str, shard: int, event: Event) -> bool:
        dots = event.dots
        passed = self._passed.get((system, shard))
        if passed is None:
            self._passed[system, shard] = dots.copy()
            return True
        if dots.issubset(passed):
            return False
        passed.update(dots)
        if len(passed.bounds) > _BOUNDS_MAX + 2 * len(passed.table):
            self._passed[system, shard] = _without_gaps(passed)
        return True

    def take(self, now_ns: int) -> RelayBatch | None:
        """All gathered events, if it is time to pass them on."""
        gathered = self._gathered
        if not gathered.systems or (now_ns < self._next_ns and gathered.size_bytes < _GATHERED_BYTES_MAX):
            return None
        self.clear()
        self._next_ns = now_ns + self._interval_ns
        return gathered

    def clear(self) -> None:
        """Forgets the gathered events."""
        self._gathered = RelayBatch()
        self._timers.cancel((Timer.PASS_ON, None))

    def forget(self, peer: str) -> None:
        """The link to a peer is down."""
        self._latest.pop(peer, None)

    def hurry(self) -> None:
        """From now on no event is held: this node is about to stop."""
        self._interval_ns = self._next_ns = 0


def _without_gaps(context: CausalContext) -> CausalContext:
    """All dots up to the greatest of each replica id: missing ones were repaired long ago, or will be."""
    bounds: list[Dot] = []
    for replica in context.replicas():
        base = replica << DOT_BITS
        bounds += (base + 1, base + context.greatest(replica) + 1)
    return CausalContext.of_bounds(context.table, bounds)


def tree_neighbours(node: str, peers: Iterable[str]) -> list[str]:
    """The parent and the children of a node in the binary tree over its name and those of its peers."""
    names = sorted({node, *peers})
    at = names.index(node)
    places = ((at - 1) // 2, 2 * at + 1, 2 * at + 2)
    return [names[place] for place in places if 0 <= place < len(names)]
