"""Long messages of peers: read and joined beside the loop, then applied in their turn.

Reading and joining are two steps, and for each the `OffloadedMessage` goes out as an `OffloadedWork`. Long messages
about one shard are applied in the order in which they came. All others are taken as they come, but for pushes of the
same peer that change the entry of the long one: they wait behind it, so that nobody sees a later change without the
earlier one.
"""

from collections.abc import Callable, Mapping
from typing import Any, Final

import msgpack

from crdtmesh.crdts.core.codec import Reader, named_replica_ids
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.crdts.core.scalars import HEADER_SIZES, Scalar, unpack_message
from crdtmesh.crdts.errors import CodecError, CrdtError, ReplicaTableFull
from crdtmesh.replication import messages as wire
from crdtmesh.replication.offload import OffloadedWork
from crdtmesh.replication.offloaded_joins import OffloadedJoin
from crdtmesh.replication.options import MESSAGE_BYTES_MAX, ReplicationOptions
from crdtmesh.replication.state.events import EntryName
from crdtmesh.replication.state.rows import context_of_foreign
from crdtmesh.replication.state.shard import NOTHING_READY, Ready, Shard
from crdtmesh.replication.state.systems import System, Systems, shard_number
from crdtmesh.replication.transfer import messages as shard_wire

# Messages that wait to be read. Beyond it a message is read at once, and its peer has to wait. A node that joins gets
# the same long entries from several peers.
_WAITING_BYTES_MAX: Final = 2 * MESSAGE_BYTES_MAX

# Each of them is compared with all others, and one that supersedes much may be short.
_WAITING_MAX: Final = 1_024

# A short push may remove all of a long entry. One that speaks for more dots takes more than some milliseconds to join.
_DOTS_MAX: Final = 1_024

# Where its entry changes meanwhile, every time, a message is joined in its turn after all.
_JOINS_MAX: Final = 4

# Pushes that wait behind one of them, of at most 32 KiB as a rule; later ones don't wait.
_BEHIND_MAX: Final = 1_024

_READ: Final[Mapping[wire.Kind, Callable[[Reader], Any]]] = {
    wire.Kind.PUSH: wire.read_push,
    wire.Kind.REPAIR: wire.read_repair,
    wire.Kind.STAGE: shard_wire.read_stage,
}

# The first key stands behind the replica ids and some numbers.
_HEAD_BYTES: Final = 16 * 1024


