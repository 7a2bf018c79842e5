"""Draws the arguments of an action from its annotations, as they are sent. Small sets make calls collide."""

import dataclasses
import datetime as dt
import decimal
import enum
import typing
import uuid
from collections.abc import Collection, Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from typing import Any, Final, Literal, NamedTuple

from google.protobuf import message_factory
from google.protobuf.descriptor import FieldDescriptor
from hypothesis import strategies as st

from crdtmesh.sdk.values.type_aliases import is_alias
from crdtmesh.sdk.values.type_hints import (
    bound_field_types,
    class_of,
    has_fields,
    init_aliases,
    is_typed_dict,
    is_union,
    position_types,
    pydantic_fields,
    split,
)
from crdtmesh.testing.partitions.constraints import constraint, values_within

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


class _Scope(NamedTuple):
    """Where a value is drawn.

    Attributes:
        is_constrained: values satisfy Pydantic's constraints.
        depth: how many records and containers enclose the value.
    """

    is_constrained: bool
    depth: int = 0

    def inside(self) -> _Scope:
        return self._replace(depth=self.depth + 1)


def values_of(annotation: Any, *, is_constrained: bool = False) -> st.SearchStrategy[Any]:
    """Returns a strategy for an annotation. Its values ignore Pydantic's constraints unless `is_constrained` is set.

    Raises:
        NoValues: the annotation, or a part of it, is a class such as Pydantic's `HttpUrl`, or no value was found
            within its constraints.
    """
    return _values_of(annotation, _Scope(is_constrained))


def _values_of(annotation: Any, scope: _Scope, rules: Sequence[Any] = ()) -> st.SearchStrategy[Any]:
    members = _members_with_rules(annotation, rules)
    return st.one_of([_values_of_member(member, scope, own if scope.is_constrained else ()) for member, own in members])


def _members_with_rules(annotation: Any, outer: Sequence[Any]) -> Iterator[tuple[Any, Sequence[Any]]]:
    """Yields each type that an annotation allows, with the metadata of every `Annotated` around it."""
    kind, metadata = split(annotation)
    rules = (*metadata, *outer)
    if is_union(kind) or is_alias(kind):
        for member in typing.get_args(kind) if is_union(kind) else [kind.__value__]:
            yield from _members_with_rules(member, rules)
    else:
        yield kind, rules


def _values_of_member(annotation: Any, scope: _Scope, rules: Sequence[Any]) -> st.SearchStrategy[Any]:
    kind, arguments = class_of(annotation), typing.get_args(annotation)
    if kind is Literal:
        return st.sampled_from(arguments)
    if kind is bytes and scope.depth:  # within JSON, a Pydantic model reads bytes from text
        kind = str
    if kind in _VALUES:
        return st.sampled_from(_scalars_of(kind, rules))
    if scope.depth > _DEPTH_MAX:
        return st.nothing()
    if isinstance(kind, type) and issubclass(kind, enum.Enum):
        return st.sampled_from([member.value for member in kind])
    if has_fields(kind):
        return _records_of(annotation, scope.inside())
    if hasattr(kind, "DESCRIPTOR") and not scope.depth:  # JSON cannot hold a message
        return _messages_of(kind.DESCRIPTOR, 0)
    return _containers_of(annotation, scope.inside(), rules)


def _scalars_of(kind: Any, rules: Sequence[Any]) -> Sequence[Any]:
    if not rules or kind in (None, type(None)):
        return _VALUES[kind]
    if values := values_within(kind, rules, _VALUES[kind]):
        return values
    raise NoValues(f"no {kind.__name__} was found within the constraints {list(rules)!r:.200}")


def _records_of(annotation: Any, scope: _Scope) -> st.SearchStrategy[Any]:
    """A field that is not required is sometimes left out, because a partial update treats it differently then."""
    kind = class_of(annotation)
    aliases, omissible = init_aliases(kind), _omissible_fields(kind)
    rules = {name: field.metadata for name, field in pydantic_fields(kind).items()}
    required: dict[str, st.SearchStrategy[Any]] = {}
    optional: dict[str, st.SearchStrategy[Any]] = {}
    for name, hint in bound_field_types(annotation).items():
        fields = optional if name in omissible and typing.get_origin(hint) is not Literal else required  # a union's tag
        fields[aliases.get(name, name)] = _values_of(hint, scope, rules.get(name, ()))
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


def _containers_of(annotation: Any, scope: _Scope, rules: Sequence[Any]) -> st.SearchStrategy[Any]:
    kind, arguments = class_of(annotation), typing.get_args(annotation)
    positions = position_types(annotation) or (arguments if kind is tuple and ... not in arguments else ())
    if positions:
        return st.tuples(*(_values_of(each, scope) for each in positions)).map(list)
    if not (isinstance(kind, type) and issubclass(kind, Collection)):
        raise NoValues(f"{getattr(kind, '__name__', kind)} has no default values")
    least = constraint(rules, "min_length") or 0
    most = max(least, _ITEMS_MAX)
    if (limit := constraint(rules, "max_length")) is not None:
        most = min(most, limit)
    if issubclass(kind, Mapping):
        key, value = arguments or (str, Any)
        return st.dictionaries(_values_of(key, scope).map(str), _values_of(value, scope), min_size=least, max_size=most)
    items = _values_of(arguments[0] if arguments else Any, scope)
    is_distinct = least > 1 and issubclass(kind, AbstractSet)
    return st.lists(items, min_size=least, max_size=most, unique_by=repr if is_distinct else None)
