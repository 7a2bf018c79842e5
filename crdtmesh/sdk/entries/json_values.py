"""Converts state values (in the format of `crdts.json_form`) and payloads, including protobuf messages, to JSON.

The modules that do the conversion are imported on first use.
"""

import base64
import contextlib
from collections.abc import Mapping
from typing import Any

lazy from google.protobuf.any_pb2 import Any as AnyMessage
lazy from google.protobuf.descriptor_pool import DescriptorPool
lazy from google.protobuf.json_format import MessageToDict, SerializeToJsonError
lazy from google.protobuf.message import DecodeError

from crdtmesh.common.json_depth import deep_json, is_too_deep
from crdtmesh.common.register_format import LINEARIZABLE_URL, VERSION_BYTES
from crdtmesh.common.terminal_text import json_text
lazy from crdtmesh.crdts.core.values import decode
lazy from crdtmesh.crdts.errors import CodecError
lazy from crdtmesh.crdts.json_output import json_form
lazy from crdtmesh.sdk.entries.read_values import JsonState
lazy from crdtmesh.wire import payloads


class PackedMessage(dict[str, Any]):
    """The JSON of a message that is shown by its `@type` and `base64`. Users' own objects may have the same keys."""

    __slots__ = ()


def shown(value: Any) -> str:
    """The value of a state as one line of JSON."""
    return json_text(plain_json(value))


def plain_json(value: Any) -> Any:
    """Converts the value of a state to data that `json.dumps` accepts.

    An opaque state (type URL, bytes and tags) is shown like a message in `payload_json`. If it is JSON, it appears as
    `value` next to `@type`. Its tags appear as `@tags`. Maps of opaque states, such as revisions, are converted
    recursively. A linearizable register's replaced value is shown as that value. A value that is nested too deeply is
    shown as the bytes of its JSON.
    """
    if is_too_deep(value):
        tags = getattr(value, "tags", None)
        return PackedMessage(_packed_deep(value) | ({"@tags": tags} if tags else {}))
    return _plain_json(value)


def _plain_json(value: Any) -> Any:

    if isinstance(value, JsonState):
        return {"@type": value.type_url, "value": dict(value)} | ({"@tags": value.tags} if value.tags else {})
    if hasattr(value, "SerializeToString"):
        return payload_json(value)
    match value:
        case [str(type_url), bytes(data), Mapping() as tags] if "/" in type_url:
            if type_url == LINEARIZABLE_URL:
                with contextlib.suppress(CodecError):
                    return json_form(decode(data[VERSION_BYTES:]))
            state = _opaque_json(type_url, data)
            state |= {"@tags": dict(tags)} if tags else {}
            return state
        case Mapping():
            return {key: _plain_json(item) for key, item in value.items()}
    return json_form(value)


def packed_json(value: Any) -> PackedMessage | None:
    """Returns a state's type, bytes and tags if it is a protobuf message, even of a type that this process knows."""
    if hasattr(value, "SerializeToString"):
        return _packed(*payloads.encode(value))
    state = plain_json(value)
    return state if isinstance(state, PackedMessage) and not payloads.is_json(state["@type"]) else None


def _packed(type_url: str, data: bytes) -> PackedMessage:
    return PackedMessage({"@type": type_url, "base64": base64.b64encode(data).decode()})


def _packed_deep(value: Any) -> PackedMessage:

    type_url = getattr(value, "type_url", payloads.JSON_TYPE_URL)
    return _packed(type_url, payloads.wrap(deep_json(value, json_form).encode()))


def payload_json(value: Any, types: DescriptorPool | None = None) -> Any:
    """Converts a result or a topic's message to data that `json.dumps` accepts.

    A protobuf message uses the JSON mapping of `Any`: its fields, and its type URL as `@type`. If the message is
    damaged, is nested too deeply or involves an unknown type, its bytes are shown as `base64` instead of its fields.
    So are the bytes of JSON that is nested too deeply.
    """
    if not hasattr(value, "SerializeToString"):
        return _packed_deep(value) if is_too_deep(value) else json_form(value)

    packed = AnyMessage()
    if isinstance(value, AnyMessage):
        packed = value
    else:
        packed.Pack(value)
    return _any_json(packed, types)


def _opaque_json(type_url: str, data: bytes) -> dict[str, Any]:

    if payloads.is_json(type_url):
        try:
            value = payloads.decode(type_url, data)
        except payloads.PayloadError:
            pass
        else:
            return _packed(type_url, data) if is_too_deep(value) else {"@type": type_url, "value": value}
    return _any_json(AnyMessage(type_url=type_url, value=data))


def _any_json(packed: AnyMessage, types: DescriptorPool | None = None) -> dict[str, Any]:
    # Importing protobuf's well-known types registers them, which a lazy import would never do.
    from google.protobuf import duration_pb2, empty_pb2, struct_pb2, timestamp_pb2, wrappers_pb2  # noqa: F401

    try:
        fields: dict[str, Any] = MessageToDict(packed, descriptor_pool=types)
    except TypeError, SerializeToJsonError, DecodeError, RecursionError:
        return _packed(packed.type_url, packed.value)
    return fields
