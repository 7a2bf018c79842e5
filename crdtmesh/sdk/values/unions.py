"""Chooses the member of a union as which a JSON value is read."""

import datetime as dt
import decimal
import enum
import itertools
import typing
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from crdtmesh.sdk.errors import DefinitionError
from crdtmesh.sdk.values.conversions import TEXT_FORMATS
from crdtmesh.sdk.values.mismatch import Check, Invalid, Mismatch, mismatch
from crdtmesh.sdk.values.other_fields import try_check
from crdtmesh.sdk.values.type_aliases import resolved_hints
from crdtmesh.sdk.values.type_hints import (
    field_types,
    has_fields,
    is_typed_dict,
    members_of,
    pydantic_fields,
    undeclared_keys,
)
from crdtmesh.wire.model_notes import is_model, sent_fields

_TWINS_REMEDY: Final = "give them a Literal field that tells them apart"


class Member(NamedTuple):
    """One member of a union.

    Attributes:
        kind: its type.
        check: reads a value as this type.
        exact: like `check`, but never drops an unknown field.
    """

    kind: Any
    check: Check
    exact: Check


def union_check(members: Sequence[Member], annotation: Any, *, refuses_twins: bool) -> Check:
    """Returns the check for a union. It takes the first member that fits, and prefers one that drops no field.

    Args:
        members: in the declared order.
        annotation: the union, for messages.
        refuses_twins: a value that fits two classes with the same fields is refused, instead of read as the first.
    """
    members = sorted(members, key=lambda member: _rank(member.kind))
    present = [member for member in members if member.kind is not type(None)]
    has_choice = len(present) > 1

    def check(value: Any) -> Any:
        candidates = members
        if has_choice:
            if type(value) is dict:
                candidates = _closest_first(members, value)
            for member in candidates:
                try:
                    result = try_check(member.exact, value)
                except Mismatch:
                    continue
                if refuses_twins:
                    _refuse_twins(member, members, value)
                return result
        broken_rule = ""
        for member in candidates:
            try:
                return try_check(member.check, value)
            except Invalid as error:
                broken_rule = broken_rule or str(error)
            except Mismatch:
                continue
        if broken_rule:
            raise Invalid(broken_rule)
        if not has_choice and _has_detailed_errors(present[0].kind):
            return present[0].check(value)  # raises an error that names the wrong field or format
        raise mismatch(str(annotation).replace("typing.", ""), value)

    return check


def _is_class(kind: Any) -> bool:
    return isinstance(kind, type) and sent_fields(kind) is not None


def _has_detailed_errors(kind: Any) -> bool:
    return _is_class(kind) or is_typed_dict(kind) or hasattr(kind, "DESCRIPTOR") or _rank(kind) > 1


def _rank(kind: Any) -> int:
    """Returns a sort key, so that members which take a value unconverted are tried first."""
    if kind is bytes:  # before `str`, which takes the bytes of a CRDT's record as base64
        return -1
    if kind is float:  # after `int`, because the check for float also accepts an integer
        return 1
    # These come last, because `datetime` also accepts a date, and `Decimal` also accepts a number.
    if kind is dt.datetime or kind is decimal.Decimal:
        return 3
    return 2 if isinstance(kind, type) and (kind in TEXT_FORMATS or issubclass(kind, enum.Enum)) else 0


def _closest_first(members: Sequence[Member], value: dict[str, Any]) -> list[Member]:
    """Orders the record classes by how well they match an object. Other members, such as `dict`, keep their places."""
    records = [member for member in members if _is_class(member.kind) or is_typed_dict(member.kind)]
    closest = iter(sorted(records, key=lambda member: _distance(member.kind, value)))
    return [next(closest) if member in records else member for member in members]


def _distance(kind: Any, value: dict[str, Any]) -> tuple[int, bool]:
    """Returns how many of an object's keys a record class lacks, and whether it would have to add defaults."""
    unknown = len(undeclared_keys(kind, value))
    return unknown, _is_class(kind) and len(value) - unknown < len(field_types(kind))


def _refuse_twins(chosen: Member, members: Sequence[Member], value: Any) -> None:
    if not _is_class(chosen.kind):
        return
    for other in members:
        if other is chosen or not _is_class(other.kind) or field_types(other.kind) != field_types(chosen.kind):
            continue
        try:
            other.exact(value)
        except Mismatch:
            continue
        raise Invalid(f"a value fits both {chosen.kind.__name__} and {other.kind.__name__}; {_TWINS_REMEDY}")


def check_distinct(annotation: Any, place: str) -> None:
    """Refuses an annotation with a union of two classes that read the same values.

    Classes whose own rules might tell them apart, and unions within a Pydantic model, are left to each call.

    Raises:
        DefinitionError: it has such a union, at any depth.
    """
    members = members_of([annotation])
    for first, second in itertools.combinations(filter(_is_class, members), 2):
        if first is not second and (rules := _rules(first)) is not None and rules == _rules(second):
            raise DefinitionError(
                f"{place}: {first.__name__} and {second.__name__} have the same fields; {_TWINS_REMEDY}"
            )
    for member in members:
        is_entered = has_fields(member) and not is_model(member)
        for part in field_types(member).values() if is_entered else typing.get_args(member):
            check_distinct(part, place)


def _rules(kind: Any) -> dict[str, Any] | None:
    """Returns what decides whether a value fits each field of a class, or None if code of the class takes part."""
    validators = getattr(kind, "__pydantic_decorators__", None)
    if hasattr(kind, "__post_init__") or getattr(kind, "__pydantic_post_init__", None):
        return None
    if validators is None:
        hints = resolved_hints(kind, include_extras=True)
        return {name: hints[name] for name in field_types(kind)}
    if (
        validators.validators
        or validators.field_validators
        or validators.model_validators
        or validators.root_validators
    ):
        return None
    return {
        name: (each.annotation, each.metadata, each.validation_alias) for name, each in pydantic_fields(kind).items()
    }
