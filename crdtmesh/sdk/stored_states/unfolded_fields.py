"""Records in a base snapshot which fields of the state were unknown to a host that has folded events into it.

After a rollback, the snapshot lacks what those events added to the newer release's fields. A rebuild must therefore not
change such a field. The note is an extra protobuf field after the state, which other readers skip.
"""

import json
from typing import Any, Final, TypeAlias

from crdtmesh.sdk.stored_states.opaque import OpaqueType
from crdtmesh.sdk.stored_states.stored_fields import wire_field, wire_fields
from crdtmesh.sdk.values.objects import records_in
from crdtmesh.wire import payloads

FieldPath: TypeAlias = tuple[str, ...]
"""As `StoredField.path`, so that of a message ends with the field's number."""

_JSON_NOTE: Final = 13  # where `payloads` keeps the notes of any JSON value
_MESSAGE_NOTE: Final = 19_000  # protobuf lets no message declare this number


def _note_number(type_url: str) -> int:
    return _JSON_NOTE if payloads.is_json(type_url) else _MESSAGE_NOTE


def split_unfolded(type_url: str, data: bytes) -> tuple[bytes, set[FieldPath]]:
    """Returns a base snapshot without its note, and the noted paths."""
    remaining: list[bytes] = []
    paths: set[FieldPath] = set()
    note_number = _note_number(type_url)
    for number, _, content, whole in wire_fields(data):
        if number == note_number and content and content.startswith(b'{"unfolded":'):
            paths.update(map(tuple, json.loads(content)["unfolded"]))
        else:
            remaining.append(whole)
    return b"".join(remaining), paths


def with_unfolded(type_url: str, data: bytes, paths: set[FieldPath]) -> bytes:
    """Returns a base snapshot whose note also has these paths."""
    if not paths:
        return data
    state, earlier = split_unfolded(type_url, data)
    note = json.dumps({"unfolded": sorted(paths | earlier)})
    return state + wire_field(_note_number(type_url), note.encode())


def values_at(kind: OpaqueType, state: Any, path: FieldPath) -> Any:
    """Returns the values of a field in all of its records, for comparison. Empty if this release lacks the field."""
    if hasattr(state, "DESCRIPTOR"):
        return _in_message(state, path)
    *parents, name = path
    records = records_in(kind.annotation, state, payloads.decode(*kind.encode(state))).children
    for parent in parents:
        records = [child for each in records for child in each.children if str(child.path[0]) == parent]
    return {each.full_path: each.fields[name] for each in records if name in each.fields}


def _in_message(message: Any, path: FieldPath) -> list[Any]:
    for field, value in message.ListFields():
        if path == (str(field.number),):
            return [value]
        if field.name == path[0] and field.message_type is not None:
            if field.message_type.GetOptions().map_entry:
                parts = [value[key] for key in sorted(value)]
            else:
                parts = list(value) if field.is_repeated else [value]
            return [found for part in parts for found in _in_message(part, path[1:])]
    return []
