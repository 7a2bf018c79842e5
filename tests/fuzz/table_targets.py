"""Fuzz targets for the files of `crdtmesh table import`, and for declared formats."""

from __future__ import annotations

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
from crdtmesh.crdts.reverting import is_same
from tests.fuzz.engine import Target

_MODULES: Final = ("crdtmesh.cli.state.table_files.",)
_CSV: Final = [
    b'id,plot,height,note\nt1,007,2.5,"a,""b"""\nt2,120,,\n',
    b'\xef\xbb\xbfsep=;\r\nTrees;;\r\n;;\r\nid;i;f;b;j\r\n1;+2;1,5;TRUE;"[1,{}]"\r\n',
    b"id\tn\n1\t1 000\n2\t1.234\n",
    b',ID,p,d,t\n0,a,"1.190,00",9.50,10:00\n1,b,\'-2,NA,""\n,Total,3,,\n',
]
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


TARGETS: Final = (
    Target("table_formats", ("crdtmesh.common.row_schemas",), lambda: _SCHEMAS, _declaration),
    Target("table_csv", _MODULES, lambda: _CSV, _csv),
    Target("table_json_lines", _MODULES, lambda: _JSON_LINES, _json_lines),
)
