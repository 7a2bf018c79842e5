"""Turns a `SelectRequest` into the shape of an index and SQL. No name or value of the caller is part of the SQL."""

import functools
import json
from collections.abc import Mapping
from typing import Any, Final

from crdtmesh.common.state_formats import DECIMAL, FORMAT_BYTES_MAX, TIME, StateFormat
from crdtmesh.common.tagged_json import untagged
from crdtmesh.crdts.maps.row_fields import ANY_KEY, STEP
from crdtmesh.edge.grpc_api.calls.failures import Failed
from crdtmesh.engine.row_indexes.cells import DURATION, Cell, Column, cell_of
from crdtmesh.engine.row_indexes.index import QueryShape
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import state_pb2

TERMS_MAX: Final = 32
CHOICES_MAX: Final = 1_000
# A stored index keeps these names, so they are limited like a declaration.
_NAME_CHARS_MAX: Final = FORMAT_BYTES_MAX

_EQUALITIES: Final = frozendict({"=": "IS", "!=": "IS NOT"})
_RANGES: Final = frozendict({"<": "<", "<=": "<=", ">": ">", ">=": ">="})


def fields_of(request: state_pb2.SelectRequest) -> list[str]:
    """Returns the fields of a request's index: those of equalities, then of the order, then the others.

    Raises:
        Failed: the request has too many terms.
    """
    if (count := len(request.conditions) + len(request.order)) > TERMS_MAX:
        raise invalid(f"a query takes at most {TERMS_MAX} conditions and orders, got {count}")
    equal, chosen = (sorted(each.field for each in request.conditions if each.operator == by) for by in ("=", "in"))
    others = sorted(each.field for each in request.conditions)
    fields = list(dict.fromkeys([*equal, *chosen, *(each.field for each in request.order), *others]))
    if "" in fields:
        raise invalid("the name of a field in a condition or an order is empty")
    return fields


class RowQuery:
    """The query of one request. `stored` has the declared schema of each of `fields_of`, as JSON.

    Attributes:
        where: SQL for the conditions, which takes the `parameters` and then the key after which a page begins.
        order: SQL for the order.
        compared: for each range and order, its column and its operand. An order has None.

    Raises:
        Failed: the request is invalid.
    """

    def __init__(self, system: str, request: state_pb2.SelectRequest, stored: Mapping[str, str]) -> None:
        known = frozenset(name for name in request.known if STEP not in name)
        if sum(map(len, [*known, *stored, *request.formats.values()])) > _NAME_CHARS_MAX:
            raise invalid(f"the names and formats of a query's fields take at most {_NAME_CHARS_MAX} characters")
        columns = tuple(_column(field, request.formats.get(field, "{}"), text) for field, text in stored.items())
        self.shape = QueryShape(
            system, request.table, columns, known if columns and ANY_KEY not in known else frozenset()
        )
        self._positions = {field: at for at, field in enumerate(stored)}
        self._has_choices = False
        self.parameters: list[Cell] = []
        self.compared: list[tuple[int, Cell]] = [(self._positions[each.field], None) for each in request.order]
        self.where = " AND ".join([*map(self._term, request.conditions), "key > ?"])
        self.order = "".join(f"c{self._positions[by.field]}{' DESC' * by.descending}, " for by in request.order) + "key"

    def _term(self, condition: state_pb2.RowCondition) -> str:
        at, operator = self._positions[condition.field], condition.operator
        field, kind, _ = self.shape.columns[at]
        if operator == "in":
            return self._choices(at, condition)
        value = values.plain_from_data(condition.value)
        self.parameters.append(cell := cell_of(value, kind))
        if operator in _EQUALITIES:
            return f"c{at} {_EQUALITIES[operator]} ?"
        if operator not in _RANGES:
            raise invalid(f"{field:.64}: expected one of =, !=, <, <=, >, >= and in, got {operator!r:.16}")
        if kind == DURATION:
            raise invalid(f"{field:.64} has durations, which have only equality; store a number of seconds instead")
        if cell is None or isinstance(cell, bytes):
            raise invalid(f"{field:.64} {operator}: expected a {kind or 'number or text'}, got {value!r:.64}")
        self.compared.append((at, cell))
        return f"c{at} {_RANGES[operator]} ?"

    def _choices(self, at: int, condition: state_pb2.RowCondition) -> str:
        field, kind, _ = self.shape.columns[at]
        if not condition.value.HasField("list") or len(condition.value.list.items) > CHOICES_MAX:
            raise invalid(f"{field:.64} in: expected a list of at most {CHOICES_MAX:,} values")
        cells = [cell_of(values.plain_from_data(item), kind) for item in condition.value.list.items]
        self.parameters += cells
        # The plus keeps a further list from the index, in which SQLite would seek every combination of the lists.
        term = f"{'+' * self._has_choices}c{at} IN ({', '.join('?' * len(cells))})"
        self._has_choices = True
        return f"({term} OR c{at} IS NULL)" if None in cells else term


@functools.lru_cache(64)
def _column(field: str, own_text: str, stored_text: str) -> Column:
    """Returns a field's column. What the reader declares comes before what the writers have declared."""
    try:
        schemas: list[Any] = [json.loads(own_text), json.loads(stored_text)]
        kind = next(filter(None, map(_kind, schemas)), "").replace("text", "")
        default = next((untagged(each["default"]) for each in schemas if "default" in each), None)
    except AttributeError, LookupError, TypeError, ValueError, RecursionError:
        raise invalid(f"formats: expected a JSON Schema for {field!r:.64}") from None
    values.data_from_plain(default)  # refuses what no row can hold
    return Column(field, kind, cell_of(default, kind))


def _kind(schema: Any) -> str:
    formats = {each.get("format") for each in (schema, *schema.get("anyOf", ()))}
    kind = StateFormat("", schema).shape.kind
    return kind if kind in (DECIMAL, TIME) else min(formats & {DURATION, "text"}, default="")


def invalid(message: str) -> Failed:
    """Returns the failure of a malformed query."""
    return Failed(ErrorCode.INVALID_REQUEST, message)
