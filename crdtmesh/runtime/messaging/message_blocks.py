"""Message blocks: the stored form of the durable messages that wait for a consumer group.

A durable message is a durable call (`runtime.state.durable_calls`) to each subscriber. An entry for each call would
cost every node 1.5 kB, so each node writes the messages for one group into blocks of up to `MESSAGES_MAX` messages,
where a message takes about 350 bytes plus its payload:

    key      ANCHOR calls TIME parent actor action          hidden from readers, like all companion entries
    ORSet    [position, id, type URL, payload, publisher, reply action], ...

Two rules keep a message from being lost or resurrected when both sides of a partition work on it.
`simulations.planted.messages` shows the failure without each:

1. A message is written once, and then only removed. Attempts are counted in the owner's memory.
2. Each group has its own copy of a message, and removes only that copy.

An event changes one shard, so a block is in the shard of the state whose turn published the message; the anchor is a
name that hashes to that shard. A position is the time in milliseconds followed by a counter. It grows with each message
of a node, and continues from the positions that the node has seen.
"""

import re
from collections.abc import Callable
from itertools import count
from typing import Any, Final, NamedTuple

from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.crdts.core.clock import DRIFT_MS_MAX
from crdtmesh.crdts.core.values import PlainValue, decode, first_items_of
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.durable_calls import BLOCK_TYPE, CALLS_MARK
from crdtmesh.runtime.address import ActorAddress

MESSAGES_MAX: Final = 64
"""A block is read as a whole when its first message is due: 0.1 ms. Larger ones take as much memory."""

BYTES_MAX: Final = 64 << 10

_NUMBER_BITS: Final = 12
_SEPARATOR: Final = "\x1f"

# The canonical bytes of a list that starts with a 64-bit position and an id of 20 bytes, as messages do. Matching this
# is much faster than building a decoder.
_HEAD: Final = re.compile(rb"(?:\xc7.|\xc8..|\xc9....)\x01\xcf(.{8})\xc4\x14(.{20})", re.DOTALL)

# Blocks that this node goes on with, at about 500 bytes each. Where one is forgotten the next message begins another.
_OPEN_MAX: Final = 4_096


class Group(NamedTuple):
    """The recipient that gets a message once: an actor, wherever its hosts are, and the action that takes it."""

    actor: ActorAddress
    action: str


class Message(NamedTuple):
    """A message that waits for a group.

    Attributes:
        place: its time, and its place among those of one millisecond.
        name: its operation id, in bytes.
        type_url, payload: the parts of an Any.
        publisher: the actor that sent it; None for a client.
        answers: the publisher's action that is called with the answer; empty for none.
    """

    place: int
    name: bytes
    type_url: str
    payload: bytes
    publisher: ActorAddress | None = None
    answers: str = ""

    @property
    def metadata(self) -> dict[str, str]:
        """The metadata that the message's call carries."""
        return {OPERATION_METADATA: self.name.hex()}

    def to_plain(self) -> PlainValue:
        """The element that stands in a block."""
        publisher = None if self.publisher is None else list(self.publisher)
        return [self.place, self.name, self.type_url, self.payload, publisher, self.answers]


def message_in(element: bytes) -> Message | None:
    """The message of an element in its canonical bytes; None for one that no node has written."""
    match decode(element):
        case (int(place), bytes(name), str(type_url), bytes(payload), publisher, str(answers)):
            return Message(place, name, type_url, payload, _address(publisher), answers)
    return None


def _address(value: Any) -> ActorAddress | None:
    match value:
        case (str(system), str(name), str(parent)):
            return ActorAddress(system, name, parent)
    return None


def head_of(element: bytes) -> tuple[int, bytes]:
    """Returns the position and the operation id of a message, from its first bytes."""
    if (head := _HEAD.match(element)) is not None:
        return int.from_bytes(head[1], "big"), head[2]
    match first_items_of(element, 2):
        case [int(place), bytes(name)]:
            return place, name
    return 0, b""


def time_ms(place: int) -> int:
    """When a message was published, in Unix milliseconds."""
    return place >> _NUMBER_BITS


def group_of(block: EntryKey) -> Group | None:
    """Whose messages a block has; None for an entry that is none."""
    parts = block.key.partition(CALLS_MARK)[2].split(_SEPARATOR)
    if len(parts) != 4:
        return None
    _, parent, name, action = parts
    return Group(ActorAddress(block.system, name, parent), action)


def began_at(block: EntryKey) -> int:
    """A place before or at those of all its messages."""
    text = block.key.partition(CALLS_MARK)[2].partition(_SEPARATOR)[0]
    try:
        return int(text[:16], 16) << _NUMBER_BITS | int(text[16:], 16)
    except ValueError:
        return 0


def message_key(block: EntryKey, name: bytes) -> EntryKey:
    """The key of one message among all kept calls."""
    return block._replace(key=f"{block.key}{_SEPARATOR}{name.hex()}")


def block_of(message: EntryKey) -> tuple[EntryKey, bytes]:
    """Where a message of this name lies, and its operation id; the inverse of `message_key`."""
    block, _, name = message.key.rpartition(_SEPARATOR)
    return message._replace(key=block), bytes.fromhex(name)


class Blocks:
    """Puts messages into blocks: those that this node writes.

    Args:
        shard_of: the number of the shard that a key lies in.
    """

    def __init__(self, shard_of: Callable[[EntryKey], int]) -> None:
        self._shard_of = shard_of
        self._anchors: dict[int, str] = {}
        self._place = 0
        # By shard and group: the block, and what is in it so far.
        self._open: dict[tuple[int, Group], tuple[EntryKey, int, int]] = {}

    def is_own(self, block: EntryKey) -> bool:
        """Whether this node puts messages into a block."""
        return any(block == each for each, _, _ in self._open.values())

    def saw(self, place: int, *, wall_ms: int) -> None:
        """A message of another node is here: those that follow from it stand behind it, unless its clock is wrong."""
        if self._place < place and time_ms(place) <= wall_ms + DRIFT_MS_MAX:
            self._place = place

    def next_place(self, *, wall_ms: int) -> int:
        """The place of the next message."""
        self._place = max(self._place + 1, wall_ms << _NUMBER_BITS)
        return self._place

    def block(self, group: Group, message: Message, shard: int) -> EntryKey:
        """Where a message for a group goes that a change in this shard brings along."""
        size = len(message.payload) + len(message.type_url)
        block, messages, size_bytes = self._open.pop((shard, group), (None, 0, 0))
        if block is None or messages >= MESSAGES_MAX or (messages and size_bytes + size > BYTES_MAX):
            (system, name, parent), action = group
            at, number = divmod(message.place, 1 << _NUMBER_BITS)
            parts = (f"{at:016x}{number:03x}", parent, name, action)
            key = f"{self._anchor(shard)}{CALLS_MARK}{_SEPARATOR.join(parts)}"
            block, messages, size_bytes = EntryKey(system, key, BLOCK_TYPE), 0, 0
        if len(self._open) >= _OPEN_MAX:
            del self._open[next(iter(self._open))]
        self._open[shard, group] = block, messages + 1, size_bytes + size
        return block

    def _anchor(self, shard: int) -> str:
        if shard not in self._anchors:
            names = map(str, count())
            self._anchors[shard] = next(name for name in names if self._shard_of(EntryKey("", name, "")) == shard)
        return self._anchors[shard]
