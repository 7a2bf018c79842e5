"""Compression of small pushes: a push is sent as its differences from an earlier one.

A push of one small update repeats most of the one before: system, replica id, key, type, and numbers that grow by one.
So it travels as the items in which it differs from its *model*, an earlier push that was sent whole: 16 to 30 bytes
instead of 70. The receiver restores the message to the byte, then logs, compares and applies it.

A model is named by a hash of its bytes, never by a number that two sides could count differently. Sender and receiver
keep the last REFERENCES_MAX small pushes that were sent whole, in the order of their last use, so both forget the same
ones. A peer gets compressed pushes only after it has said that it reads them (ANEW, when a link comes up). It gets the
model first if it lacks it; an event that comes twice changes nothing. If a model is missing nevertheless, the push
counts as lost: the receiver sends ANEW, gets the models again, and is repaired.
"""

from typing import Final, NamedTuple, TypeVar
from zlib import crc32

from crdtmesh.crdts.core.scalars import Scalar, pack_scalar, unpack_message
from crdtmesh.replication.messages import Frame, Kind, open_message
from crdtmesh.replication.push.fragments import WHOLE, Assembler, MalformedFragment

# A larger push gains little: it is mostly news, or many events that are joined anew each time.
COMPRESSED_BYTES_MAX: Final = 2048

# One for each kind of update that is frequent. A peer can make us keep 64 KiB.
REFERENCES_MAX: Final = 32

_NAME_BYTES: Final = 4

# A compressed payload begins with the head of a msgpack array of up to 15 items, or more; others with 0 or 1 (`parts`).
_HEADS: Final = frozenset((*range(0x90, 0xA0), 0xDC))

# How the description of the model itself begins, which another peer was sent; and no description.
_NO_CHANGES: Final = (b"\x90", b"")

M = TypeVar("M")

_Shape = tuple[bytes, Scalar, int]


class UnknownReference(Exception):
    """A push is described by its difference from another one that is not here: it is lost."""


def _name_of(message: bytes) -> bytes:
    return crc32(message).to_bytes(_NAME_BYTES, "big")


# --- sending


class _ReferencePush:
    """A push that went whole.

    Attributes:
        shape: its header, its replica ids, and its number of items: pushes of one shape share most items.
    """

    __slots__ = ("items", "message", "shape")

    def __init__(self, message: bytes) -> None:
        start = 3 + message[2]
        self.message = message
        self.items = unpack_message(message[start:])
        self.shape = message[:start], self.items[1], len(self.items)


class Compressed(NamedTuple):
    """A push on its way.

    Attributes:
        model: an earlier push, or this one itself.
        payload: its differences from the model; empty if it is its own model.
    """

    model: _ReferencePush
    name: bytes
    payload: bytes


class Compressor:
    """Describes pushes by models, and knows which peers have those."""

    def __init__(self) -> None:
        # The models of each peer that reads compressed pushes, in the order of their last use: not all get the same.
        self._held: dict[str, dict[bytes, _ReferencePush]] = {}
        # By name, in the order of their last use; and the name of the newest of each shape.
        self._models: dict[bytes, _ReferencePush] = {}
        self._by_shape: dict[_Shape, bytes] = {}

    def begin(self, peer: str) -> bool:
        """A peer reads compressed pushes and has no models; returns whether it was believed to have some."""
        was_reading = peer in self._held
        self._held[peer] = {}
        return was_reading

    def forget(self, peer: str) -> None:
        """Forgets the models of a peer: the last pushes to it may not have arrived."""
        if peer in self._held:
            self._held[peer] = {}

    def end(self, peer: str) -> None:
        """The link to a peer is gone: whether it reads compressed pushes is not known any more."""
        self._held.pop(peer, None)

    def compress(self, message: bytes) -> Compressed | None:
        """Describes a push; None if it is to go whole and be forgotten."""
        if len(message) > COMPRESSED_BYTES_MAX or not self._held:
            return None
        push = _ReferencePush(message)
        name = self._by_shape.get(push.shape, b"")
        model = self._models.get(name)
        if model is not None and model.shape == push.shape:  # else two of one name were met, and the later one is known
            _keep(self._models, name, model)
            payload = _difference(model.items, push.items)
            if payload is not None and 2 * (len(payload) + _NAME_BYTES) <= len(message):
                return Compressed(model, name, payload + name)
        name = _name_of(message)
        self._by_shape[push.shape] = name
        forgotten = _keep(self._models, name, push)
        if forgotten is not None and self._by_shape.get(forgotten.shape) not in self._models:
            self._by_shape.pop(forgotten.shape, None)
        return Compressed(push, name, b"")

    def payloads(self, peer: str, push: Compressed) -> list[bytes]:
        """The payloads of a push for a peer: its description, behind the model if the peer lacks that; or the whole."""
        model, name, payload = push
        held = self._held.get(peer, {})
        is_held = held.get(name) is model
        _keep(held, name, model)
        if payload and is_held:
            return [payload]
        return [WHOLE + model.message, payload] if payload[:1] not in _NO_CHANGES else [WHOLE + model.message]


