"""Converts the operands and defaults of a query to the form in which the table's class stores them."""

import dataclasses
import datetime as dt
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


def stored_operand(rows: RowFormat, attribute: str, value: Any) -> Any:
    """Returns a value as the field would store it. A Pydantic model has its own forms, as for bytes and durations.

    Raises:
        PayloadError: the value has no JSON form, or is a set, whose items are stored in any order.
    """
    kind = class_of(rows.of)
    if type(value) in _SCALARS or not is_model(kind) or (isinstance(value, set | frozenset) and len(value) > 1):
        return json_value(value)
    # A model with only this field. Even `model_construct` would run the other fields' factories and `model_post_init`.
    model = kind.__new__(kind)
    model.__setstate__({"__dict__": {attribute: value}, "__pydantic_fields_set__": {attribute}})
    try:
        (stored,) = model.model_dump(mode="json", include={attribute}, round_trip=True, warnings="error").values()
    except Exception:
        return json_value(value)
    # A serializer that keeps the format may round, which would move the bound of a range.
    return json_value(value if _keeps_format(value, stored) else stored)


def class_schema(rows: RowFormat, attribute: str) -> Schema:
    """Returns what a reader adds to a field's declaration: the default as its class reads it, and a duration's format.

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
    return schema


def _keeps_format(value: Any, stored: Any) -> bool:
    if isinstance(value, Decimal):
        return isinstance(stored, str) and is_decimal(stored)
    return isinstance(value, dt.date | dt.time) and isinstance(stored, str) and is_time(stored)
