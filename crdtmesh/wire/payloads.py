"""Payloads: converts between plain Python values and the two parts of an Any, its type URL and bytes.

- Most values travel as JSON text in Spawn's `JSONType`. A dataclass becomes an object of its fields, a live state its
  plain value, an enum member its value, and a date, time, UUID or decimal a string.
- Facts about Pydantic models that JSON does not show follow the text, in a field that others skip (`model_notes`).
- `bytes` travel as `google.protobuf.BytesValue`, and a protobuf message as itself.
- None is no payload at all (an empty type URL), and `NULL` is JSON's null.

`crdtmesh.sdk.actors.binding` maps a payload to an action's arguments. The runtime forwards payloads unparsed; they are
encoded and decoded at the two ends of a call.

The two wrappers are serialized by hand, because a single string or bytes field needs no message object and this runs on
both ends of every call. A test compares the bytes with protobuf's.
"""

from __future__ import annotations

import base64
import contextlib
import dataclasses
import datetime as dt
import enum
import functools
import json
import sys
import types
from collections.abc import Iterator
from contextvars import ContextVar
from json.decoder import scanstring  # type: ignore[attr-defined]  # undocumented; a test covers it
from json.encoder import c_make_encoder, encode_basestring  # type: ignore[attr-defined]  # likewise
from typing import TYPE_CHECKING, Any, Final

from crdtmesh.common.json_depth import JSON_DEPTH_MAX
from crdtmesh.wire.model_floats import check_floats
from crdtmesh.wire.model_notes import is_model, notes_on
from crdtmesh.wire.payload_errors import PayloadError as PayloadError  # noqa: PLC0414 - public here
from crdtmesh.wire.payload_errors import UnreadableAnswer as UnreadableAnswer  # noqa: PLC0414 - likewise

if TYPE_CHECKING:
    from google.protobuf.message import Message

NO_TYPE_URL: Final = ""
"""The type URL of a call or reply without a payload."""

JSON_TYPE_URL: Final = "type.googleapis.com/spawn.JSONType"
"""The type URL that is written for JSON. Any URL with the name `JSONType` is read, because SDKs use three packages."""

BYTES_TYPE_URL: Final = "type.googleapis.com/google.protobuf.BytesValue"

_BINARY: Final = (bytes, bytearray, memoryview)

_TAG_LENGTH_DELIMITED_1: Final = 0x0A  # field 1, the only field of both wrappers
_NOTES_FIELD: Final = 13

# Counts the Pydantic models that were encoded, so that only a value which has one is searched for notes.
_models_encoded: Final = [0]

_BYTES_KEY: Final = "\0crdtmesh.bytes"
_CARRIES_BYTES: Final = ContextVar("carries_bytes", default=False)


class _Null:
    """The type of `NULL`."""

    def __repr__(self) -> str:
        return "NULL"


NULL: Final = _Null()
"""An explicit null argument. None means that there is no argument."""


@contextlib.contextmanager
def carrying_bytes() -> Iterator[None]:
    """Lets JSON have bytes at any depth, as the value of a CRDT may. Such JSON must not leave the process.

    A CRDT's records are converted through JSON, so that they follow the same rules as all other values.
    """
    token = _CARRIES_BYTES.set(True)
    try:
        yield
    finally:
        _CARRIES_BYTES.reset(token)


def carries_bytes() -> bool:
    """Whether the caller runs within `carrying_bytes`."""
    return _CARRIES_BYTES.get()


def base64_text(data: bytes) -> str:
    """Returns bytes as the text that Go's JSON has for them."""
    return base64.b64encode(data).decode()


def encode(value: Any) -> tuple[str, bytes]:
    """Turns a plain value into the two parts of an Any.

    Returns:
        Type URL and bytes; `("", b"")` for None.

    Raises:
        PayloadError: the value, or something in it, has no JSON form: another type, NaN, an infinity, a lone surrogate.
    """
    kind = type(value)
    if kind is str:
        return JSON_TYPE_URL, _json_wrapper(encode_basestring(value))
    if kind is int:
        return JSON_TYPE_URL, _json_wrapper(repr(value))
    if value is None:
        return NO_TYPE_URL, b""
    if value is NULL:
        return JSON_TYPE_URL, _json_wrapper("null")
    if isinstance(value, _BINARY):
        return BYTES_TYPE_URL, wrap(bytes(value))
    if (descriptor := getattr(kind, "DESCRIPTOR", None)) is not None and hasattr(value, "SerializeToString"):
        return f"type.googleapis.com/{descriptor.full_name}", value.SerializeToString()
    models_before = _models_encoded[0]
    type_url, payload = encode_object(value)
    if _models_encoded[0] != models_before and (notes := notes_on(value)):
        payload += field(_NOTES_FIELD, _encode_json(notes).encode())
    return type_url, payload


