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
from crdtmesh.runtime.messages import TurnColumns
from crdtmesh.wire import payloads

ContractTypes: TypeAlias = Callable[[], DescriptorPool]
"""Returns the types of the node's contract. They change when its files are reloaded."""

VALUES_MAX: Final = 1_000_000
"""The most fields and elements in one argument. Each becomes an object of about a hundred bytes, even a default."""

JSON_SIZE_BYTES_MAX: Final = 12 * 1024 * 1024
"""The largest argument as JSON. An `HttpBody` of 8,000,000 bytes fits as base64, and the turn fits into a message."""

_AT_ONCE_BYTES_MAX: Final = 4 * 1024  # converting more would stall the event loop for milliseconds
_BYTES_VALUE: Final = "google.protobuf.BytesValue"
_ANY: Final = "google.protobuf.Any"
_STEPS_WITHOUT_REQUEST: Final = ("next:", "close:")


def takes_long(columns: TurnColumns) -> bool:
    """Whether these turns should be converted in a thread."""
    pairs = zip(columns.type_urls, columns.payloads, strict=True)
    return sum(len(payload) for type_url, payload in pairs if _is_message(type_url)) > _AT_ONCE_BYTES_MAX


def convert_arguments(columns: TurnColumns, types: DescriptorPool) -> None:
    """Replaces each message by its JSON. One that cannot be converted stays, so that the host fails only its turn."""
    extras = dict(columns.extras)
    for index, type_url in enumerate(columns.type_urls):
        if not _is_message(type_url):
            continue
        extra = extras.get(columns.turns[index])
        if extra is not None and extra.metadata.get(STREAM_METADATA, "").startswith(_STEPS_WITHOUT_REQUEST):
            continue  # the request is repeated for each response, and was read when the stream opened
        if (converted := _as_json(types, type_url, columns.payloads[index])) is not None:
            columns.type_urls[index], columns.payloads[index] = converted


def _is_message(type_url: str) -> bool:
    return not (payloads.is_json(type_url) or payloads.is_nothing(type_url) or type_url.endswith(_BYTES_VALUE))


def _as_json(types: DescriptorPool, type_url: str, payload: bytes) -> tuple[str, bytes] | None:
    try:
        message = GetMessageClass(types.FindMessageTypeByName(type_url.rpartition("/")[2])).FromString(payload)
        if _has_too_many_values(message):
            return None
        document: Any = MessageToDict(message, always_print_fields_with_no_presence=True, descriptor_pool=types)
        json_url, text = payloads.encode(payloads.NULL if document is None else document)
    except (DecodeError, Error, KeyError, RecursionError, TypeError, ValueError):
        return None
    return (json_url, text) if len(text) <= JSON_SIZE_BYTES_MAX else None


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
            if field.message_type is None:
                continue
            if field.message_type.GetOptions().map_entry:
                waiting += [item for item in value.values() if isinstance(item, Message)]
            else:
                waiting += value if field.is_repeated else [value]
    return count > VALUES_MAX
