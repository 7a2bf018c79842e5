"""Encodes and decodes memberlist's message bodies, checking every limit first.

A body is a msgpack map in the dialect of the other implementations: both strings and bytes use the *old raw family*
(never str8 or bin), and struct keys are sorted. Decoding is lenient where the other implementations are (any key order,
unknown keys, missing keys, trailing bytes, wider integers). It is strict about types and ranges, so that no unchecked
value reaches the state machine.

Layers around a message are in `packets` (datagrams) and `streams`.
"""

from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, NamedTuple

import msgpack

from gossip.errors import DecodeError, RejectReason
from gossip.identity import (
    INCARNATION_MAX,
    META_SIZE_BYTES_MAX,
    NAME_SIZE_BYTES_MAX,
    PORT_MAX,
    NodeName,
    name_bytes,
    name_of,
)
from gossip.messages import (
    Ack,
    Alive,
    Dead,
    ErrorReply,
    IndirectPing,
    MemberState,
    Message,
    MessageType,
    Nack,
    NodeState,
    Ping,
    PushPull,
    Suspect,
    User,
)

SEQUENCE_MAX = 2**32 - 1

CONTAINER_LENGTH_MAX = 64
"""Maximum length of a msgpack map or array in a message.

The largest message, a Serf query, has 11 fields; the remainder is for future fields. The limit also
bounds the memory that msgpack preallocates for nested arrays.
"""

PACKET_SIZE_BYTES_MAX = 65_536
"""Maximum size of a datagram, and therefore of any string in it."""

STATES_MAX = 1_048_576
"""Maximum number of entries in one push/pull, as in other implementations."""

VERSIONS_SIZE = 6

_ERROR_TEXT_MAX = 256

_UNPACK_ERRORS = (ValueError, TypeError, OverflowError, RecursionError, msgpack.UnpackException)

Body = dict[bytes, Any]


def pack(value: object) -> bytes:
    """Encodes msgpack in memberlist's dialect. Dict order is preserved, so callers must sort the keys."""
    packed: bytes = msgpack.packb(value, use_bin_type=False)
    return packed


def unpack_map(data: bytes | memoryview) -> Body:
    """Reads one map at the start of `data`; bytes after it are ignored.

    Raises:
        DecodeError: the data is not a msgpack map, or exceeds a limit.
    """
    try:
        body = msgpack.unpackb(
            data,
            raw=True,
            strict_map_key=True,
            max_array_len=CONTAINER_LENGTH_MAX,
            max_map_len=CONTAINER_LENGTH_MAX,
            max_ext_len=0,
        )
    except msgpack.ExtraData as extra:
        body = extra.unpacked
    except _UNPACK_ERRORS as error:
        raise DecodeError(RejectReason.MALFORMED, f"no msgpack map: {error!r:.64}") from None
    return check_map(body)


def check_map(value: object) -> Body:
    """Returns the value after checking that it is a map.

    Raises:
        DecodeError: the value is not a map.
    """
    if not isinstance(value, dict):
        raise DecodeError(RejectReason.MALFORMED, f"expected a map, got {type(value).__name__}")
    return value


# --- reading fields: a missing key is the zero value, as in Go


def read_uint(body: Body, key: bytes, maximum: int) -> int:
    """Reads an integer field between 0 and `maximum`."""
    value = body.get(key, 0)
    if type(value) is not int or not 0 <= value <= maximum:
        raise DecodeError(RejectReason.MALFORMED, f"expected {key!r} between 0 and {maximum}, got {value!r:.64}")
    return value


def read_bytes(body: Body, key: bytes, maximum: int) -> bytes:
    """Reads a bytes field of at most `maximum` bytes. Also accepts nil (as empty) and an array of byte values."""
    value = body.get(key)
    if value is None:
        return b""
    if isinstance(value, list):
        try:
            value = bytes(value)
        except TypeError, ValueError:
            raise DecodeError(RejectReason.MALFORMED, f"expected bytes in {key!r}, got {value!r:.64}") from None
    if not isinstance(value, bytes):
        raise DecodeError(RejectReason.MALFORMED, f"expected bytes in {key!r}, got {value!r:.64}")
    if len(value) > maximum:
        raise DecodeError(RejectReason.TOO_LARGE, f"{key!r} has {len(value)} bytes, at most {maximum} are allowed")
    return value


def read_bool(body: Body, key: bytes) -> bool:
    """Reads a boolean field. Also accepts 0 and 1."""
    value = body.get(key, False)
    if value not in (0, 1):
        raise DecodeError(RejectReason.MALFORMED, f"expected a truth value in {key!r}, got {value!r:.64}")
    return bool(value)


def _read_name(body: Body, key: bytes, *, may_be_empty: bool = False) -> NodeName:
    raw = read_bytes(body, key, NAME_SIZE_BYTES_MAX)
    if not raw and not may_be_empty:
        raise DecodeError(RejectReason.MALFORMED, f"expected a node name in {key!r}, got none")
    return name_of(raw)


def _read_address(body: Body, key: bytes, *, may_be_empty: bool = False) -> bytes:
    raw = read_bytes(body, key, 16)
    if len(raw) not in (4, 16) and (raw or not may_be_empty):
        raise DecodeError(RejectReason.MALFORMED, f"expected 4 or 16 address bytes in {key!r}, got {len(raw)}")
    return raw


# --- the fields of each message, sorted by key as other implementations write them


class _Field(NamedTuple):
    """One field of a message.

    Attributes:
        key: the field's name on the wire.
        read: reads and validates the field's value from a body.
        write: converts a value to its wire format.
        is_optional: whether an empty value is omitted.
    """

    key: bytes
    name: str
    read: Callable[[Body, bytes], Any]
    write: Callable[[Any], Any] = lambda value: value
    is_optional: bool = False


