"""Keeps recent PUSH messages to detect two processes that use the same replica id.

A replica id belongs to one node until it stops. It is 16 fresh random bytes at each start, so dots are never reused,
even after a disk is lost. Cloning a running virtual machine still duplicates the id. Two checks detect this, and both
are free in normal operation. `Shard.has_unissued_dots` finds a dot of our own id that we never issued. This module
finds one event with two contents: if an event arrives again in a *different* message, it is compared with its first
copy.
"""

from collections import deque
from collections.abc import Sequence

from crdtmesh.crdts.core.dots import DOT_BITS, N_MAX, Dot, ReplicaTable
from crdtmesh.replication import messages as wire
from crdtmesh.replication.messages import ShardEvents
from crdtmesh.replication.options import RECENT_BYTES_MAX, RECENT_FRAMES_MAX
from crdtmesh.replication.state.entries.events import Event
from crdtmesh.replication.state.entries.unknown_types import encoded
from crdtmesh.replication.state.shards.shard import Shard


class RecentFrames:
    """The recent PUSH messages of one system, indexed by the shard and first dot of each event."""

    __slots__ = ("_by_event", "_bytes", "_frames", "_opened")

    def __init__(self) -> None:
        self._frames: deque[tuple[bytes, list[int]]] = deque()
        self._by_event: dict[int, bytes] = {}
        self._bytes = 0
        # The last decoded message and its events. Cached because usually all events of a message arrive again.
        self._opened: tuple[bytes, dict[int, Event]] = b"", {}

    def remember(self, message: bytes, sections: Sequence[ShardEvents]) -> None:
        """Stores a message, and evicts the oldest messages if a limit is exceeded."""
        names = [name | event[0] for shard, events in sections for name in (_name(shard, 0),) for event in events]
        for name in names:
            self._by_event.setdefault(name, message)
        self._frames.append((message, names))
        self._bytes += len(message)
        while len(self._frames) > RECENT_FRAMES_MAX or self._bytes > RECENT_BYTES_MAX:
            oldest, forgotten = self._frames.popleft()
            self._bytes -= len(oldest)
            for name in forgotten:
                if self._by_event.get(name) is oldest:
                    del self._by_event[name]

    def is_forged(self, table: ReplicaTable, message: bytes, shard: int, event: Event) -> bool:
        """Returns True if an already applied event had different content when it first arrived.

        Returns False if the first copy is no longer kept, or if the two were coalesced differently (`outbox.coalesce`).
        """
        before = self._by_event.get(_name(shard, event.first))
        if before is None or before == message:
            return False
        if before is not self._opened[0]:
            push = wire.decode(wire.open_message(before).body, table, wire.read_push)
            events = {_name(number, each.first): each for number, section in push.sections for each in section}
            self._opened = before, events
        other = self._opened[1][_name(shard, event.first)]
        return other.last == event.last and not _is_same(event, other)


def _name(shard: int, dot: Dot) -> int:
    """Combines a shard number and a dot, which has 60 bits, into one dictionary key."""
    return shard << 60 | dot


def _is_same(a: Event, b: Event) -> bool:
    return len(a.parts) == len(b.parts) and all(
        x.name == y.name and encoded(x.data_type, *x.delta) == encoded(y.data_type, *y.delta)
        for x, y in zip(a.parts, b.parts, strict=True)
    )


def describe_run(shard: Shard, first: Dot, last: Dot) -> str:
    """Formats a dot range for people, with the first bytes of the replica id."""
    return f"{shard.table.id_of(first >> DOT_BITS).hex()[:8]}:{first & N_MAX}-{last & N_MAX} of shard {shard.number}"
