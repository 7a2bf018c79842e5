"""Converts the protobuf arguments of turns to JSON, for a host that has no classes for users' messages. No I/O.

The host's own node converts, and not the node that received the request. Only there is the host known, and hosts of
several languages or releases may serve one actor. Forwards and stored calls keep the original message.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, TypeAlias

from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.json_format import Error, MessageToDict
from google.protobuf.message import DecodeError, Message
from google.protobuf.message_factory import GetMessageClass

from crdtmesh.common.call_metadata import STREAM_METADATA
from crdtmesh.edge.adapters.wire_values import has_more_values
from crdtmesh.runtime.messages import ReplyColumns, TurnColumns
from crdtmesh.runtime.origins import QUEUED, origin_of
from crdtmesh.wire import payloads
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2
from crdtmesh.wire.new_fields import has_unknown_fields, ignored_field_warning

ContractTypes: TypeAlias = Callable[[], DescriptorPool]
"""Returns the types of the node's contract. They change when its files are reloaded."""

VALUES_MAX: Final = 1_000_000
"""The most fields and elements in one argument. Each becomes an object of about a hundred bytes, even a default."""

JSON_SIZE_BYTES_MAX: Final = 12 * 1024 * 1024
"""The largest argument as JSON. An `HttpBody` of 8,000,000 bytes fits as base64, and the turn fits into a message."""

AT_ONCE_BYTES_MAX: Final = 4 * 1024
"""The most bytes that are converted on the event loop. More would stall it for milliseconds."""

_TOO_MANY_VALUES: Final = "it has more than a million values"
_REASON_CHARS_MAX: Final = 512  # protobuf's errors quote the value
_CONVERSION_ERRORS: Final = (DecodeError, Error, KeyError, RecursionError, TypeError, ValueError)
_BYTES_VALUE: Final = "google.protobuf.BytesValue"
_ANY: Final = "google.protobuf.Any"
_STEPS_WITHOUT_REQUEST: Final = ("next:", "close:")


def takes_long(columns: TurnColumns | ReplyColumns) -> bool:
    """Whether these turns or replies should be converted in a thread."""
    if sum(map(len, columns.payloads)) <= AT_ONCE_BYTES_MAX:
        return False
    pairs = zip(columns.type_urls, columns.payloads, strict=True)
    return sum(len(payload) for type_url, payload in pairs if is_message(type_url)) > AT_ONCE_BYTES_MAX


def convert_arguments(columns: TurnColumns, types: DescriptorPool) -> set[str]:
    """Replaces each message by its JSON. If one cannot be converted, the host fails only its turn.

    Returns the warnings for the host's log.
    """
    warnings: set[str] = set()
    extras = dict(columns.extras)
    for index, type_url in enumerate(columns.type_urls):
        if not is_message(type_url):
            continue
        extra = extras.get(columns.turns[index])
        if extra is not None and extra.metadata.get(STREAM_METADATA, "").startswith(_STEPS_WITHOUT_REQUEST):
            continue  # the request is repeated for each response, and was read when the stream opened
        warn = warnings.add if extra is not None and origin_of(extra) in QUEUED else None
        columns.type_urls[index], columns.payloads[index] = as_json(types, type_url, columns.payloads[index], warn)
    return warnings


def is_message(type_url: str) -> bool:
    """Whether a payload needs a generated class to be read."""
    return not (payloads.is_json(type_url) or payloads.is_nothing(type_url) or type_url.endswith(_BYTES_VALUE))


def as_json(
    types: DescriptorPool, type_url: str, payload: bytes, warn: Callable[[str], None] | None = None
) -> tuple[str, bytes]:
    """Returns a message as JSON, or a `ConversionFailure`. A type that the contract lacks is returned unchanged.

    Args:
        warn: for durable work, gets the warning if the contract lacks one of the message's fields.
    """
    name = type_url.rpartition("/")[2]
    try:
        message_class = GetMessageClass(types.FindMessageTypeByName(name))
    except KeyError, TypeError:
        return type_url, payload
    try:
        message = _parse(message_class, payload)
        if warn is not None and has_unknown_fields(message):
            warn(ignored_field_warning(message))
        return _encode(message, types)
    except _CONVERSION_ERRORS as error:
        reason = f"a {name} cannot be converted to JSON: {error}"
        return payloads.encode(actors_pb2.ConversionFailure(reason=reason[:_REASON_CHARS_MAX]))


def _parse(message_class: Any, payload: bytes) -> Message:
    """Parses a message. A large one is counted first, because two bytes can become a message of hundreds."""
    if len(payload) > AT_ONCE_BYTES_MAX and has_more_values(message_class.DESCRIPTOR, payload, VALUES_MAX):
        raise ValueError(_TOO_MANY_VALUES)
    message: Message = message_class.FromString(payload)
    if _has_too_many_values(message):
        raise ValueError(_TOO_MANY_VALUES)
    return message


def _encode(message: Message, types: DescriptorPool) -> tuple[str, bytes]:
    try:
        json_url, text = _json_payload(message, types)
    except _CONVERSION_ERRORS:
        _check_fields(message, types, prefix="")
        raise
    if len(text) > JSON_SIZE_BYTES_MAX:
        raise ValueError(f"its {len(text)} bytes exceed {JSON_SIZE_BYTES_MAX}")
    return json_url, text


def _json_payload(message: Message, types: DescriptorPool) -> tuple[str, bytes]:
    document: Any = MessageToDict(message, always_print_fields_with_no_presence=True, descriptor_pool=types)
    return payloads.encode(payloads.NULL if document is None else document)


def _check_fields(message: Message, types: DescriptorPool, *, prefix: str) -> None:
    """Raises a ValueError with the path of a field that has no JSON form, because protobuf's errors may lack it.

    Only well-known types restrict their values, such as a `FieldMask`, or an `Any` whose type is unknown.
    """
    for field, value in message.ListFields():
        for item in _messages_in(field, value):
            if item.DESCRIPTOR.file.package != "google.protobuf":
                _check_fields(item, types, prefix=f"{prefix}{field.name}.")
                continue
            try:
                _json_payload(item, types)
            except _CONVERSION_ERRORS as error:
                raise ValueError(f"field {prefix}{field.name}: {error}") from None


def _messages_in(field: Any, value: Any) -> list[Any]:
    if field.message_type is None:
        return []
    if field.message_type.GetOptions().map_entry:
        return [item for item in value.values() if isinstance(item, Message)]
    return list(value) if field.is_repeated else [value]


def _has_too_many_values(message: Message) -> bool:
    """Counts without converting, and stops at the limit. Each byte of an `Any` counts, because it is not parsed yet."""
    count = 0
    waiting: list[Any] = [message]
    while waiting:
        each = waiting.pop()
        count += len(each.value) if each.DESCRIPTOR.full_name == _ANY else len(each.DESCRIPTOR.fields)
        for field, value in each.ListFields():
            count += len(value) if field.is_repeated else 0
            if count > VALUES_MAX:
                return True
            waiting += _messages_in(field, value)
    return count > VALUES_MAX