def notes_in(type_url: str, payload: bytes) -> Any:
    """Returns the `model_notes` that `encode` has added to a payload, or None if it has none that can be read."""
    _, text_end = _field_span(payload, 0)
    if text_end >= len(payload) or payload[text_end] >> 3 != _NOTES_FIELD or not is_json(type_url):
        return None
    start, end = _field_span(payload, text_end)
    try:
        return json.loads(payload[start:end])
    except ValueError, RecursionError:
        return None


def _field_span(data: bytes, offset: int) -> tuple[int, int]:
    """Returns the start and end of the content of the length-delimited field whose one-byte tag is at `offset`."""
    size = 0
    for index, byte in enumerate(data[offset + 1 : offset + 6]):
        size |= (byte & 0x7F) << 7 * index
        if byte < 0x80:
            start = offset + index + 2
            return start, start + size
    return len(data), len(data)


def encode_object(value: Any) -> tuple[str, bytes]:
    """Like `encode`, for a value that is known to travel as JSON, such as a dict or a dataclass. Adds no notes.

    Raises:
        PayloadError: the value, or something in it, cannot be represented as JSON.
    """
    try:
        return JSON_TYPE_URL, _json_wrapper(_encode_json(value))
    except (TypeError, ValueError, RecursionError) as error:
        name = type(value).__name__
        raise PayloadError(
            f"expected a value with a JSON form, bytes or a protobuf message, got {name}: {error!s:.128}"
        ) from None


def decode(type_url: str, payload: bytes) -> Any:
    """Turns the two parts of an Any into a plain value.

    A type that is neither JSON nor bytes comes back as its protobuf message where its class is loaded in this process,
    and as a `google.protobuf.any_pb2.Any` otherwise.

    Raises:
        PayloadError: the bytes don't fit the type, or are JSON with NaN or an infinity.
    """
    if not type_url:
        return None
    if type_url == JSON_TYPE_URL or is_json(type_url):
        return _load_json(payload)
    if type_url == BYTES_TYPE_URL:
        return unwrap(payload)
    if is_nothing(type_url):
        return None
    return _decode_message(type_url, payload)


def decode_known(type_url: str, payload: bytes) -> Any:
    """Like `decode`, but returns None for a message whose class the program has not loaded."""
    if is_json(type_url):
        return _load_json(payload)
    from google.protobuf import symbol_database
    from google.protobuf.message import DecodeError

    try:
        return symbol_database.Default().GetSymbol(type_url.rpartition("/")[2]).FromString(payload)
    except KeyError:
        return None
    except DecodeError as error:
        raise PayloadError(f"expected a {type_url}: {error}") from None


def is_json(type_url: str) -> bool:
    """Whether a type URL names `JSONType`, in any package."""
    return type_url.rpartition("/")[2].rpartition(".")[2] == "JSONType"


def is_nothing(type_url: str) -> bool:
    """Whether a type URL means no payload: it is empty, or Spawn's `Noop`."""
    return not type_url or type_url.rpartition("/")[2].rpartition(".")[2] == "Noop"


def wrap(content: bytes) -> bytes:
    """Serializes a message whose only field, number 1, is `content`. Empty content gives no bytes."""
    return field(1, content)


def field(number: int, content: bytes, *, is_required: bool = False) -> bytes:
    """Serializes a length-delimited field. Empty content gives no bytes, because protobuf omits default values.

    Args:
        number: the field number, below 16.
        content: the encoded text, bytes or message.
        is_required: whether to write empty content too, as a oneof member or a repeated element requires.
    """
    size = len(content)
    if size < 0x80:
        return bytes((number << 3 | 2, size)) + content if size or is_required else b""
    header = bytearray((number << 3 | 2,))
    while size >= 0x80:
        header.append(size & 0x7F | 0x80)
        size >>= 7
    header.append(size)
    return bytes(header) + content


