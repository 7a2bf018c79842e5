"""Compares a value with the result of encoding and decoding it, to refuse a value that storage would change."""

from __future__ import annotations

from typing import Any

from crdtmesh.sdk.actors.mismatch import Mismatch
from crdtmesh.wire.model_notes import SCALARS, children_of, sent_fields


def check_round_trip(value: Any, read: Any) -> None:
    """Checks that `read`, the decoded form of `value`, has lost nothing.

    Conversions that lose no data are accepted, such as a tuple that comes back as a list, and so is whatever the
    class's own validators do.

    Raises:
        Mismatch: an object came back as another class, or two keys of a dict became one.
    """
    if type(value) in SCALARS or _compares_equal(value, read):
        return
    kind, read_kind = _class_of(value), _class_of(read)
    if kind is not read_kind and sent_fields(kind) is not None and sent_fields(read_kind) is not None:
        remedy = "name both in a union, with a Literal field if their fields are the same"
        raise Mismatch(f"a {kind.__name__} would be read back as a {read_kind.__name__}; {remedy}")
    children, read_children = children_of(value), children_of(read)
    if isinstance(value, dict) and len(children) < len(value):
        key = next(key for key in value if not isinstance(key, str) and str(key) in children)
        raise Mismatch(f"two keys of a dict are the same in JSON; use strings instead of keys such as {key!r:.64}")
    if isinstance(value, list | tuple | set | frozenset) and isinstance(read, list | tuple | set | frozenset):
        if len(value) != len(read):
            return
        # A set or a validator may change the order of the items.
        children, read_children = children_of(sorted(value, key=_name)), children_of(sorted(read, key=_name))
    for step in children.keys() & read_children.keys():
        check_round_trip(children[step], read_children[step])


def is_same_value(first: Any, second: Any) -> bool:
    """Whether two values have the same stored content. Their bytes may differ, because a set has no fixed order."""
    if type(first) is not type(second):
        return False
    children, others = _stored_parts(first), _stored_parts(second)
    if not children:
        return _compares_equal(first, second)
    return list(children) == list(others) and all(map(is_same_value, children.values(), others.values()))


def _stored_parts(value: Any) -> dict[str, Any]:
    return children_of(value) | (getattr(value, "__pydantic_extra__", None) or {})


def _compares_equal(first: Any, second: Any) -> bool:
    try:
        return bool(first == second)
    except (AttributeError, TypeError, ValueError):  # a field with init=False that is not set, or an array
        return False


def _class_of(value: Any) -> Any:
    """Returns a value's class; for a generic Pydantic model, without its type arguments."""
    kind = type(value)
    return getattr(kind, "__pydantic_generic_metadata__", {}).get("origin") or kind


def _name(value: Any) -> str:
    return str(_class_of(value).__name__)
