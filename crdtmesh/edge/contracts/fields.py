"""Converts query and path parameters to the JSON form of a message's fields. No I/O."""

from __future__ import annotations

import re
from typing import Any, Final

from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.timestamp_pb2 import Timestamp

GOOGLES: Final = "google.protobuf."
"""The package of the well-known types, which have a special JSON form, mostly a string."""

# The spellings of booleans that Go's gRPC gateways accept. Case is ignored, because Python clients send `True`.
_BOOLEANS: Final = {"true": True, "t": True, "1": True, "false": False, "f": False, "0": False}


def put_text(document: dict[str, Any], kind: Descriptor, path: str, text: str) -> None:
    """Sets the field at a dotted path in a JSON document from its text, or appends to it if it is repeated.

    Unknown fields are ignored.

    Raises:
        ValueError: the text is not a valid value for the field.
    """
    *outer, last = path.split(".")
    for name in outer:
        field = field_named(kind, name)
        inner = None if field is None else _inner(field)
        if field is None or inner is None:
            return
        document, kind = document.setdefault(field.name, {}), inner
    field = field_named(kind, last)
    if field is None:
        return
    value = _value(field, text)
    if field.is_repeated:
        document.setdefault(field.name, []).append(value)
    else:
        document[field.name] = value


def _inner(field: FieldDescriptor) -> Descriptor | None:
    """Returns a field's message type if a query may name its subfields, or else None."""
    kind = field.message_type
    return None if kind is None or field.is_repeated or kind.full_name.startswith(GOOGLES) else kind


def _value(field: FieldDescriptor, text: str) -> Any:
    """Converts a text to the JSON value for a field."""
    if _inner(field) is not None:
        raise ValueError(f"{field.name} has fields of its own; name one, as {field.name}.NAME")
    names = field.enum_type.values_by_name if field.enum_type is not None else None
    if names is not None and text not in names and not text.removeprefix("-").isdecimal():
        raise ValueError(f"{field.name}: one of {', '.join(names)} expected, got {text!r:.64}")
    kind = "" if field.message_type is None else field.message_type.full_name
    if kind == f"{GOOGLES}Timestamp":
        _check_time(field.name, text)
    if kind == f"{GOOGLES}FieldMask":
        # In JSON a FieldMask uses camel case. A query may also use the snake case names of the `.proto` file.
        return re.sub("_([a-z])", lambda found: found[1].upper(), text)
    if field.type == FieldDescriptor.TYPE_BYTES or kind == f"{GOOGLES}BytesValue":
        return text.replace(" ", "+")  # decoding a query has made a space of base64's +, which protobuf would skip
    is_boolean = field.cpp_type == FieldDescriptor.CPPTYPE_BOOL or kind == f"{GOOGLES}BoolValue"
    return _BOOLEANS.get(text.lower(), text) if is_boolean else text


def _check_time(name: str, text: str) -> None:
    """Rejects a malformed timestamp with a message that quotes it. Protobuf's own message does not."""
    try:
        Timestamp().FromJsonString(text)
    except ValueError:
        hint = "; write its + as %2B" if " " in text else ""
        raise ValueError(f"{name}: a time such as 2026-12-22T10:00:00+01:00 expected, got {text!r:.64}{hint}") from None


def field_named(kind: Descriptor, name: str) -> FieldDescriptor | None:
    """Returns the field that a parameter with this name fills, or None."""
    return kind.fields_by_name.get(name) or kind.fields_by_camelcase_name.get(name)