class OffloadedMessage(OffloadedWork):
    """A push or a repair, while it is read and joined.

    Args:
        source: the peer that sent it.
        system: that it is about; perhaps one that is not held yet.
        take_back: is called with it when a step is done.
        push: the message itself, if it was read already.

    Attributes:
        result: the message as it was read; None before.
        error: why it can't be read.
        contexts: of the rows that it brings, if it is a chunk of a shard.
        behind: later pushes, or chunks, that wait for it.
        join: with its entries; None before it is read, and where it is joined in its turn.
        is_waiting: whether the message is read, and waits for an earlier one of its shard.
        key: of the first entry; most messages have one.
    """

    __slots__ = (
        "_ids",
        "_items",
        "_joins",
        "_take_back",
        "behind",
        "contexts",
        "error",
        "frame",
        "is_known",
        "is_waiting",
        "join",
        "key",
        "result",
        "source",
        "system",
    )

    def __init__(
        self,
        frame: wire.Frame,
        source: str,
        system: System,
        take_back: Callable[["OffloadedMessage"], None],
        push: wire.Push | None = None,
    ) -> None:
        body = frame.body if isinstance(frame.body, bytes) else b""
        self.frame: Final = frame
        self.source: Final = source
        self.system = system
        self._take_back = take_back
        self.result: wire.Push | wire.Repair | shard_wire.Stage | None = push
        self.contexts: tuple[CausalContext, ...] = ()
        self.error: CrdtError | None = None
        self.behind: list[wire.Frame] = []
        self.join: OffloadedJoin | None = None
        self.is_waiting = False
        self._joins = 0
        self._items: list[Scalar] = []
        self._ids = named_replica_ids(body) or []
        self.key: Final = _first_text(body) if push is None else push.sections[0][1][0].parts[0].name.key
        self.is_known = False
        self.look()

    def look(self) -> None:
        """Looks whether the system knows all replica ids of the message. If not, it is read twice; see `is_read`."""
        self.is_known = all(each in self.system.table for each in self._ids)

    def work(self) -> None:
        """Reads or joins the message."""
        if self.join is not None:
            self.join.work()
        elif self.result is None:
            self._read()

    def use(self) -> None:
        """Gives the message back, as its step is done."""
        self._take_back(self)

    def _read(self) -> None:
        body = self.frame.body
        assert isinstance(body, bytes)
        table = self.system.table if self.is_known else ReplicaTable()
        try:
            self._items = self._items or unpack_message(body)
            self.result = result = wire.read_all(self._items, table, _READ[self.frame.kind])
            if self.is_known and isinstance(result, shard_wire.Stage):
                self.contexts = tuple([context_of_foreign(row, table) for row in result.rows])
        except CrdtError as error:
            self.error = error

    def is_read(self, system: System) -> bool:
        """Whether the result can be applied to a system. If not its replica ids are known from here on: read it again.

        As everywhere, a message that is refused leaves no replica id behind.
        """
        if self.result is None and self.error is None:
            self.error = CodecError("its reading came to no end")
        if self.error is not None or (self.is_known and system is self.system):
            return True
        self.system = system
        self.result = self.join = None
        for each in self._ids:
            system.table.intern(each)
        self.look()
        return False

    def begin_join(self, shards: int) -> bool:
        """Begins a join with the entries as they are now; False if it was joined, or is better joined in its turn."""
        if self.join is not None and self.join.is_current:
            return False
        self.join = None
        if self.result is None or isinstance(self.result, shard_wire.Stage) or self._joins == _JOINS_MAX:
            return False
        if any(number >= shards for number in _shards_of(self.result)):
            return False
        self._joins += 1
        self.join = OffloadedJoin.of(self.result, self.system)
        return self.join is not None

    def comes_first(self, system: str, message: wire.Push | shard_wire.Stage) -> bool:
        """Whether a later chunk follows this one, or a later push changes the entry that this message begins with."""
        is_chunk = self.frame.kind is wire.Kind.STAGE
        if isinstance(message, shard_wire.Stage):
            return is_chunk
        changed = (part.name.key for _, events in message.sections for event in events for part in event.parts)
        return not is_chunk and system == self.frame.system and self.key in changed


