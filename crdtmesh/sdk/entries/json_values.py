"""Values as JSON: of the mesh in the form of `crdts.json_form`, and payloads, which may be protobuf messages.

The modules that make the JSON are loaded when there is a value to show.
"""

from __future__ import annotations

import base64
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from crdtmesh.common.terminal_text import json_text

if TYPE_CHECKING:
    from google.protobuf.any_pb2 import Any as AnyMessage
    from google.protobuf.descriptor_pool import DescriptorPool


def shown(value: Any) -> str:
    """The value of a state as one line of JSON."""
    return json_text(plain_json(value))


def plain_json(value: Any) -> Any:
    """The value of a state as `json` would read it back: for a place within a larger JSON object.

    An opaque state, kept as type URL, bytes and tags, is shown as `payload_json` shows a message, with
    JSON as the `value` beside its `@type`, and `@tags` if it has any. A map of them, such as revisions, likewise.
    """
    from crdtmesh.crdts.json_form import json_form
    from crdtmesh.sdk.entries.read_values import JsonState

    if isinstance(value, JsonState):
        return {"@type": value.type_url, "value": dict(value)} | ({"@tags": value.tags} if value.tags else {})
    if hasattr(value, "SerializeToString"):
        return payload_json(value)
    match value:
        case [str(type_url), bytes(data), Mapping() as tags] if "/" in type_url:
            return _opaque_json(type_url, data) | ({"@tags": dict(tags)} if tags else {})
        case Mapping():
            return {key: plain_json(item) for key, item in value.items()}
    return json_form(value)


def unknown_type(value: Any) -> str:
    """The type URL of an answer that is a message of a type that this process doesn't know; empty for all others."""
    is_packed = hasattr(value, "SerializeToString") and value.DESCRIPTOR.full_name == "google.protobuf.Any"
    return str(value.type_url) if is_packed and "base64" in _any_json(value) else ""


def payload_json(value: Any, types: DescriptorPool | None = None) -> Any:
    """An answer or a channel's message as `json` would read it back.

    A message is as protobuf's JSON mapping has it within an Any: its fields, and its type URL as `@type`. A message of
    a type that this process does not know, or with one in it, is its type URL and its bytes, as `base64`; so is one
    that is damaged, or nested too deep.
    """
    if not hasattr(value, "SerializeToString"):
        from crdtmesh.crdts.json_form import json_form

        return json_form(value)
    from google.protobuf.any_pb2 import Any as AnyMessage

    packed = AnyMessage()
    if isinstance(value, AnyMessage):
        packed = value
    else:
        packed.Pack(value)
    return _any_json(packed, types)


def _opaque_json(type_url: str, data: bytes) -> dict[str, Any]:
    from google.protobuf.any_pb2 import Any as AnyMessage

    from crdtmesh.wire import payloads

    if payloads.is_json(type_url):
        try:
            return {"@type": type_url, "value": payloads.decode(type_url, data)}
        except payloads.PayloadError:
            pass
    return _any_json(AnyMessage(type_url=type_url, value=data))


def _any_json(packed: AnyMessage, types: DescriptorPool | None = None) -> dict[str, Any]:
    # Protobuf's own types are known to a process that has loaded them.
    from google.protobuf import duration_pb2, empty_pb2, struct_pb2, timestamp_pb2, wrappers_pb2  # noqa: F401
    from google.protobuf.json_format import MessageToDict, SerializeToJsonError
    from google.protobuf.message import DecodeError

    try:
        fields: dict[str, Any] = MessageToDict(packed, descriptor_pool=types)
    except (TypeError, SerializeToJsonError, DecodeError, RecursionError):
        return {"@type": packed.type_url, "base64": base64.b64encode(packed.value).decode()}
    return fields
