"""Outbox: local events in frames, and a queue for each peer that may drop pushes when it is full.

Every peer gets every event of this replica once the event is on disk. The updates of one key within a group travel
joined into one. Nothing is forwarded unless `push_interval_ns` asks for it (`push.tree`): with up to about 30 peers the
origin reaches all of them, and anti-entropy repairs losses. A full queue drops its pushes and marks the peer, which is
then repaired.
"""

from collections.abc import Sequence
from itertools import groupby
from operator import itemgetter
from typing import Final

from crdtmesh.crdts.core.base import Delta
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.replication import messages as wire
from crdtmesh.replication.messages import ShardEvents
from crdtmesh.replication.options import PUSH_FRAME_BYTES
from crdtmesh.replication.outputs import Outgoing, SendTo
from crdtmesh.replication.push.compression import Compressor
from crdtmesh.replication.push.fragments import split
from crdtmesh.replication.state.events import EntryName, Event, KeyDelta

# Events joined into one: enough that their overhead is gone, and about a fifth of a frame.
_JOINED_MAX: Final = 512

# The first guess of an event's size; it follows the measured sizes from there on.
_EVENT_BYTES: Final = 64.0

# Pushes for one peer that are so long together wait for no others.
GATHERED_BYTES_MAX: Final = 64 * 1024


def coalesce(table: ReplicaTable, events: Sequence[Event]) -> list[Event]:
    """Joins the events of one key, so that it travels, and is logged, once.

    Args:
        events: of one shard and replica, in order of their dots.

    Returns:
        Events with the same effect, in order of their first dots. Those of several keys stay as they are, and nothing
        is joined across them, so that all or nothing still holds for each.

    Complexity: O(deltas).
    """
    if len(events) == 1 or len({event.parts[0].name for event in events}) == len(events):
        return list(events)
    result: list[Event] = []
    by_name: dict[EntryName, list[Event]] = {}
    for event in events:
        if len(event.parts) == 1:
            group = by_name.setdefault(event.parts[0].name, [])
            group.append(event)
            if len(group) == _JOINED_MAX:
                result += _joined(table, by_name.pop(event.parts[0].name))
        else:
            for part in event.parts:
                result += _joined(table, by_name.pop(part.name, []))
            result.append(event)
    for group in by_name.values():
        result += _joined(table, group)
    result.sort(key=itemgetter(0))
    return result


def _joined(table: ReplicaTable, group: list[Event]) -> list[Event]:
    if len(group) < 2:
        return group
    name, data_type, _ = group[0].parts[0]
    store, context = data_type.bottom(), CausalContext(table)
    for event in group:
        delta = event.parts[0].delta
        store, _ = data_type.absorb(store, context, delta)
        context.update(delta.context)
    return [Event(group[0].first, group[-1].last, (KeyDelta(name, data_type, Delta(store, context)),))]


class FrameEncoder:
    """Turns events into PUSH messages of at most PUSH_FRAME_BYTES, as far as one event allows."""

    def __init__(self) -> None:
        self._event_bytes = _EVENT_BYTES

    def encode(
        self, table: ReplicaTable, clock: int, sections: Sequence[ShardEvents]
    ) -> list[tuple[bytes, list[ShardEvents]]]:
        """The bodies of the messages for events of one system, each with its events, in order.

        Events of one key are joined (`coalesce`), unless a message with them would be too large. The number of events
        for a message is guessed from the sizes seen before; a message that came out too large is halved.
        """
        joined = [(shard, coalesce(table, events)) for shard, events in sections]
        frames = self.encode_apart(table, clock, joined)
        is_joined = any(len(events) < len(section) for (_, events), (_, section) in zip(joined, sections, strict=True))
        if is_joined and any(len(body) > PUSH_FRAME_BYTES for body, _ in frames):
            frames = self.encode_apart(table, clock, sections)
        return frames

    def encode_apart(
        self, table: ReplicaTable, clock: int, sections: Sequence[ShardEvents]
    ) -> list[tuple[bytes, list[ShardEvents]]]:
        """The bodies as of `encode`, of events that stay as they are."""
        events = [(shard, event) for shard, section in sections for event in section]
        frames: list[tuple[bytes, list[ShardEvents]]] = []
        position = 0
        while position < len(events):
            count = max(1, int(0.9 * PUSH_FRAME_BYTES / self._event_bytes))
            if position == 0 and count >= len(events):
                batch = list(sections)
                count = len(events)
            else:
                count = min(count, len(events) - position)
                batch = _sections(events[position : position + count])
            body = wire.encode_push(table, clock, batch)
            while len(body) > PUSH_FRAME_BYTES and count > 1:
                count = (count + 1) // 2
                batch = _sections(events[position : position + count])
                body = wire.encode_push(table, clock, batch)
            self._event_bytes += (len(body) / count - self._event_bytes) / 2
            frames.append((body, batch))
            position += count
        return frames


