"""Fuzz targets for the files of `crdtmesh table import`, and for declared formats."""

from __future__ import annotations

import itertools
import json
from contextlib import suppress
from typing import Final

from crdtmesh.cli.state.table_files.cells import typed_rows
from crdtmesh.cli.state.table_files.column_types import column_types
from crdtmesh.cli.state.table_files.json_lines import line_of, read_json
from crdtmesh.cli.state.table_files.rows import BadFile, insertions
from crdtmesh.cli.state.table_files.sheets import read_sheet
from crdtmesh.common.row_schemas import keywords, merged
from crdtmesh.common.state_formats import parse_format
from crdtmesh.common.text_files import UnreadableText, decode
from crdtmesh.crdts.errors import InvalidValue
from crdtmesh.crdts.reverting import is_same
from crdtmesh.edge.grpc_api.calls.failures import Failed
from crdtmesh.edge.grpc_api.state.row_query import RowQuery, fields_of
from crdtmesh.sdk.entries.selections import select_request
from crdtmesh.ui.tables import conditions_in
from tests.fuzz.engine import Target

_MODULES: Final = ("crdtmesh.cli.state.table_files.",)
_CSV: Final = [
    b'id,plot,height,note\nt1,007,2.5,"a,""b"""\nt2,120,,\n',
    b'\xef\xbb\xbfsep=;\r\nTrees;;\r\n;;\r\nid;i;f;b;j\r\n1;+2;1,5;TRUE;"[1,{}]"\r\n',
    b"id\tn\n1\t1 000\n2\t1.234\n",
    b',ID,p,d,t\n0,a,"1.190,00",9.50,10:00\n1,b,\'-2,NA,""\n,Total,3,,\n',
]
_QUERY_MODULES: Final = (
    "crdtmesh.ui.tables",
    "crdtmesh.edge.grpc_api.state.row_query",
    "crdtmesh.engine.row_indexes.cells",
)
_CONDITIONS: Final = [b'[["a", ">", "-1.50e3"], ["b", "in", ["10:00", null, {"$bytes": "AA=="}]], ["c", "!=", [1.0]]]']
_FIELD_SCHEMAS: Final = ('{"format": "decimal"}', '{"format": "date-time"}', "{}")
_SCHEMAS: Final = [
    b'{"format": "decimal", "default": "0"}',
    b'{"properties": {"a": {"items": {"format": "text"}}, "b": {"anyOf": [{"type": "number"}, {}]}}}',
]
_JSON_LINES: Final = [
    b'{"id": 1, "a": [1.5, null, {"b": "c"}]}\n\n{"id": "2"}\n',
    b'[{"id": 1},\n {"id": 2, "a": []}]',
    b'{"id": "x", "a": {"$bytes": "AA=="}, "b": {"$float": "Infinity"}, "c": {"$$bytes": 1}}',
]


def _csv(data: bytes) -> None:
    with suppress(BadFile, UnreadableText):
        sheet = read_sheet(decode(data, keeps_line_ends=True), "id")
        given = {"i": "int", "f": "float", "b": "bool", "j": "json", "d": "decimal", "t": "time"}
        types = column_types(sheet, "id", given, {"n": "float"})
        list(insertions(typed_rows(sheet, types), "trees", "id", "keep"))


def _json_lines(data: bytes) -> None:
    try:
        rows = list(read_json(decode(data)))
        list(insertions(rows, "trees", "id", "keep"))
    except BadFile, UnreadableText:
        return
    for _, fields in rows:
        (again,) = read_json(decode(line_of(fields).encode()))
        assert is_same(fields, again.fields)


def _declaration(data: bytes) -> None:
    """A node refuses these errors. Any other schema must be stored whole, and mean the same when it is sent again."""
    try:
        schema = merged({}, json.loads(data))
    except AttributeError, TypeError, ValueError, RecursionError:
        return
    assert repr(keywords(schema)) == repr(keywords(merged(schema, schema)))
    parse_format(json.dumps({"url": "", "schema": schema}))


def _conditions(data: bytes) -> None:
    with suppress(ValueError, InvalidValue, Failed):
        request = select_request(("inn", "lines"), conditions_in(data.decode()))
        RowQuery("inn", request, dict(zip(fields_of(request), itertools.cycle(_FIELD_SCHEMAS))))


TARGETS: Final = (
    Target("table_conditions", _QUERY_MODULES, lambda: _CONDITIONS, _conditions),
    Target("table_formats", ("crdtmesh.common.row_schemas",), lambda: _SCHEMAS, _declaration),
    Target("table_csv", _MODULES, lambda: _CSV, _csv),
    Target("table_json_lines", _MODULES, lambda: _JSON_LINES, _json_lines),
)
