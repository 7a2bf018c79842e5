"""Message blocks: the stored format of the durable messages that wait for a consumer group.

A durable message is a durable call (`runtime.state.durable_calls`) to each subscriber. An entry for each call would
cost every node 1.5 kB. Each node therefore writes a group's messages into blocks of up to `MESSAGES_MAX` messages. In a
block, a message takes about 350 bytes plus its payload:

    key      ANCHOR calls TIME parent actor action          hidden from readers, like all companion entries
    ORSet    [position, id, type URL, payload, publisher, reply action], ...

Two rules keep a message from being lost or resurrected when both sides of a partition work on it.
`simulations.planted.messages` shows what fails if either rule is broken:

1. A message is written once, and then only removed. Attempts are counted in the memory of the delivering node.
2. Each group has its own copy of a message, and removes only that copy.

A message is written atomically with the state of the actor that publishes it. A replication event changes only one
shard, so the block must be in that state's shard. ANCHOR is a name that hashes to that shard. It ends with `#`
and the hash of the topic, unless the publisher has named the action.

A traced message has 25 more bytes after its id: the trace id, the parent span and the flags. The trace's
`tracestate` follows these bytes. An ancestry (`state.ancestry`) comes last.

A message that expires has two more fields: when it was published, and its `expires`, both in milliseconds.

A message's *position* orders it for delivery. It is the time in milliseconds followed by a counter. Each new position
is higher than the positions that the node has assigned or seen before.
"""

import re
from collections.abc import Callable, Sequence
from functools import lru_cache, partial
from hashlib import blake2b
from typing import Any, Final, NamedTuple

from crdtmesh.common.call_metadata import EXPIRES_METADATA, TRACEPARENT, TRACESTATE
from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.crdts.core.clock import DRIFT_MS_MAX
from crdtmesh.crdts.core.values import PlainValue, first_items_of, items_of, plain
from crdtmesh.crdts.errors import CodecError
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.durable_calls import BLOCK_TYPE, CALLS_MARK
from crdtmesh.runtime.address import ActorAddress, address_in
from crdtmesh.runtime.state import ancestry

MESSAGES_MAX: Final = 64
"""The most messages in one replicated entry (a *block*).

A block is decoded as a whole, which takes 0.1 ms at this size. Larger blocks would take longer and save no memory.
"""

BYTES_MAX: Final = 64 << 10

_NUMBER_BITS: Final = 12
_SEPARATOR: Final = "\x1f"

# Matches the start of an encoded message: a list that begins with a 64-bit sort position and a 20-byte id. Matching
# this is much faster than building a decoder.
_HEAD: Final = re.compile(rb"(?:\xc7.|\xc8..|\xc9....)\x01\xcf(.{8})\xc4[\x14\x2d](.{20})", re.DOTALL)

_FIELDS: Final = 6
_NAME_BYTES: Final = 20
# Precedes a message's ancestry, which follows its trace. No `tracestate` has this byte.
_ANCESTRY_MARK: Final = b"\xff"
# A message's key, and so its pin, must differ if its operation id is used again after the deduplication window.
_OPEN_MS_MAX: Final = 300_000
_TRACEPARENT_BYTES: Final = 25
_TRACEPARENT: Final = re.compile("00-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})")

# Messages are stored in blocks of up to `MESSAGES_MAX`. A node remembers at most this many unfinished blocks, to append
# further messages to them. Each takes about 500 bytes of memory. If a block is forgotten, its group's next message
# simply starts a new block.
_OPEN_MAX: Final = 4_096


class Group(NamedTuple):
    """A consumer group: an actor with all its hosts, and the action that takes the messages."""

    actor: ActorAddress
    action: str


