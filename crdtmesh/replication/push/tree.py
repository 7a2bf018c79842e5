"""Push tree: forwards events from neighbour to neighbour, for links where bandwidth matters more than latency.

A replica sends each neighbour one batch per system every `push_interval_ns`. The batch has the local and pushed events
that are new since the previous batch, except those that came from that neighbour. The first batch after a pause is sent
immediately. Events of many replicas thus share a message, and each event crosses a link only once.

Neighbours are defined by a binary tree over the sorted names of all linked nodes, so nodes that see the same links
compute the same tree. If they see different links, or a node dies before it forwards its batch, anti-entropy repairs
the loss.

Source: Enes, Almeida, Baquero, Leitao, ICDE 2019 (no event is sent back to its sender; only new events are forwarded).
"""

from collections.abc import Collection, Iterable
from itertools import groupby
from operator import itemgetter
from typing import Final, NamedTuple

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import DOT_BITS, Dot
from crdtmesh.replication.levels import MESH_SYSTEM, NON_VOTERS_KEY, VOTERS_PREFIX
from crdtmesh.replication.messages import ShardEvents
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.push.outbox import coalesce
from crdtmesh.replication.state.entries.events import Event
from crdtmesh.replication.state.shards.systems import System
from crdtmesh.replication.task_kinds import Timer, TimerKey, Timers

# A batch of this size is forwarded before the interval ends.
_BATCH_BYTES_MAX: Final = 256 * 1024

# A batch with at most this many events may be sent as one push per event, which compresses better (`Relay.pushes`).
_SEPARATE_MAX: Final = 32

# Limit on the set of dots that were already forwarded, about 64 KiB. It counts the start and end points of ranges, not
# including two per replica id. Events that arrive by repair leave gaps in the set. Above the limit the gaps are filled,
# and a late push of such an event is then not forwarded.
_BOUNDS_MAX: Final = 2048


class _RelayedEvent(NamedTuple):
    """An event to be forwarded, and the peers that are known to have it."""

    event: Event
    holders: set[str]


