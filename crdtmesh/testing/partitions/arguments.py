"""Draws the arguments of an action from its annotations, as JSON. The sets are small, so that calls collide."""

from __future__ import annotations

import datetime as dt
import decimal
import enum
import typing
import uuid
from collections.abc import Collection, Mapping
from typing import Any, Final, Literal

from hypothesis import strategies as st

from crdtmesh.sdk.actors.type_hints import (
    bound_field_types,
    class_of,
    has_fields,
    init_aliases,
    members_of,
    position_types,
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

_ITEMS_MAX: Final = 2

# Records nest at most this deeply, so that a recursive class ends.
_DEPTH_MAX: Final = 4


class NoValues(TypeError):
    """An annotation has no default set of values."""


def values_of(annotation: Any, depth: int = 0) -> st.SearchStrategy[Any]:
    """Returns a strategy for an annotation.

    Raises:
        NoValues: the annotation, or a part of it, is a class such as a protobuf message.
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
        aliases = init_aliases(kind)
        fields = bound_field_types(annotation).items()
        return st.fixed_dictionaries({aliases.get(name, name): values_of(hint, depth + 1) for name, hint in fields})
    return _containers_of(annotation, depth + 1)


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