class OffloadedMessages:
    """The long messages of a replica that are being read.

    Args:
        tell: gives the driver a message to work on.
        options: say which messages are long.

    Attributes:
        resumed: the message that is applied now.
        apply: takes a message of which a step is done, see `take_back`.
    """

    def __init__(self, systems: Systems, tell: Callable[[OffloadedWork], None], options: ReplicationOptions) -> None:
        self._options: Final = options
        self.resumed: OffloadedMessage | None = None
        self.apply: Callable[[OffloadedMessage], None]
        self._systems = systems
        self._tell = tell
        self._messages: list[OffloadedMessage] = []
        # So many of them came after what is applied now.
        self._later = 0

    def set_aside(self, frame: wire.Frame, source: str) -> bool:
        """Has a long message read in a thread; False for all others."""
        size_bytes = len(frame.message)
        is_long = self._options.is_long(size_bytes) and frame.kind in _READ
        if not is_long or not isinstance(frame.body, bytes):  # a short push comes as its items
            return False
        if frame.shards != self._systems.shards or not self._has_room(size_bytes):
            return False
        message = OffloadedMessage(frame, source, self._systems.draft(frame.system), self.apply)
        self._messages.append(message)
        self._tell(message)
        return True

    def _has_room(self, size_bytes: int) -> bool:
        """Whether one more message may wait."""
        waiting_bytes = sum(len(message.frame.message) for message in self._messages)
        return len(self._messages) < _WAITING_MAX and waiting_bytes + size_bytes <= _WAITING_BYTES_MAX

    def join_apart(self, frame: wire.Frame, source: str, push: wire.Push, system: System) -> bool:
        """Has a push that supersedes much joined in a thread, however short it is; False for all others."""
        is_apart = self._options.apart_bytes_min > 0 and self.resumed is None and system.name in self._systems
        if not is_apart or not _is_heavy(push) or not self._has_room(len(frame.message)):
            return False
        message = OffloadedMessage(frame, source, system, self.apply, push)
        self._messages.append(message)
        if message is not self._first_like(message):
            message.is_waiting = True
        elif message.begin_join(self._systems.shards):
            self._tell(message)
        else:
            self._messages.pop()
            return False
        return True

    def take_back(self, message: OffloadedMessage) -> list[wire.Frame]:
        """The message and those that waited for it, to be applied; none if another step comes before."""
        name = message.frame.system
        try:
            is_read = message.is_read(self._systems.draft(name) if name in self._systems else message.system)
        except ReplicaTableFull as error:
            message.error, is_read = CodecError(f"message brings too many new replica ids: {error}"), True
        if is_read and message is not self._first_like(message):
            message.is_waiting = True
            return []
        if not is_read or (message.error is None and message.begin_join(self._systems.shards)):
            self._tell(message)
            return []
        at = self._messages.index(message)
        del self._messages[at]
        self._later = len(self._messages) - at
        return [message.frame, *message.behind]

    def _first_like(self, message: OffloadedMessage) -> OffloadedMessage:
        """The first message about the shard of one; chunks of shards have the order of their peer."""
        line = self._line_of(message)
        return next(each for each in self._messages if self._line_of(each) == line)

    def _line_of(self, message: OffloadedMessage) -> tuple[str, int]:
        if message.frame.kind is wire.Kind.STAGE:
            return message.source, -1
        return message.frame.system, shard_number(message.key, self._systems.shards)

    def went_on(self) -> None:
        """The message that was taken back is applied: the next one of its shard goes on."""
        self.resumed = None
        self._later = 0
        for message in self._messages:
            if message.is_waiting and message is self._first_like(message):
                message.is_waiting = False
                self._tell(message)

    @property
    def ready(self) -> Mapping[EntryName, Ready]:
        """The results of joining the message that is applied now, by entry, as far as they were worked out."""
        return NOTHING_READY if self.resumed is None or self.resumed.join is None else self.resumed.join.ready

    def system_of(self, frame: wire.Frame) -> System:
        """The system that a message is about, and that it was read for."""
        message = self.resumed
        return self._systems.draft(frame.system) if message is None or message.frame is not frame else message.system

    @property
    def contexts(self) -> tuple[CausalContext, ...]:
        """The contexts of the rows in the chunk that is applied now, if they were read."""
        return () if self.resumed is None else self.resumed.contexts

    def is_reading(self, shard: Shard | None) -> bool:
        """Whether a message is being read that may bring events which a shard lacks: peers need not send them again."""
        return shard is not None and any(
            self._line_of(message) == (shard.system, shard.number) for message in self._messages
        )

    def hold_back(self, frame: wire.Frame, source: str, message: wire.Push | shard_wire.Stage) -> bool:
        """Has a message wait if an earlier long one of its peer comes first, unless too many do; whether it does."""
        for long in reversed(self._messages[: len(self._messages) - self._later]):
            if long.source == source and long.comes_first(frame.system, message):
                if len(long.behind) == _BEHIND_MAX:
                    return False
                long.behind.append(frame)
                return True
        return False


def _shards_of(message: wire.Push | wire.Repair) -> list[int]:
    return [number for number, _ in message.sections] if isinstance(message, wire.Push) else [message.shard]


def _is_heavy(push: wire.Push) -> bool:
    return any(
        len(part.delta.context) > _DOTS_MAX for _, events in push.sections for event in events for part in event.parts
    )


def _first_text(body: bytes) -> str:
    """The first text of a message, which is a key."""
    unpacker = msgpack.Unpacker(raw=False, max_array_len=0, max_map_len=0)
    unpacker.feed(body[HEADER_SIZES.get(body[0], 1) : _HEAD_BYTES])
    try:
        return next((item for item in unpacker if type(item) is str), "")
    except (ValueError, msgpack.UnpackException):
        return ""
