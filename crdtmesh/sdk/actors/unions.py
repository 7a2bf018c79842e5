"""Chooses the member of a union as which a JSON value is read."""

from __future__ import annotations

import datetime as dt
import decimal
import enum
from collections.abc import Sequence
from typing import Any, NamedTuple

from crdtmesh.sdk.actors.advice import warn_once
from crdtmesh.sdk.actors.conversions import TEXT_FORMATS
from crdtmesh.sdk.actors.mismatch import Check, Invalid, Mismatch, mismatch
from crdtmesh.sdk.actors.other_fields import try_check
from crdtmesh.sdk.actors.type_hints import field_types, is_typed_dict, known_keys
from crdtmesh.wire.model_notes import sent_fields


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


def union_check(members: Sequence[Member], annotation: Any, *, warns_of_twins: bool) -> Check:
    """Returns the check for a union. It takes the first member that fits, and prefers one that drops no field.

    Args:
        members: in the declared order.
        annotation: the union, for messages.
        warns_of_twins: a value that fits two classes with the same fields causes a warning.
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
                if warns_of_twins:
                    _warn_of_twins(member, members, value)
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
    unknown = len(value.keys() - known_keys(kind))
    return unknown, _is_class(kind) and len(value) - unknown < len(field_types(kind))


def _warn_of_twins(chosen: Member, members: Sequence[Member], value: Any) -> None:
    if not _is_class(chosen.kind):
        return
    for other in members:
        if other is chosen or not _is_class(other.kind) or field_types(other.kind) != field_types(chosen.kind):
            continue
        try:
            other.exact(value)
        except Mismatch:
            continue
        warn_once(
            f"a value fits both {chosen.kind.__name__} and {other.kind.__name__}, and is read as the first; "
            "give them a Literal field that tells them apart"
        )
