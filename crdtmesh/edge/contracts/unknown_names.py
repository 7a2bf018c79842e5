"""Finds the names in a JSON document that its message type lacks, and that parsing therefore drops. No I/O."""

from __future__ import annotations

import functools
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from google.protobuf.descriptor import Descriptor, EnumDescriptor

from crdtmesh.edge.contracts.fields import GOOGLES

_ANY: Final = f"{GOOGLES}Any"
_TYPE_KEY: Final = "@type"
# Protobuf parses no deeper document.
_DEPTH_MAX: Final = 100
# Enough for the response types of a large contract. Those of files that were reloaded are displaced.
_TYPES_CACHED_MAX: Final = 1_024


class UnknownName(NamedTuple):
    """An unknown field, or an unknown value of an enum.

    Attributes:
        path: the field's path, without the positions in lists and the keys of maps.
        enum: the field's type, if its value is unknown; None if the field itself is unknown.
        value: the unknown value of that enum.
    """

    path: str
    enum: EnumDescriptor | None = None
    value: str = ""


def unknown_names(kind: Descriptor, document: Any, prefix: str = "") -> Iterator[UnknownName]:
    """Yields the unknown names. Parts of the document that do not have the shape of their type are skipped."""
    if not isinstance(document, dict) or prefix.count(".") > _DEPTH_MAX:
        return
    if kind.full_name == _ANY:
        kind = _packed_type(kind, document)
        document = {name: value for name, value in document.items() if name != _TYPE_KEY}
    if kind.full_name.startswith(GOOGLES):
        return
    fields = {**kind.fields_by_name, **{field.json_name: field for field in kind.fields}}
    for name, value in document.items():
        field, path = fields.get(name), prefix + name
        if field is None:
            if not name.startswith("["):  # an extension
                yield UnknownName(path)
            continue
        values = value if field.is_repeated and isinstance(value, list) else [value]
        if field.message_type is not None and field.message_type.GetOptions().map_entry and isinstance(value, dict):
            field, values = field.message_type.fields_by_name["value"], list(value.values())
        if field.message_type is not None:
            for each in values:
                yield from unknown_names(field.message_type, each, f"{path}.")
        elif field.enum_type is not None:
            yield from (UnknownName(path, field.enum_type, each) for each in values if _lacks(field.enum_type, each))


@functools.lru_cache(_TYPES_CACHED_MAX)
def has_enums(kind: Descriptor) -> bool:
    """Whether a message can contain an enum at any depth. If not, its JSON need not be searched for unknown values."""
    seen = {kind}
    waiting = [kind]
    while waiting:
        each = waiting.pop()
        if each.full_name == _ANY or any(field.enum_type is not None for field in each.fields):
            return True
        inner = {field.message_type for field in each.fields if field.message_type is not None} - seen
        seen |= inner
        waiting += inner
    return False


def _packed_type(kind: Descriptor, document: dict[str, Any]) -> Descriptor:
    """Returns the type that the JSON of an `Any` names, or `kind` if no file declares it."""
    try:
        found: Descriptor = kind.file.pool.FindMessageTypeByName(str(document.get(_TYPE_KEY)).rpartition("/")[2])
    except (KeyError, ValueError):
        return kind
    return found


def _lacks(enum: EnumDescriptor, value: Any) -> bool:
    if not isinstance(value, str) or value in enum.values_by_name:
        return False
    return not value.removeprefix("-").isdecimal()  # a number may be quoted