def _number(key: bytes, name: str, maximum: int, *, is_optional: bool = False) -> _Field:
    return _Field(key, name, lambda body, at: read_uint(body, at, maximum), is_optional=is_optional)


def _bytes(key: bytes, name: str, maximum: int) -> _Field:
    return _Field(key, name, lambda body, at: read_bytes(body, at, maximum), lambda value: value or None)


def _node(key: bytes, name: str) -> _Field:
    return _Field(key, name, _read_name, name_bytes)


_SEQUENCE = _number(b"SeqNo", "sequence", SEQUENCE_MAX)
_INCARNATION = _number(b"Incarnation", "incarnation", INCARNATION_MAX)
_PORT = _number(b"Port", "port", PORT_MAX)
_ADDRESS = _Field(b"Addr", "address", _read_address)
_META = _bytes(b"Meta", "meta", META_SIZE_BYTES_MAX)
_VERSIONS = _bytes(b"Vsn", "versions", VERSIONS_SIZE)
_SOURCE = (
    _Field(b"SourceAddr", "source_address", partial(_read_address, may_be_empty=True), is_optional=True),
    _Field(b"SourceNode", "source_node", partial(_read_name, may_be_empty=True), name_bytes, is_optional=True),
    _number(b"SourcePort", "source_port", PORT_MAX, is_optional=True),
)
_CLAIM = (_node(b"From", "accuser"), _INCARNATION, _node(b"Node", "node"))

_FORMS: dict[type[Any], tuple[int, tuple[_Field, ...]]] = {
    Ping: (
        MessageType.PING,
        (_Field(b"Node", "node", partial(_read_name, may_be_empty=True), name_bytes), _SEQUENCE, *_SOURCE),
    ),
    IndirectPing: (
        MessageType.INDIRECT_PING,
        (
            *(_Field(b"Nack", "nack", read_bool), _node(b"Node", "node"), _PORT, _SEQUENCE, *_SOURCE),
            _Field(b"Target", "target", _read_address),
        ),
    ),
    Ack: (MessageType.ACK, (_bytes(b"Payload", "payload", PACKET_SIZE_BYTES_MAX), _SEQUENCE)),
    Nack: (MessageType.NACK, (_SEQUENCE,)),
    Suspect: (MessageType.SUSPECT, _CLAIM),
    Dead: (MessageType.DEAD, _CLAIM),
    Alive: (MessageType.ALIVE, (_ADDRESS, _INCARNATION, _META, _node(b"Node", "node"), _PORT, _VERSIONS)),
}
_KINDS = {kind: message for message, (kind, _) in _FORMS.items()}

_STATE = _Field(b"State", "state", lambda body, at: MemberState(read_uint(body, at, MemberState.LEFT)), int)
_NODE_STATE = (_ADDRESS, _INCARNATION, _META, _node(b"Name", "node"), _PORT, _STATE, _VERSIONS)


def _read(message: Callable[..., Any], fields: Iterable[_Field], body: Body) -> Any:
    return message(**{field.name: field.read(body, field.key) for field in fields})


def _body_of(message: object, fields: Iterable[_Field]) -> Body:
    body = {}
    for field in fields:
        value = getattr(message, field.name)
        if value or not field.is_optional:
            body[field.key] = field.write(value)
    return body


def read_node_state(body: Body) -> NodeState:
    """One entry of a push/pull."""
    state: NodeState = _read(NodeState, _NODE_STATE, body)
    return state


def pack_node_state(m: NodeState) -> bytes:
    """The bytes of one push/pull entry."""
    return pack(_body_of(m, _NODE_STATE))


def read_error(body: Body) -> ErrorReply:
    """Reads an error reply, and truncates its text to fit a log line."""
    return ErrorReply(read_bytes(body, b"Error", PACKET_SIZE_BYTES_MAX)[:_ERROR_TEXT_MAX].decode("utf-8", "replace"))


_STREAM_ONLY = frozenset({MessageType.PUSH_PULL, MessageType.ENCRYPT, MessageType.ERROR, MessageType.LABEL})


def read_body(kind: int, body: Body) -> Message:
    """Builds a message of type `kind` from its decoded map.

    Raises:
        DecodeError: a field has the wrong type or is out of range.
        KeyError: messages of this type do not consist of a single map.
    """
    message = _KINDS[kind]
    read: Message = _read(message, _FORMS[message][1], body)
    return read


def decode(data: bytes) -> Message:
    """Reads one message from a datagram: its type byte and its body.

    Raises:
        DecodeError: the message is malformed, exceeds a limit, or has a type that is not allowed in a datagram.
    """
    if not data:
        raise DecodeError(RejectReason.MALFORMED, "an empty message")
    if data[0] in _KINDS:
        return read_body(data[0], unpack_map(memoryview(data)[1:]))
    if data[0] == MessageType.USER:
        return User(data[1:])
    if data[0] in _STREAM_ONLY:
        raise DecodeError(RejectReason.NOT_SUPPORTED, f"message type {data[0]} in a datagram")
    raise DecodeError(RejectReason.UNKNOWN_TYPE, f"message type {data[0]}")


def encode(message: Message) -> bytes:
    """Writes one message with its type byte. Push/pull is written by `streams`.

    Raises:
        TypeError: the message is a push/pull.
    """
    if isinstance(message, User):
        return bytes((MessageType.USER,)) + message.payload
    if isinstance(message, PushPull):
        raise TypeError("a push/pull travels in a stream; use streams.encode_push_pull")
    if isinstance(message, ErrorReply):
        return bytes((MessageType.ERROR,)) + pack({"Error": message.text})
    kind, fields = _FORMS[type(message)]
    return bytes((kind,)) + pack(_body_of(message, fields))
