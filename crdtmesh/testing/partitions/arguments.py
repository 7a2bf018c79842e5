"""Draws the arguments of an action from its annotations, as they are sent. Small sets make calls collide."""

from __future__ import annotations

import dataclasses
import datetime as dt
import decimal
import enum
import typing
import uuid
from collections.abc import Collection, Mapping
from typing import Any, Final, Literal

from google.protobuf import message_factory
from google.protobuf.descriptor import FieldDescriptor
from hypothesis import strategies as st

from crdtmesh.sdk.actors.type_hints import (
    bound_field_types,
    class_of,
    has_fields,
    init_aliases,
    is_typed_dict,
    members_of,
    position_types,
    pydantic_fields,
)

_VALUES: Final[Mapping[Any, tuple[Any, ...]]] = {
    str: ("a", "b"),
    Any: ("a", "b"),
    int: (1, 2, 3),
    float: (1.0, 2.5),
    bool: (False, True),
    bytes: (b"a", b"b"),
    None: (None,),
    type(None): (None,),
    dt.datetime: ("2030-01-01T00:00:00+00:00", "2030-01-02T00:00:00+00:00"),
    dt.date: ("2030-01-01", "2030-01-02"),
    dt.time: ("09:00:00", "17:00:00"),
    uuid.UUID: (str(uuid.UUID(int=1)), str(uuid.UUID(int=2))),
    decimal.Decimal: ("1", "2.5"),
}

# The types of protobuf fields that are neither integers, enums nor messages.
_SCALARS: Final = {
    FieldDescriptor.TYPE_STRING: str,
    FieldDescriptor.TYPE_BYTES: bytes,
    FieldDescriptor.TYPE_BOOL: bool,
    FieldDescriptor.TYPE_FLOAT: float,
    FieldDescriptor.TYPE_DOUBLE: float,
}

_ITEMS_MAX: Final = 2

# Records nest at most this deeply, so that a recursive class ends.
_DEPTH_MAX: Final = 4


class NoValues(TypeError):
    """An annotation has no default set of values."""


def values_of(annotation: Any, depth: int = 0) -> st.SearchStrategy[Any]:
    """Returns a strategy for an annotation.

    Raises:
        NoValues: the annotation, or a part of it, is a class such as Pydantic's `HttpUrl`.
    """
    return st.one_of([_values_of_member(member, depth) for member in members_of([annotation])])


def _values_of_member(annotation: Any, depth: int) -> st.SearchStrategy[Any]:
    kind, arguments = class_of(annotation), typing.get_args(annotation)
    if kind is Literal:
        return st.sampled_from(arguments)
    if kind is bytes and depth:  # within JSON, a Pydantic model reads bytes from text
        kind = str
    if kind in _VALUES:
        return st.sampled_from(_VALUES[kind])
    if depth > _DEPTH_MAX:
        return st.nothing()
    if isinstance(kind, type) and issubclass(kind, enum.Enum):
        return st.sampled_from([member.value for member in kind])
    if has_fields(kind):
        return _records_of(annotation, depth + 1)
    if hasattr(kind, "DESCRIPTOR") and not depth:  # JSON cannot hold a message
        return _messages_of(kind.DESCRIPTOR, 0)
    return _containers_of(annotation, depth + 1)


def _records_of(annotation: Any, depth: int) -> st.SearchStrategy[Any]:
    """A field that is not required is sometimes left out, because a partial update treats it differently then."""
    kind = class_of(annotation)
    aliases, omissible = init_aliases(kind), _omissible_fields(kind)
    required: dict[str, st.SearchStrategy[Any]] = {}
    optional: dict[str, st.SearchStrategy[Any]] = {}
    for name, hint in bound_field_types(annotation).items():
        fields = optional if name in omissible and typing.get_origin(hint) is not Literal else required  # a union's tag
        fields[aliases.get(name, name)] = values_of(hint, depth)
    return st.fixed_dictionaries(required, optional=optional)


def _omissible_fields(kind: Any) -> Collection[str]:
    """Excludes the fields with a default factory, whose value may differ from one run to the next."""
    if is_typed_dict(kind):
        return frozenset(kind.__optional_keys__)
    if fields := pydantic_fields(kind):
        return [name for name, field in fields.items() if not field.is_required() and field.default_factory is None]
    fields_of_class = dataclasses.fields(kind) if dataclasses.is_dataclass(kind) else ()
    return [field.name for field in fields_of_class if field.default is not dataclasses.MISSING]


def _messages_of(descriptor: Any, depth: int) -> st.SearchStrategy[Any]:
    """A field that can be absent sometimes is. That also lets each member of a `oneof` be the one that is set."""
    required: dict[str, st.SearchStrategy[Any]] = {}
    optional: dict[str, st.SearchStrategy[Any]] = {}
    for field in descriptor.fields:
        inner = field.message_type
        if inner is not None and (depth >= _DEPTH_MAX or inner.full_name == "google.protobuf.Any"):
            continue
        values = _field_values(field, depth + 1)
        if inner is not None and inner.GetOptions().map_entry:
            key, value = (_field_values(each, depth + 1) for each in inner.fields)
            values = st.dictionaries(key, value, max_size=_ITEMS_MAX)
        elif field.is_repeated:
            values = st.lists(values, max_size=_ITEMS_MAX)
        (optional if field.has_presence and not field.is_required else required)[field.name] = values
    kind = message_factory.GetMessageClass(descriptor)
    return st.fixed_dictionaries(required, optional=optional).map(lambda fields: kind(**fields))


def _field_values(field: Any, depth: int) -> st.SearchStrategy[Any]:
    if field.message_type is not None:
        return st.deferred(lambda: _messages_of(field.message_type, depth))
    if field.enum_type is not None:
        return st.sampled_from([value.number for value in field.enum_type.values])
    return st.sampled_from(_VALUES[_SCALARS.get(field.type, int)])


def _containers_of(annotation: Any, depth: int) -> st.SearchStrategy[Any]:
    kind, arguments = class_of(annotation), typing.get_args(annotation)
    positions = position_types(annotation) or (arguments if kind is tuple and ... not in arguments else ())
    if positions:
        return st.tuples(*(values_of(each, depth) for each in positions)).map(list)
    if isinstance(kind, type) and issubclass(kind, Mapping):
        key, value = arguments or (str, Any)
        return st.dictionaries(values_of(key, depth).map(str), values_of(value, depth), max_size=_ITEMS_MAX)
    if isinstance(kind, type) and issubclass(kind, Collection):
        return st.lists(values_of(arguments[0] if arguments else Any, depth), max_size=_ITEMS_MAX)
    raise NoValues(f"{getattr(kind, '__name__', kind)} has no default values")