class Message(NamedTuple):
    """A durable message that waits for a consumer group.

    Attributes:
        place: its position in the delivery order: the publish time, and a counter within the millisecond.
        name: its operation id in bytes, followed by its ancestry if it has one.
        type_url, payload: the content, as the two fields of a protobuf `Any`.
        publisher: the actor that sent it; None for a client.
        answers: the reply action: the publisher's action that receives the subscriber's result. Empty for none.
        trace: its trace context, from `packed_trace`; empty for none.
        due_ms: when it was published, if it expires. `place` may be ahead of that, after a clock was set back.
        expires_ms: see `Broadcast`.
    """

    place: int
    name: bytes
    type_url: str
    payload: bytes
    publisher: ActorAddress | None = None
    answers: str = ""
    trace: bytes = b""
    due_ms: int = 0
    expires_ms: int = 0

    @property
    def metadata(self) -> dict[str, str]:
        """The metadata of the call that delivers the message: its operation id, trace context and expiry."""
        metadata = {OPERATION_METADATA: self.name[:_NAME_BYTES].hex()}
        if self.trace:
            text = self.trace[:_TRACEPARENT_BYTES].hex()
            metadata[TRACEPARENT] = f"00-{text[:32]}-{text[32:48]}-{text[48:]}"
        if state := self.trace[_TRACEPARENT_BYTES:]:
            metadata[TRACESTATE] = state.decode(errors="replace")
        if self.expires_ms:
            metadata[EXPIRES_METADATA] = str(self.expires_ms)
        return metadata

    def to_plain(self) -> PlainValue:
        """Returns the message as it is stored, an element of an ORSet."""
        publisher = None if self.publisher is None else list(self.publisher)
        name, rest = self.name[:_NAME_BYTES], self.name[_NAME_BYTES:]
        name += self.trace + (rest and _ANCESTRY_MARK + rest)
        fields: list[PlainValue] = [self.place, name, self.type_url, self.payload, publisher, self.answers]
        return [*fields, self.due_ms, self.expires_ms] if self.expires_ms else fields


def packed_trace(traceparent: str, tracestate: str = "") -> bytes:
    """Returns a W3C trace context as it is stored with a message; empty if `traceparent` is malformed."""
    match = _TRACEPARENT.fullmatch(traceparent)
    return b"" if match is None else bytes.fromhex("".join(match.groups())) + tracestate.encode()


def message_in(element: bytes) -> Message | None:
    """Decodes a stored message. Returns None if the bytes are not a message."""
    try:
        items = items_of(element, _FIELDS)  # three times as fast as `decode`
    except CodecError:  # a list of another length
        return _expiring_message_in(element)
    return _message_from(items)


def _expiring_message_in(element: bytes) -> Message | None:
    try:
        items = items_of(element, _FIELDS + 2)
    except CodecError:
        return None
    message, due_ms, expires_ms = _message_from(items[:_FIELDS]), items[-2], items[-1]
    if message is None or not (isinstance(due_ms, int) and isinstance(expires_ms, int) and expires_ms):
        return None
    return message._replace(due_ms=due_ms, expires_ms=expires_ms)


def _message_from(items: Sequence[Any]) -> Message | None:
    match items:
        case (int(place), bytes(name), str(type_url), bytes(payload), publisher, str(answers)):
            address = None if publisher is None else address_in(plain(publisher))
            own, trace = _split_name(name)
            return Message(place, own, type_url, payload, address, answers, trace)
    return None


def _split_name(stored: bytes) -> tuple[bytes, bytes]:
    """Returns a stored message's operation id with its ancestry, and its trace."""
    name, rest = stored[:_NAME_BYTES], stored[_NAME_BYTES:]
    end = len(rest) - ancestry.SIZE_BYTES - 1
    if (end == 0 or end >= _TRACEPARENT_BYTES) and rest.startswith(_ANCESTRY_MARK, end):
        return name + rest[end + 1 :], rest[:end]
    return name, rest


def has_ancestry(name: bytes) -> bool:
    """Whether a `Message.name` ends with an ancestry."""
    return len(name) > _NAME_BYTES


def head_of(element: bytes) -> tuple[int, bytes]:
    """Returns an encoded message's position in the delivery order and its operation id, from its first bytes."""
    if (head := _HEAD.match(element)) is not None:
        return int.from_bytes(head[1], "big"), head[2]
    match first_items_of(element, 2):
        case [int(place), bytes(name)]:
            return place, _split_name(name)[0]
    return 0, b""


def time_ms(place: int) -> int:
    """Returns a message's publish time in Unix milliseconds: the high bits of its position (`Message.place`)."""
    return place >> _NUMBER_BITS


def group_of(block: EntryKey) -> Group | None:
    """Returns the consumer group whose messages an entry stores, or None if the entry stores no messages."""
    parts = block.key.partition(CALLS_MARK)[2].split(_SEPARATOR)
    if len(parts) != 4:
        return None
    _, parent, name, action = parts
    return Group(ActorAddress(block.system, name, parent), action)