class RelayBatch:
    """Events that are forwarded together.

    Attributes:
        systems: for each system name, the events by shard and first dot.
        size_bytes: total size of the messages in which the events arrived.
    """

    __slots__ = ("_own", "size_bytes", "systems")

    def __init__(self) -> None:
        self.systems: dict[str, dict[tuple[int, Dot], _RelayedEvent]] = {}
        self.size_bytes = 0
        # The writers of the local events in this batch, as pairs of system and replica index (the high bits of a dot).
        # Only their events are coalesced before forwarding; see `for_peer`.
        self._own: set[tuple[str, int]] = set()

    def add(self, system: str, shard: int, event: Event, peer: str | None) -> None:
        """Adds an event from a peer, or a local event if `peer` is None."""
        events = self.systems.setdefault(system, {})
        events[shard, event.first] = _RelayedEvent(event, set() if peer is None else {peer})
        if peer is None:
            self._own.add((system, event.first >> DOT_BITS))

    def add_holder(self, system: str, shard: int, event: Event, peer: str) -> None:
        """Records that a peer has also sent an event of this batch, so that the event is not forwarded to that peer."""
        relayed = self.systems.get(system, {}).get((shard, event.first))
        if relayed is not None and relayed.event.last == event.last:
            relayed.holders.add(peer)

    def for_peer(self, system: System, peer: str) -> list[tuple[int, Event]]:
        """Returns the events of a system to send to a peer, ordered by shard and dot.

        Only this node's own events are merged. Another node's events may have a gap, where an event arrived by repair
        instead of by push, and a merged event would claim the gap's dot without its data.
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
    """Batches events until they are forwarded to this node's neighbours, by default in a spanning tree.

    Attributes:
        is_on: whether forwarding is enabled. If not, pushes go directly to all peers and this class is unused.
    """

    def __init__(self, options: ReplicationOptions, node: str, timers: Timers[TimerKey]) -> None:
        self.is_on: Final = options.push_interval_ns > 0
        self._interval_ns = options.push_interval_ns
        self._uses_tree = options.push_tree
        self._node = node
        self._timers = timers
        self._batch = RelayBatch()
        self._next_ns = 0
        # The dots that this node has issued or received in a push, by system and shard. They keep an event from being
        # forwarded twice. The shard's applied events cannot serve for this, because a pushed event must be forwarded
        # even if a repair delivered it first.
        self._passed: dict[tuple[str, int], CausalContext] = {}
        # The replica ids of the events in the previous batch, by peer and system. A batch with the same writers
        # compresses well as one message.
        self._latest: dict[str, dict[str, list[int]]] = {}

    def neighbours(self, peers: Iterable[str]) -> list[str]:
        """Returns the linked peers to which events are forwarded."""
        return tree_neighbours(self._node, peers) if self._uses_tree else list(peers)

    def spread_ns(self, peers: Collection[str]) -> int:
        """Returns the longest time that an update can spend in batches on its way between two nodes."""
        hops = 2 * ((len(peers) + 1).bit_length() - 1) if self._uses_tree else 1
        return (hops + 1) * self._interval_ns

    def add(self, system: str, sections: Iterable[ShardEvents], size_bytes: int, peer: str | None) -> None:
        """Adds local or pushed events to the batch, skipping those that were added before.

        Args:
            sections: the events, by shard.
            size_bytes: size of the message that contained them.
            peer: the sender; None for local events.
        """
        batch = self._batch
        has_news = False
        for shard, events in sections:
            for event in events:
                if self._is_new(system, shard, event):
                    batch.add(system, shard, event, peer)
                    has_news = True
                    if system == MESH_SYSTEM and _changes_voters(event):
                        self._next_ns = 0  # nodes with different lists cannot form a majority
                elif peer is not None:
                    batch.add_holder(system, shard, event, peer)
        if has_news:
            batch.size_bytes += size_bytes
            self._timers.arm_by((Timer.FORWARD, None), self._next_ns)

    def pushes(self, batch: RelayBatch, system: System, peer: str) -> list[list[ShardEvents]]:
        """Returns the events for a peer, grouped into messages.

        A push compresses well only against a similar earlier push (`push.compression`), and with many replicas there
        are too many combinations of writers. A batch is therefore sent as one message only if it is large or has the
        same writers as the previous batch. Otherwise each event is its own message.
        """
        events = batch.for_peer(system, peer)
        replicas = [event.first >> DOT_BITS for _, event in events]
        latest = self._latest.setdefault(peer, {})
        is_usual = replicas == latest.get(system.name)
        latest[system.name] = replicas
        if not is_usual and len(events) <= _SEPARATE_MAX:
            return [[(shard, [event])] for shard, event in events]
        sections = groupby(events, key=itemgetter(0))
        return [[(shard, [event for _, event in each]) for shard, each in sections]]

    def _is_new(self, system: str, shard: int, event: Event) -> bool:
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
        """Removes and returns the batch if it is due, otherwise returns None."""
        batch = self._batch
        if not batch.systems or (now_ns < self._next_ns and batch.size_bytes < _BATCH_BYTES_MAX):
            return None
        self.clear()
        self._next_ns = now_ns + self._interval_ns
        return batch

    def clear(self) -> None:
        """Drops the current batch."""
        self._batch = RelayBatch()
        self._timers.cancel((Timer.FORWARD, None))

    def forget(self, peer: str) -> None:
        """Drops the state for a peer whose link is down."""
        self._latest.pop(peer, None)

    def end_interval(self) -> None:
        """Makes the current batch due at once."""
        if self._batch.systems:
            self._next_ns = 0
            self._timers.arm_by((Timer.FORWARD, None), self._next_ns)

    def hurry(self) -> None:
        """Turns batching off permanently, because this node is about to stop."""
        self._interval_ns = self._next_ns = 0


def _changes_voters(event: Event) -> bool:
    """Returns whether an event of `_mesh` changes a voter list, the non-voters, or the candidates for a vote."""
    return any(part.name.key.startswith((VOTERS_PREFIX, NON_VOTERS_KEY.key)) for part in event.parts)


def _without_gaps(context: CausalContext) -> CausalContext:
    """Returns all dots up to the highest of each replica id. Anti-entropy is responsible for the events in the gaps."""
    bounds: list[Dot] = []
    for replica in context.replicas():
        base = replica << DOT_BITS
        bounds += (base + 1, base + context.greatest(replica) + 1)
    return CausalContext.of_bounds(context.table, bounds)


def tree_neighbours(node: str, peers: Iterable[str]) -> list[str]:
    """Returns a node's parent and children in the binary tree over the sorted names of the node and its peers."""
    names = sorted({node, *peers})
    at = names.index(node)
    indexes = ((at - 1) // 2, 2 * at + 1, 2 * at + 2)
    return [names[index] for index in indexes if 0 <= index < len(names)]
