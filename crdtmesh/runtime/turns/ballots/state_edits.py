"""Converts the value of a direct update (`crdtmesh state update`) to the format in which an actor's host reads it."""

import base64
import json
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from crdtmesh.common.register_format import LINEARIZABLE_URL
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import InvalidOperation
from crdtmesh.replication.agreement.registers import OWN_TAGS, current_state
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.entry import EntryView
from crdtmesh.replication.update import Update
from crdtmesh.runtime.definition import OPAQUE_TYPE, ActorDefinition, StateKind
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.runtime.state.opaque_state import OpaqueState

_WRITES: Final = frozenset({"set", "swap", "compare_and_set"})

_JSON_STATE_TYPE: Final = "JSON"
"""The state type that the Go and TypeScript SDKs declare. They register no initial state."""

_JSON_TYPE_URL: Final = "type.googleapis.com/spawn.JSONType"


def for_hosts(
    update: Update,
    definition_of: Callable[[EntryKey], ActorDefinition | None],
    kernel: Kernel,
) -> Update:
    """Returns the update with each value for a single-writer actor in the stored format of a state.

    Such a value is either what `state get` prints, or a bare JSON object, which keeps the state's type URL and tags.

    Raises:
        InvalidOperation: a value is neither, so the actor's host could not read it.
    """
    parts, is_converted = update.parts, False
    for index, (key, operations) in enumerate(parts):
        if key.type_name == OPAQUE_TYPE and operations:
            before = _actor_state(definition_of(key), kernel.replica.written(key))
            if before is not None:
                parts[index] = (key, _as_state_writes(operations, before))
                is_converted = True
    return update.with_parts(parts, update.inside) if is_converted else update


def _actor_state(definition: ActorDefinition | None, entry: EntryView | None) -> OpaqueState | None:
    """Returns the stored or initial state if a register belongs to a single-writer actor, and otherwise None."""
    if definition is not None and definition.state is not StateKind.OPAQUE:
        return None
    stored = opaque.NO_STATE if entry is None or entry.is_hidden else opaque.from_plain(current_state(entry.store))
    if "/" in stored.type_url and stored.type_url != LINEARIZABLE_URL:
        return stored
    if definition is None:
        return None
    return OpaqueState(_JSON_TYPE_URL) if definition.state_type == _JSON_STATE_TYPE else definition.initial


def _as_state_writes(operations: Sequence[Operation], before: OpaqueState) -> list[Operation]:
    converted = []
    for operation in operations:
        value = operation.arguments[-1] if operation.name in _WRITES and operation.arguments else None
        arguments = list(operation.arguments)
        if value is not None and not opaque.is_state(value):
            arguments[-1] = opaque.to_plain(_state_from(value, before))
        if operation.name == "compare_and_set" and arguments and describes(arguments[0], before):
            arguments[0] = opaque.to_plain(before)  # these bytes are compared under the ballot
        converted.append(Operation(operation.name, tuple(arguments)))
    return converted


def describes(value: Any, state: OpaqueState) -> bool:
    """Whether a printed or bare value equals a state, however its host has ordered and spaced the JSON."""
    try:
        described = _state_from(value, state)
        if described.type_url != state.type_url or described.tags != state.tags:
            return False
        if _type_name(state.type_url) != _JSON_STATE_TYPE:
            return described.data == state.data
        return _canonical_json(described.data) == _canonical_json(state.data)
    except InvalidOperation, ValueError, RecursionError:
        return False


def _canonical_json(message: bytes) -> str:
    """Returns the text of a `JSONType`, with sorted keys."""
    return json.dumps(json.loads(_json_text(message)), sort_keys=True)


def _json_text(message: bytes) -> bytes:
    length_end = 1  # the last byte of the varint that follows the field's tag
    while length_end < len(message) and message[length_end] >= 0x80:
        length_end += 1
    return message[length_end + 1 :]


def _state_from(value: Any, before: OpaqueState) -> OpaqueState:
    if not isinstance(value, Mapping):
        raise _refusal("expected a JSON object, as `crdtmesh state get` prints it")
    printed: dict[str, Any] = (
        dict(value) if "@type" in value else {"@type": before.type_url, "@tags": before.tags, "value": value}
    )
    type_url: Any = printed.pop("@type")
    tags: Any = printed.pop("@tags", {})
    if not isinstance(type_url, str) or (before.type_url and _type_name(type_url) != _type_name(before.type_url)):
        raise _refusal(f'expected "@type": "{before.type_url}"')
    if not isinstance(tags, Mapping) or any(name in OWN_TAGS or type(text) is not str for name, text in tags.items()):
        raise _refusal('expected "@tags" to be an object of strings')
    is_json = _type_name(type_url) == _JSON_STATE_TYPE
    if is_json and list(printed) != ["value"]:
        raise _refusal('expected its fields within "value", next to "@type"')
    if not is_json and list(printed) != ["base64"]:
        raise _refusal('it is a protobuf message, so expected "@type" and its bytes as "base64"')
    try:
        data = _json_message(printed["value"]) if is_json else base64.b64decode(printed["base64"], validate=True)
    except (TypeError, ValueError) as error:
        raise _refusal(str(error)) from None
    return OpaqueState(type_url, data, dict(tags))


def _json_message(value: Any) -> bytes:
    """Serializes a `JSONType`. A core cannot use `wire.payloads` for this, because that imports protobuf."""
    text = json.dumps(value, ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=_as_dict).encode()
    header, size = [0x0A], len(text)  # field 1, and its length as a varint
    while size >= 0x80:
        header.append(size & 0x7F | 0x80)
        size >>= 7
    return bytes([*header, size]) + text


def _as_dict(value: Any) -> dict[str, Any]:
    if not isinstance(value, Mapping):
        raise TypeError(f"JSON cannot carry {type(value).__name__}")
    return dict(value)


def _type_name(type_url: str) -> str:
    return _JSON_STATE_TYPE if type_url.endswith("JSONType") else type_url.rpartition("/")[2]


def _refusal(reason: str) -> InvalidOperation:
    return InvalidOperation(f"the entry is the state of a single-writer actor: {reason}")
