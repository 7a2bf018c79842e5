"""Finds what parsing silently drops from a JSON document: unknown names, and values of the wrong shape. No I/O."""

from __future__ import annotations

import functools
import re
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from google.protobuf.descriptor import Descriptor, EnumDescriptor, FieldDescriptor

from crdtmesh.edge.contracts.fields import GOOGLES

_ANY: Final = f"{GOOGLES}Any"
_BYTES_VALUE: Final = f"{GOOGLES}BytesValue"
_EMPTY: Final = f"{GOOGLES}Empty"
# Either alphabet. Protobuf skips all other characters, and what follows the padding.
_BASE64: Final = re.compile(r"[A-Za-z0-9+/_\s-]*+[=\s]*+")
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


class Misread(NamedTuple):
    """A value that protobuf's parser accepts, but whose content it loses. `path` is as in `UnknownName`."""

    path: str
    expected: str
    value: Any


def unknown_names(kind: Descriptor, document: Any) -> Iterator[UnknownName]:
    """Yields the unknown names. Parts of the document that do not have the shape of their type are skipped."""
    return (each for each in losses(kind, document) if isinstance(each, UnknownName))


def losses(kind: Descriptor, document: Any, prefix: str = "") -> Iterator[UnknownName | Misread]:
    """Yields the unknown names and the misread values."""
    if prefix.count(".") > _DEPTH_MAX:
        return
    if kind.full_name == _ANY and isinstance(document, dict):
        kind = _packed_type(kind, document)
        document = {name: value for name, value in document.items() if name != _TYPE_KEY}
    path = prefix.removesuffix(".") or kind.name
    is_googles = kind.full_name.startswith(GOOGLES)
    if kind.full_name == _BYTES_VALUE:
        value = document.get("value") if isinstance(document, dict) else document
        yield from _in_value(kind.fields_by_name["value"], value, path)
    elif isinstance(document, dict):
        if not is_googles:
            yield from _in_fields(kind, document, prefix)
    elif document and (not is_googles or kind.full_name == _EMPTY):
        yield Misread(path, "an object", document)  # the parser takes its characters or elements for unknown fields


def _in_fields(kind: Descriptor, document: dict[str, Any], prefix: str) -> Iterator[UnknownName | Misread]:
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
                yield from losses(field.message_type, each, f"{path}.")
        elif field.type in (FieldDescriptor.TYPE_BYTES, FieldDescriptor.TYPE_ENUM):
            for each in values:
                yield from _in_value(field, each, path)


def _in_value(field: FieldDescriptor, value: Any, path: str) -> Iterator[UnknownName | Misread]:
    """Checks one value of a field of bytes or of an enum."""
    if field.enum_type is None:
        if isinstance(value, str) and not _BASE64.fullmatch(value):
            yield Misread(path, "base64", value)
    elif _lacks(field.enum_type, value):
        yield UnknownName(path, field.enum_type, value)
    elif isinstance(value, float) and not value.is_integer():
        yield Misread(path, "a name or an integer", value)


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
    except KeyError, ValueError:
        return kind
    return found


def _lacks(enum: EnumDescriptor, value: Any) -> bool:
    if not isinstance(value, str) or value in enum.values_by_name:
        return False
    return not value.removeprefix("-").isdecimal()  # a number may be quoted
