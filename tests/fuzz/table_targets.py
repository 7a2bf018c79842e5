"""Fuzz targets for the files of `crdtmesh table import`."""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from crdtmesh.cli.state.table_files.column_types import column_types, typed_rows
from crdtmesh.cli.state.table_files.json_lines import line_of, read_json_lines
from crdtmesh.cli.state.table_files.rows import BadFile, insertions
from crdtmesh.cli.state.table_files.sheets import read_sheet
from crdtmesh.common.text_files import UnreadableText, decode
from crdtmesh.crdts.reverting import is_same
from tests.fuzz.engine import Target

_MODULES: Final = ("crdtmesh.cli.state.table_files.",)
_CSV: Final = [
    b'id,plot,height,note\nt1,007,2.5,"a,""b"""\nt2,120,,\n',
    b'\xef\xbb\xbfsep=;\r\nTrees;;\r\n;;\r\nid;i;f;b;j\r\n1;+2;1,5;TRUE;"[1,{}]"\r\n',
    b"id\tn\n1\t1 000\n2\t1.234\n",
]
_JSON_LINES: Final = [
    b'{"id": 1, "a": [1.5, null, {"b": "c"}]}\n\n{"id": "2"}\n',
    b'{"id": "x", "a": {"$bytes": "AA=="}, "b": {"$float": "Infinity"}, "c": {"$$bytes": 1}}',
]


def _csv(data: bytes) -> None:
    with suppress(BadFile, UnreadableText):
        sheet = read_sheet(decode(data), "id")
        types = column_types(sheet, "id", {"i": "int", "f": "float", "b": "bool", "j": "json"})
        list(insertions(typed_rows(sheet, types), "trees", "id", "keep"))


def _json_lines(data: bytes) -> None:
    try:
        rows = list(read_json_lines(decode(data)))
        list(insertions(rows, "trees", "id", "keep"))
    except BadFile, UnreadableText:
        return
    for _, fields in rows:
        (again,) = read_json_lines(decode(line_of(fields).encode()))
        assert is_same(fields, again.fields)


TARGETS: Final = (
    Target("table_csv", _MODULES, lambda: _CSV, _csv),
    Target("table_json_lines", _MODULES, lambda: _JSON_LINES, _json_lines),
)