def _sections(events: Sequence[tuple[int, Event]]) -> list[ShardEvents]:
    """Events that are in order of their shard, by shard."""
    return [(shard, [event for _, event in group]) for shard, group in groupby(events, key=itemgetter(0))]


class Outbox:
    """Payloads for peers with a link, until the driver takes them.

    A push leaves at once after a pause. Those that follow it soon are gathered, and leave together: half of the time
    that a peer spends on one is to wake up for it. They also leave with any other message, so that no voter is asked
    for an event that it has not got.

    Args:
        bytes_max: of pushes waiting for one peer. Repairs are bounded by their sessions.
        gathered_ns: for so long after pushes have left the next ones wait; 0: none ever does.

    Attributes:
        lagging: peers that missed pushes; a dict keeps them in the order in which they began to lag.
    """

    def __init__(self, bytes_max: int, gathered_ns: int = 0) -> None:
        self._bytes_max = bytes_max
        self._gathered_ns = gathered_ns
        # When pushes left last, and whether the payloads that wait leave in any case.
        self._left_ns = -gathered_ns
        self._is_hurried = False
        self._compressor = Compressor()
        self._waiting: dict[str, int] = {}
        self._payloads: list[SendTo] = []
        self._messages = 0
        self.lagging: dict[str, None] = {}

    @property
    def peers(self) -> list[str]:
        """The peers with a link, in the order in which they came up."""
        return list(self._waiting)

    def __contains__(self, peer: str) -> bool:
        return peer in self._waiting

    def __len__(self) -> int:
        return len(self._waiting)

    def up(self, peer: str) -> None:
        """A link is there."""
        self._waiting.setdefault(peer, 0)

    def down(self, peer: str) -> None:
        """The link is gone, with the payloads that waited for it; anti-entropy follows when it is back."""
        self._waiting.pop(peer, None)
        self.lagging.pop(peer, None)
        self._compressor.end(peer)
        self._payloads = [payload for payload in self._payloads if payload.peer != peer]

    def refused(self, peer: str) -> None:
        """The link had no room for a payload."""
        if peer in self._waiting:
            self.lagging[peer] = None
            self._compressor.forget(peer)

    def anew(self, peer: str) -> None:
        """A peer reads compressed pushes, and has no models yet."""
        if peer in self._waiting and self._compressor.begin(peer):
            self.lagging[peer] = None

    def push(self, message: bytes, only: str | None = None) -> None:
        """Queues a push for every peer that has room, or for one of them."""
        peers = self.peers if only is None else [peer for peer in (only,) if peer in self._waiting]
        if not peers:
            return
        compressed = self._compressor.compress(message)
        parts = self._split(message) if compressed is None else []
        for peer in peers:
            waiting = self._waiting[peer]
            if waiting + len(message) > self._bytes_max:
                self.lagging[peer] = None
                continue
            self._waiting[peer] = waiting = waiting + len(message)
            if waiting > GATHERED_BYTES_MAX:
                self._is_hurried = True
            for payload in parts if compressed is None else self._compressor.payloads(peer, compressed):
                self._payloads.append(SendTo(peer, payload))

    def send(self, peer: str, message: bytes) -> None:
        """Queues a message of anti-entropy; it is dropped if the link is gone."""
        if peer in self._waiting:
            self._is_hurried = True
            for part in self._split(message):
                self._payloads.append(SendTo(peer, part, is_repair=True))

    def hurry(self) -> None:
        """From now on no push waits for the next ones."""
        self._gathered_ns = 0

    def has_due(self, now_ns: int) -> bool:
        """Whether there is a payload to take."""
        return bool(self._payloads) and (self._is_hurried or now_ns - self._left_ns >= self._gathered_ns)

    @property
    def due_ns(self) -> int | None:
        """When pushes that wait for the next ones need a turn of their own, if there was none meanwhile."""
        return self._left_ns + 2 * self._gathered_ns if self._payloads else None

    def take(self, now_ns: int) -> list[Outgoing]:
        """All payloads, emptied, if they are due."""
        if not self.has_due(now_ns):
            return []
        payloads, self._payloads = self._payloads, []
        if any(self._waiting.values()):
            self._left_ns = now_ns
            self._waiting = dict.fromkeys(self._waiting, 0)
        self._is_hurried = False
        return [*payloads]

    def _split(self, message: bytes) -> list[bytes]:
        self._messages += 1
        return split(message, self._messages)