def unwrap(data: bytes) -> bytes:
    """Returns field 1 of a wrapper message.

    Raises:
        PayloadError: the bytes are not a valid message.
    """
    size = len(data)
    # The common case is one field shorter than 128 bytes. Anything else (longer, repeated or unknown fields) is parsed
    # by protobuf.
    if size >= 2 and data[0] == _TAG_LENGTH_DELIMITED_1 and data[1] == size - 2 and size < 0x82:
        return data[2:]
    if not size:
        return b""
    from google.protobuf.message import DecodeError
    from google.protobuf.wrappers_pb2 import BytesValue

    try:
        return BytesValue.FromString(data).value
    except DecodeError:
        raise PayloadError(
            f"expected a message with one field, got {len(data)} bytes that could not be parsed"
        ) from None


def _json_wrapper(text: str) -> bytes:
    try:
        return wrap(text.encode())
    except UnicodeEncodeError as error:
        raise PayloadError(f"expected text that UTF-8 can carry, got a lone surrogate at {error.start}") from None


def _refuse_constant(name: str) -> Any:
    raise ValueError(f"{name} is not JSON")


def _parts_of(value: Any) -> Any:  # noqa: PLR0911 - one case for each type
    """Converts a non-JSON value to a substitute that is encoded instead, such as the fields of a dataclass."""
    kind: Any = type(value)
    if isinstance(value, enum.Enum):
        return value.value
    if (names := _field_names(kind)) is not None:
        return {name: getattr(value, name) for name in names}
    if isinstance(value, dt.date | dt.time):
        return value.isoformat()
    if kind is types.MappingProxyType:
        return dict(value)
    if _is_a(value, "uuid", "UUID"):
        return str(value)
    if _is_a(value, "decimal", "Decimal"):
        if not value.is_finite():
            raise ValueError(f"{value!r} is not finite")
        return str(value)
    if is_model(kind):
        return _model_parts(value)
    if (read_out := getattr(value, "read_out", None)) is not None and not isinstance(value, type):
        return read_out()
    if kind is bytes and carries_bytes():
        return {_BYTES_KEY: value.hex()}
    raise TypeError(f"Object of type {type(value).__name__} is not JSON serializable")


def _is_a(value: Any, module: str, name: str) -> bool:
    """`isinstance` without an import: a program that has such a value has loaded its module."""
    loaded = sys.modules.get(module)
    return loaded is not None and isinstance(value, getattr(loaded, name))


def _model_parts(model: Any) -> Any:
    kind: Any = type(model)
    _models_encoded[0] += 1
    uses_aliases, has_secrets = _model_traits(kind)
    parts = model.model_dump(mode="json", by_alias=uses_aliases, round_trip=True)
    text = repr(parts)
    if "None" in text:  # much faster than the check itself
        check_floats(model, parts)
    if has_secrets and "'**********'" in text:
        raise ValueError("Pydantic would send asterisks for its secret; add a field_serializer that reveals it")
    return parts


def writes_aliases(model_class: Any) -> bool:
    """Whether the JSON of a Pydantic model, and of all classes within it, has the aliases of the fields as its keys."""
    return _model_traits(model_class)[0]


@functools.lru_cache(1_024)
def _model_traits(kind: Any) -> tuple[bool, bool]:
    """Returns whether a model can read the aliases that it writes, and whether it has a `SecretStr` or the like."""
    schema = kind.__pydantic_core_schema__
    return _reads_its_aliases(schema), "secret" in repr(schema).lower()


def _reads_its_aliases(schema: Any) -> bool:
    """Whether each field in a Pydantic core schema, at any depth, has the same alias for writing and for reading."""
    pending, seen = [schema], set[int]()
    while pending:
        part = pending.pop()
        if not isinstance(part, dict | list | tuple) or id(part) in seen:  # a field's default may contain itself
            continue
        seen.add(id(part))
        if isinstance(part, dict):
            is_field = part.get("type") in ("model-field", "dataclass-field", "typed-dict-field")
            if is_field and part.get("serialization_alias") != part.get("validation_alias"):
                return False
        pending.extend(part.values() if isinstance(part, dict) else part)
    return True