def topic_hash(topic: str) -> str:
    """Returns what stands for a topic in the anchor of a block."""
    return blake2b(topic.encode(), digest_size=8).hexdigest()


def topic_in(key: EntryKey) -> str:
    """Returns the `topic_hash` in the key of a block or a message; empty if its messages do not follow a topic."""
    return key.key.partition(CALLS_MARK)[0].partition("#")[2]


def began_at(block: EntryKey) -> int:
    """Returns the position in the delivery order at which a block of messages starts. It is part of the block's key."""
    text = block.key.partition(CALLS_MARK)[2].partition(_SEPARATOR)[0]
    try:
        return int(text[:16], 16) << _NUMBER_BITS | int(text[16:], 16)
    except ValueError:
        return 0


def message_name(call_name: str) -> bytes:
    """Returns the operation id of the message that an outbox call with this name stores."""
    return bytes.fromhex(call_name.replace("-", "").replace(ancestry.MARK, ""))


def message_key(block: EntryKey, name: bytes) -> EntryKey:
    """Returns a key for one message: the key of the entry that stores it (`block`), plus its operation id."""
    suffix = ancestry.MARK + name[_NAME_BYTES:].hex() if has_ancestry(name) else ""
    return block._replace(key=f"{block.key}{_SEPARATOR}{name[:_NAME_BYTES].hex()}{suffix}")


def block_of(message: EntryKey) -> tuple[EntryKey, bytes]:
    """Returns the entry that stores a message, and the message's operation id; the inverse of `message_key`."""
    block = ancestry.bare(message.key).rpartition(_SEPARATOR)[0]
    return message._replace(key=block), message_name(message.key[len(block) + 1 :])


class Blocks:
    """Assigns each message that this node publishes a position in the delivery order, and a block.

    A *block* is a replicated entry that stores several messages for one consumer group.

    Args:
        shard_of: returns the number of the shard that a key belongs to.
    """

    def __init__(self, shard_of: Callable[[EntryKey], int]) -> None:
        self._anchor = lru_cache(_OPEN_MAX)(partial(_anchor, shard_of))
        self._place = 0
        # By shard, consumer group and topic: the entry that is being filled, and the number and size of the messages
        # that were put into it.
        self._open: dict[tuple[int, Group, str], tuple[EntryKey, int, int]] = {}

    def saw(self, place: int, *, wall_ms: int | None) -> None:
        """Makes sure that this node's next message is ordered after a stored message, whose position is `place`.

        A position far ahead of `wall_ms` comes from a wrong clock, and is ignored. If `wall_ms` is None, that check is
        skipped.
        """
        if self._place < place and (wall_ms is None or time_ms(place) <= wall_ms + DRIFT_MS_MAX):
            self._place = place

    def next_place(self, *, wall_ms: int) -> int:
        """Returns the next message's position in the delivery order: the time and a counter, always increasing."""
        self._place = max(self._place + 1, wall_ms << _NUMBER_BITS)
        return self._place

    def block(self, group: Group, message: Message, shard: int, topic: str) -> EntryKey:
        """Assigns a consumer group's next message to an entry in this shard, and returns the entry's key.

        A new entry is started if the last one is full or old. `topic` is empty if the message must not follow it.
        """
        size = len(message.payload) + len(message.type_url)
        block, messages, size_bytes = self._open.pop((shard, group, topic), (None, 0, 0))
        if block is not None and time_ms(message.place - began_at(block)) >= _OPEN_MS_MAX:
            block = None
        if block is None or messages >= MESSAGES_MAX or (messages and size_bytes + size > BYTES_MAX):
            (system, name, parent), action = group
            at, number = divmod(message.place, 1 << _NUMBER_BITS)
            parts = (f"{at:016x}{number:03x}", parent, name, action)
            key = f"{self._anchor(shard, topic)}{CALLS_MARK}{_SEPARATOR.join(parts)}"
            block, messages, size_bytes = EntryKey(system, key, BLOCK_TYPE), 0, 0
        if len(self._open) >= _OPEN_MAX:
            del self._open[next(iter(self._open))]
        self._open[shard, group, topic] = block, messages + 1, size_bytes + size
        return block


def _anchor(shard_of: Callable[[EntryKey], int], shard: int, topic: str) -> str:
    suffix = f"#{topic_hash(topic)}" if topic else ""
    number = 0
    while shard_of(EntryKey("", f"{number}{suffix}", "")) != shard:
        number += 1
    return f"{number}{suffix}"
