"""Finds a handler's change of a field that is not stored: one with `init=False`, or with Pydantic's `exclude=True`."""

import dataclasses
import functools
from collections.abc import Mapping
from typing import Any

from crdtmesh.sdk.stored_states.state_schema import computes_fields
from crdtmesh.sdk.values.round_trip import compares_equal
from crdtmesh.sdk.values.type_hints import classes_named, classes_within, pydantic_fields
from crdtmesh.wire.model_notes import SCALARS, children_of


def has_unstored(annotation: Any) -> bool:
    """Whether a handler can change a value of this type without changing its JSON."""
    return any(map(_unstored, [*classes_named(annotation), *classes_within(annotation)]))


def lost_change(value: Any, read: Any, again: Any, earlier: Any, *, is_same: bool) -> str:
    """Describes the first change in `value` that storing it would lose, with the remedy; empty if there is none.

    Args:
        value: what the handler has left.
        read, again: two decoded copies of it. A field that differs between them is a helper, such as a lock.
        earlier: a decoded copy of what was stored before, which may still have a field that is now excluded.
        is_same: the stored fields are unchanged. Otherwise a field that its class computes is stale until the next
            load, so such a class is not checked.
    """
    kind: Any = type(value)
    if kind in SCALARS or {type(read), type(again)} != {kind}:
        return ""
    for name, option in _unstored(kind).items():
        held, first, second = (getattr(each, name, None) for each in (value, read, again))
        is_lost = compares_equal(first, second) and not compares_equal(held, first)
        is_untouched = type(earlier) is kind and compares_equal(held, getattr(earlier, name, None))
        if is_lost and not is_untouched and (is_same or not computes_fields(kind)):
            remedy = "remove that option, or declare a cache with compare=False or PrivateAttr"
            return f"{kind.__name__}.{name} has {option}, so its change would be lost; {remedy}"
    others = [children_of(each) for each in (read, again, earlier)]
    for step, child in children_of(value).items():
        if lost := lost_change(child, *(each.get(step) for each in others), is_same=is_same):
            return lost
    return ""


@functools.lru_cache(1_024)
def _unstored(kind: Any) -> Mapping[str, str]:
    """Returns the option that keeps each such field of a class out of its JSON. `compare=False` marks a cache."""
    fields = dataclasses.fields(kind) if dataclasses.is_dataclass(kind) else ()
    found = {name: "exclude=True" for name, field in pydantic_fields(kind).items() if field.exclude}
    return found | {field.name: "init=False" for field in fields if field.compare and not field.init}