def _difference(model: list[Scalar], items: list[Scalar]) -> bytes | None:
    """For each item that differs: how many equal ones stand before it, and its value; of an integer the difference.

    None if an integer is too large to be written.
    """
    changes: list[Scalar] = []
    following = 0
    for at, (theirs, ours) in enumerate(zip(model, items, strict=True)):
        # Python holds True == 1 == 1.0.
        if ours != theirs or type(ours) is not type(theirs):
            changes += (at - following, ours - theirs if type(ours) is int and type(theirs) is int else ours)
            following = at + 1
    try:
        return pack_scalar(changes)
    except OverflowError:
        return None


# --- receiving


class Incoming:
    """The messages that the payloads of one peer carry. Holds two unfinished ones at most, and models."""

    __slots__ = ("_assembler", "_models")

    def __init__(self) -> None:
        self._assembler = Assembler()
        self._models: dict[bytes, Frame] = {}

    def receive(self, payload: bytes) -> Frame | None:
        """The message that a payload carries or completes, or None while parts are missing.

        Raises:
            UnknownReference: the payload is described by a push that is not here.
            MalformedFragment, CodecError: the payload is dropped.
        """
        if payload and payload[0] in _HEADS:
            return self._restored(payload)
        message = self._assembler.receive(payload)
        if message is None:
            return None
        frame = open_message(message)
        if frame.kind is Kind.PUSH and len(message) <= COMPRESSED_BYTES_MAX:
            _keep(self._models, _name_of(message), frame)
        return frame

    def _restored(self, payload: bytes) -> Frame:
        name = payload[-_NAME_BYTES:]
        model = self._models.get(name)
        if model is None:
            raise UnknownReference(f"push described by {name.hex()}, which did not arrive")
        kind, shards, system, body, message = model
        if isinstance(body, bytes):
            body = unpack_message(body)
            model = Frame(kind, shards, system, body, message)
        _keep(self._models, name, model)
        changes = unpack_message(payload[:-_NAME_BYTES])
        items = body.copy()
        at = -1
        try:
            for skipped, change in zip(changes[::2], changes[1::2], strict=True):
                at += 1 + _count(skipped)
                before = items[at]
                items[at] = before + change if type(before) is int and type(change) is int else change
            return Frame(kind, shards, system, items, message[: 3 + message[2]] + pack_scalar(items))
        except (ValueError, IndexError, OverflowError) as error:
            raise MalformedFragment(f"{len(payload)} bytes of changes that fit no push: {error}") from error


def _count(item: Scalar) -> int:
    if type(item) is not int or item < 0:
        raise ValueError("number of items expected")
    return item


def _keep(models: dict[bytes, M], name: bytes, model: M) -> M | None:
    """Puts a model behind all others; returns the one that is dropped for it, which was not used for longest."""
    models.pop(name, None)
    models[name] = model
    return models.pop(next(iter(models))) if len(models) > REFERENCES_MAX else None
