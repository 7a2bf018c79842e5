"""What a table's handle declares about its fields, as a writer and as a reader."""

import datetime as dt
import functools
import json
from collections.abc import Callable, Iterable, Mapping
from decimal import Decimal
from typing import Any, Final, NamedTuple

from crdtmesh.common.row_schemas import Schema, merged, named_schemas
from crdtmesh.common.state_formats import StateFormat
from crdtmesh.sdk.errors import DefinitionError
from crdtmesh.sdk.handles.row_format import RowFormat
from crdtmesh.sdk.handles.row_operands import class_schema
from crdtmesh.sdk.stored_states.state_schema import state_schema
from crdtmesh.sdk.values.conversions import TEXT_FORMATS
from crdtmesh.wire.model_notes import is_model

_SCALARS: Final = frozenset({str, int, float, bool, bytes, type(None)})


class RowReader(NamedTuple):
    """How a table's handle reads its rows, for a live copy. `format` has their stored names."""

    read: Callable[[Mapping[str, Any]], Any]
    format: StateFormat
    has_class: bool


class RowDeclarations:
    """The schemas of a table's fields, by their stored names. They come from `formats`, the class and the values.

    Raises:
        DefinitionError: `formats` names an unknown format, or a field that the class lacks.
    """

    def __init__(self, rows: RowFormat, formats: Mapping[str, str]) -> None:
        self._rows = rows
        try:
            named = named_schemas(formats, rows.attributes)
            self._named = dict(zip(rows.stored_names(named), named.values(), strict=True))
        except (TypeError, ValueError) as error:
            raise DefinitionError(f"formats: {error}") from None

    @functools.cached_property
    def schemas(self) -> dict[str, Schema]:
        """What is known without a value. A class has a schema for each of its fields, which may be empty."""
        found = self._of_class
        return found | {name: merged(found.get(name, {}), schema) for name, schema in self._named.items()}

    @property
    def _of_class(self) -> dict[str, Schema]:
        return _class_schemas(self._rows.of, tuple(self._rows.renamed.items())) if self._rows.renamed else {}

    @functools.cached_property
    def _texts(self) -> dict[str, str]:
        return {name: json.dumps(schema) for name, schema in self.schemas.items()}

    def add_values(self, found: dict[str, Schema], row: Any) -> None:
        """Adds to `found` where a row has decimals and times in fields without a type."""
        for name, value in _members(row).items():
            if type(value) in _SCALARS or (stored := self._rows.stored_name(name)) in self._typed:
                continue
            if (schema := _schema_of(value)) and schema != found.get(stored):
                schema = merged(found.get(stored) or self.schemas.get(stored, {}), schema)
                found[stored] = merged(schema, self._named[stored]) if stored in self._named else schema

    def texts(self, of_values: Mapping[str, Schema]) -> dict[str, str]:
        """Returns all schemas as JSON, with those that `add_values` has found."""
        return self._texts | {name: json.dumps(schema) for name, schema in of_values.items()}

    @functools.cached_property
    def format(self) -> StateFormat:
        """The `schemas` as the format of whole rows."""
        return StateFormat("", {"properties": self.schemas})

    @functools.cached_property
    def _typed(self) -> frozenset[str]:
        """The fields whose values can add nothing to their schemas, unlike those of the type `Any` or `dict`."""
        with_formats = {name for name, each in self._named.items() if "format" in each}
        typed = {name for name, each in self._of_class.items() if each.keys() & {"format", "type", "properties"}}
        return frozenset(with_formats | typed)

    def reading_schema(self, attribute: str, operands: Iterable[Any]) -> str:
        """Returns a field's schema for one query, as JSON. If the handle names no format, an operand's type does."""
        schema = class_schema(self._rows, attribute)
        declared = self.schemas.get(self._rows.stored_name(attribute), {})
        found = schema | {key: declared[key] for key in ("format", "anyOf") if key in declared}
        for operand in () if "format" in found else operands:
            if name := _schema_of(operand).get("format"):
                return json.dumps(merged(found, {"format": name}))
        return json.dumps(found)


@functools.lru_cache(256)  # handles are often made for one request
def _class_schemas(of: Any, renamed: tuple[tuple[str, str], ...]) -> dict[str, Schema]:
    schema = state_schema(of)
    fields = _inlined(schema, schema["$defs"], ()).get("properties", {})
    return {stored: merged({}, fields.get(name, {})) for name, stored in renamed}


def _members(value: Any) -> Mapping[Any, Any]:
    if hasattr(value, "__dataclass_fields__"):
        return {name: getattr(value, name, None) for name in value.__dataclass_fields__}
    if isinstance(value, Mapping):
        return value
    return dict(value) if is_model(type(value)) else {}


def _schema_of(value: Any) -> Schema:
    """Returns where a value has decimals and times."""
    if type(value) in _SCALARS:
        return {}
    for kind in (Decimal, dt.datetime, dt.time):
        if isinstance(value, kind):
            return {"format": TEXT_FORMATS[kind]}
    if isinstance(value, list | tuple | set | frozenset):
        items = functools.reduce(merged, filter(None, map(_schema_of, value)), Schema())
        return {"items": items} if items else {}
    members = {str(name): schema for name, each in _members(value).items() if (schema := _schema_of(each))}
    return {"properties": members} if members else {}


def _inlined(schema: Any, definitions: Mapping[str, Any], outer: tuple[str, ...]) -> Any:
    """Replaces each reference by its definition, so that a field's schema stands alone. A recursion ends with `{}`."""
    if isinstance(schema, list):
        return [_inlined(each, definitions, outer) for each in schema]
    if not isinstance(schema, dict):
        return schema
    parts = {key: _inlined(part, definitions, outer) for key, part in schema.items() if key not in ("$ref", "$defs")}
    if (name := str(schema.get("$ref", "")).rpartition("/")[2]) in definitions and name not in outer:
        return _inlined(definitions[name], definitions, (*outer, name)) | parts
    return parts
