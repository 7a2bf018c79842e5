"""Converts the arguments of a table's queries, which have the names and types of its class, to requests."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Literal, TypeAlias

from crdtmesh.sdk.entries.selections import select_request
from crdtmesh.sdk.handles.row_declarations import RowDeclarations
from crdtmesh.sdk.handles.row_format import RowFormat
from crdtmesh.sdk.handles.row_operands import stored_operand
from crdtmesh.wire import payloads
from crdtmesh.wire.gen.crdtmesh.v1.state_pb2 import SelectRequest

Condition: TypeAlias = tuple[str, Literal["=", "!=", "<", "<=", ">", ">=", "in"], Any]
Order: TypeAlias = str | Sequence[str]


class RowQueries:
    """Makes the requests of one table. `names` are its system and its name."""

    def __init__(self, names: tuple[str, str], rows: RowFormat, declarations: RowDeclarations) -> None:
        self._names, self._rows, self._declarations = names, rows, declarations

    @payloads.carrying_bytes()
    def request(self, conditions: Iterable[Condition], order: Order = (), limit: int | None = None) -> SelectRequest:
        """Returns the request of a query.

        Raises:
            TypeError: a condition is malformed, or the class has no such field.
        """
        operands: dict[str, list[Any]] = {}
        plain = []
        for name, operator, value in map(_checked, conditions):
            (field,) = self._rows.stored_names([name])
            values = value if operator == "in" else [value]
            operands.setdefault(name, []).extend(values)
            stored = [stored_operand(self._rows, name, each) for each in values]
            plain.append((field, operator, stored if operator == "in" else stored[0]))
        request = select_request(self._names, plain, limit=limit)
        for name in [order] if isinstance(order, str) else order:
            (field,) = self._rows.stored_names([name.removeprefix("-")])
            request.order.add(field=field, descending=name.startswith("-"))
            operands.setdefault(name.removeprefix("-"), [])
        for name, values in operands.items():
            request.formats[self._rows.stored_name(name)] = self._declarations.reading_schema(name, values)
        request.known.extend(self._rows.known or () if operands else ())
        return request


def _checked(condition: Any) -> tuple[str, str, Any]:
    match condition:
        case (str(name), "in", choices):
            if isinstance(choices, str | bytes | Mapping) or not isinstance(choices, Iterable):
                raise TypeError(f"{name:.64} in: expected a list of values, got {choices!r:.64}")
            return name, "in", list(choices)
        case (str(name), str(operator), value):
            return name, operator, value
    raise TypeError(f'expected a condition such as ("price", ">", 10), got {condition!r:.64}')
