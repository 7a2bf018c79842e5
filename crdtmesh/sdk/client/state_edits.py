"""Prepares a value that a person has edited for a write to the state of a single-writer actor."""

import base64
import json
from typing import Any, Final

from crdtmesh.common.entry_keys import entry_key
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.sdk.client.cluster import actors_of
from crdtmesh.sdk.entries.json_values import PackedMessage, packed_json
from crdtmesh.sdk.entries.message_fields import MessageFields
from crdtmesh.sdk.entries.read_values import JsonState, decoded_state
from crdtmesh.sdk.state import StateClient
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.sdk.transport.unary import Unary
from crdtmesh.wire import payloads, values
from crdtmesh.wire.gen.crdtmesh.v1 import state_pb2

_REGISTER: Final = "LWWRegister"
_WRITES: Final = frozenset({"set", "swap", "compare_and_set"})


async def operation_for_node(
    unary: Unary, fields: MessageFields, entry: ActorRef, type_name: str, operation: Operation
) -> Operation:
    """Applies `value_for_node` to the value that an operation writes to a register. Others are returned unchanged."""
    if type_name not in ("", _REGISTER) or operation.name not in _WRITES or not operation.arguments:
        return operation
    *others, value = operation.arguments
    return Operation(operation.name, (*others, await value_for_node(unary, fields, entry, value)))


async def value_for_node(unary: Unary, fields: MessageFields, entry: ActorRef, value: Any) -> Any:
    """Converts the fields of a message or JSON object to bytes if the entry is an actor's state.

    Any other entry gets its value unchanged, even if that looks like a message.

    Raises:
        ValueError: see `MessageFields.as_bytes`. Nothing was written.
    """
    if not isinstance(value, dict):
        return value
    found = await StateClient(unary).get(entry.system, entry.name, _REGISTER, parent=entry.parent)
    if found is not None and isinstance(state := decoded_state(found.value), JsonState):
        return _serialized_json(value, state)
    stored: PackedMessage | None = None if found is None else packed_json(found.value)
    if stored is None and not (found is None and await _is_first_state(unary, entry, value)):
        return value
    if found is not None and hasattr(found.value, "SerializeToString"):
        # A message of a type that this process knows is read and printed without its tags.
        value = await _stored_tags(unary, entry) | value
    return await fields.as_bytes(value, stored)


async def with_stored_bytes(unary: Unary, entry: ActorRef, expected: dict[str, Any]) -> dict[str, Any]:
    """Gives an expected message the stored bytes if its fields are equal. A protobuf map has no fixed order."""
    match await _stored_state(unary, entry), expected:
        case [str(type_url), bytes(stored), _], {"base64": str(text)}:
            if decoded_state((type_url, stored, {})) == decoded_state((type_url, base64.b64decode(text), {})):
                return expected | {"base64": base64.b64encode(stored).decode()}
    return expected


async def _stored_tags(unary: Unary, entry: ActorRef) -> dict[str, Any]:
    """Returns the field `@tags` of an actor's state, or an empty dict if it has no tags."""
    match await _stored_state(unary, entry):
        case [str(), bytes(), tags] if tags:
            return {"@tags": tags}
    return {}


async def _stored_state(unary: Unary, entry: ActorRef) -> Any:
    """Returns the value of a register without decoding a state in it, or None if it is missing."""
    key = state_pb2.StateKey(system=entry.system, key=entry_key(entry.name, entry.parent), type=_REGISTER)
    response = await unary("State.Get", state_pb2.GetStateRequest(key=key), None)
    if not response.found:
        return None
    _, state = values.plain_from_value(response.value)
    return state


def _serialized_json(value: dict[str, Any], stored: JsonState) -> Any:
    """Serializes an edited JSON state, because a plain value would be sent with sorted keys and 64-bit integers.

    A value with another type or other tags is returned unchanged, so that the node checks them.
    """
    fields: Any = value
    if "@type" in value:
        fields = value.get("value")
        if {"@tags": {}} | value != {"@type": stored.type_url, "@tags": stored.tags, "value": fields}:
            return value
    try:
        text = json.dumps(fields, ensure_ascii=False, allow_nan=False, separators=(",", ":"))
        return stored.type_url, payloads.wrap(text.encode()), stored.tags
    except TypeError, ValueError:
        return value  # the node refuses it, and says why


async def _is_first_state(unary: Unary, entry: ActorRef, value: dict[str, Any]) -> bool:
    """Whether a value names the message type that the entry's actor declares as its state."""
    type_name = str(value.get("@type", "")).rpartition("/")[2]
    if not type_name:
        return False
    declared = entry.parent or entry.name
    actors = await actors_of(unary, entry.system, None)
    return any(
        declared in (each.name, *each.other_names) and each.state_type.lstrip(".") == type_name for each in actors
    )