def _with_text_keys(value: Any, depth: int) -> Any:
    """Returns a copy in which keys such as dates, UUIDs and enum members are strings; the encoder refuses them."""
    if value is None or isinstance(value, str | int | float):
        return value
    if depth >= JSON_DEPTH_MAX:  # compiled code never raises RecursionError, but overflows the stack
        raise ValueError(f"it contains itself, or has more than {JSON_DEPTH_MAX} levels")
    if isinstance(value, (dict, frozendict)):
        return {_text_key(key): _with_text_keys(item, depth + 1) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [_with_text_keys(item, depth + 1) for item in value]
    return _with_text_keys(_parts_of(value), depth + 1)


def _text_key(key: Any) -> Any:
    if isinstance(key, dt.date | dt.time | enum.Enum) or _is_a(key, "uuid", "UUID"):
        return _parts_of(key)
    return _parts_of(key) if _is_a(key, "decimal", "Decimal") else key


@functools.lru_cache(1_024)
def _field_names(kind: Any) -> tuple[str, ...] | None:
    """Returns the names of a dataclass's init fields, or None for any other class."""
    if not dataclasses.is_dataclass(kind):
        return None
    return tuple([item.name for item in dataclasses.fields(kind) if item.init])


_encoder = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=_parts_of)


def _encode_json(value: Any) -> str:
    # The Python code of `JSONEncoder` takes longer than encoding most values.
    if c_make_encoder is not None:
        # The dict detects cycles. Without it, a value that contains itself is repeated until the C stack is full.
        pieces_of = c_make_encoder({}, _parts_of, encode_basestring, None, ":", ",", False, False, False)
        try:
            return "".join(pieces_of(value, 0))
        except TypeError as error:
            if not str(error).startswith("keys must be"):
                raise
            value = _with_text_keys(value, 0)
    return _encoder.encode(value)


_decoder = json.JSONDecoder(parse_constant=_refuse_constant)
_scan = _decoder.scan_once  # type: ignore[attr-defined]  # documented in its source only


def _bytes_or_object(parts: dict[str, Any]) -> Any:
    return bytes.fromhex(parts[_BYTES_KEY]) if _BYTES_KEY in parts else parts


def _decode_json(text: str) -> Any:
    if _CARRIES_BYTES.get() and "\\u0000" in text:
        return json.loads(text, object_hook=_bytes_or_object, parse_constant=_refuse_constant)
    if text[0] == "{":  # `decode` checks for surrounding whitespace, which takes as long as parsing a small object
        try:
            value, end = _scan(text, 0)
        except StopIteration:  # `decode` raises the proper error
            end = 0
        if end == len(text):
            return value
    return _decoder.decode(text)


def _load_json(payload: bytes) -> Any:
    content = unwrap(payload)
    if not content:
        return None
    try:
        text = content.decode()
        # Half of all payloads are one string or a small number. For these, the general decoder spends most of its time
        # checking for surrounding whitespace.
        if text[0] == '"':
            value, end = scanstring(text, 1)
            if end == len(text):
                return value
        elif text.isdecimal() and text.isascii() and (len(text) == 1 or text[0] != "0") and len(text) < 20:
            return int(text)
        return _decode_json(text)
    except (ValueError, RecursionError) as error:  # a UnicodeDecodeError is a ValueError too
        raise PayloadError(f"expected JSON, got {content[:32]!r}: {error!s:.128}") from None


def _decode_message(type_url: str, payload: bytes) -> Message:
    from google.protobuf.message import DecodeError

    name = type_url.rpartition("/")[2]
    try:
        message_class = _class_of(name)
    except KeyError:
        from google.protobuf.any_pb2 import Any as AnyMessage

        return AnyMessage(type_url=type_url, value=payload)
    try:
        return message_class.FromString(payload)
    except DecodeError:
        raise PayloadError(f"expected a {name}, got {len(payload)} bytes that could not be parsed") from None


@functools.cache  # caches only loaded classes; a missing name is looked up again
def _class_of(name: str) -> type[Message]:
    """Returns the protobuf class with this full name.

    Raises:
        KeyError: no such class is loaded.
    """
    # Importing these modules registers the well-known types.
    from google.protobuf import (  # noqa: F401
        any_pb2,
        duration_pb2,
        empty_pb2,
        struct_pb2,
        symbol_database,
        timestamp_pb2,
        wrappers_pb2,
    )

    return symbol_database.Default().GetSymbol(name)
