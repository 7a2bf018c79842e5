"""Converts the operands and defaults of a query to the form in which the table's class stores them."""

import dataclasses
import datetime as dt
import math
from contextlib import suppress
from decimal import Decimal
from typing import Any, Final

from crdtmesh.common.formatted_text import is_decimal, is_time
from crdtmesh.common.row_schemas import Schema
from crdtmesh.common.tagged_json import tagged
from crdtmesh.sdk.handles.row_format import RowFormat
from crdtmesh.sdk.stored_states.state_schema import declared_default
from crdtmesh.sdk.values.conversions import json_value
from crdtmesh.sdk.values.type_hints import class_of, field_types, members_of
from crdtmesh.wire import payloads
from crdtmesh.wire.model_notes import is_model

_SCALARS: Final = frozenset({str, int, float, bool, type(None)})
_ROUNDINGS: Final = range(17)  # the decimal places that a float can have


def stored_operand(rows: RowFormat, attribute: str, value: Any) -> Any:
    """Returns a value as the field would store it. A Pydantic model has its own forms, as for bytes and durations.

    Raises:
        PayloadError: the value has no JSON form, or is a set, whose items are stored in any order. Or the model's
            serializer fails for it, so that its stored form is unknown.
    """
    kind = class_of(rows.of)
    if not is_model(kind) or (isinstance(value, set | frozenset) and len(value) > 1):
        return json_value(value)
    is_scalar = type(value) in _SCALARS
    if is_scalar and not _takes(kind, attribute, type(value)):  # it is the stored form already
        return json_value(value)
    try:
        stored = _serialized(kind, attribute, value)
    except ValueError as error:
        if is_scalar:  # the remedy below
            return json_value(value)
        raise payloads.PayloadError(
            f"{attribute}: {kind.__name__} can't serialize {value!r:.64} without a whole row ({error!s:.200}); "
            "pass the text or number that is stored"
        ) from None
    # A serializer that keeps the format may round, which would move the bound of a range.
    return json_value(value if _keeps_format(value, stored) else stored)


def _takes(kind: Any, attribute: str, scalar: type) -> bool:
    members = members_of([field_types(kind).get(attribute)])
    return scalar in members or (scalar is int and float in members)


def _serialized(kind: Any, attribute: str, value: Any) -> Any:
    """Returns a value as a model dumps it in one field. Pydantic turns a serializer's error into a `ValueError`."""
    # A model with only this field. Even `model_construct` would run the other fields' factories and `model_post_init`.
    model = kind.__new__(kind)
    model.__setstate__({"__dict__": {attribute: value}, "__pydantic_fields_set__": {attribute}})
    # A value of another type than the field's, such as a date among times, gets its own JSON form.
    fields = model.model_dump(mode="json", include={attribute}, round_trip=True, warnings=False, by_alias=False)
    return fields.get(attribute, value)


def class_schema(rows: RowFormat, attribute: str) -> Schema:
    """Returns what a reader adds to a field's declaration: the default as its class reads it, and the text's format.

    A declaration is stored for all readers, so it omits a default that needs the class's code. A query must not.
    """
    kind = class_of(rows.of)
    if not rows.renamed or attribute not in field_types(kind):
        return {}
    schema: Schema = {}
    if (default := declared_default(rows.of, attribute)) is not dataclasses.MISSING:
        with suppress(payloads.PayloadError):
            schema["default"] = tagged(stored_operand(rows, attribute, default))
    if dt.timedelta in members_of([field_types(kind)[attribute]]):
        with suppress(payloads.PayloadError):
            if isinstance(stored_operand(rows, attribute, dt.timedelta()), str):  # or else it is a number of seconds
                schema["format"] = "duration"
    elif is_model(kind) and _takes(kind, attribute, int) and not _takes(kind, attribute, str):
        with suppress(ValueError):
            if isinstance(_serialized(kind, attribute, 1), str):  # as for JavaScript, which rounds large integers
                schema["format"] = "decimal"
    return schema


def _keeps_format(value: Any, stored: Any) -> bool:
    if type(value) is float and not isinstance(stored, str):  # an infinity may be dumped as null
        return not math.isfinite(value) or any(stored == round(value, digits) for digits in _ROUNDINGS)
    if isinstance(value, Decimal) or type(value) in (int, float):
        return isinstance(stored, str) and is_decimal(stored)
    return isinstance(value, dt.date | dt.time) and isinstance(stored, str) and is_time(stored)
