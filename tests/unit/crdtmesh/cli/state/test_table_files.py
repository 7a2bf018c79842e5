"""The files of `crdtmesh table import`, as people save them."""

import json
import math
import random
from datetime import UTC, datetime

import pytest

from crdtmesh.cli.state.sql import csv_text
from crdtmesh.cli.state.table_files.cells import Column, typed_rows
from crdtmesh.cli.state.table_files.column_types import column_types
from crdtmesh.cli.state.table_files.json_lines import line_of, read_json
from crdtmesh.cli.state.table_files.rows import BadFile, insertions
from crdtmesh.cli.state.table_files.sheets import read_sheet
from crdtmesh.cli.state.table_files.stored_columns import StoredColumns
from crdtmesh.common.text_files import decode
from crdtmesh.crdts.reverting import is_same
from crdtmesh.sdk.handles.stream_json import record_from, record_json
from crdtmesh.sdk.handles.streams import Record

CLEAN = 'id,height,note\nt1,2,"a, ü"\nt2,,\n'


def checked(rows):
    rows = list(rows)
    list(insertions(rows, "trees", "id", "keep"))
    return [fields for _, fields in rows]


def from_csv(text, **given):
    sheet = read_sheet(decode(text if isinstance(text, bytes) else text.encode(), keeps_line_ends=True), "id")
    return checked(typed_rows(sheet, column_types(sheet, "id", given)))


@pytest.mark.parametrize(
    "saved",
    [
        CLEAN,
        "\ufeff" + CLEAN.replace("\n", "\r\n"),
        CLEAN.encode("utf-16"),
        "id;height;note\nt1;2;a, ü\nt2;;",
        CLEAN.replace("\n", "\r"),
        CLEAN.replace("id", "ID"),
        "Id\n" + CLEAN,
        "sep=;\r\nid;height;note\r\nt1;2;a, ü\r\nt2;;",
        "sep=;\nid;height;note\nt1;2;a, ü\nt2;;",
        "id\theight\tnote\nt1\t2\ta, ü\nt2\t\t\n",
        'Trees, spring 2030\n,,\n\nid,height,note,\nt1,2,"a, ü",\n,,,\nt2,,,\n\n',
        'id, height, note\nt1, 2, "a, ü"\nt2, , \n',
        'id,height,note\nt1 ,2,"a, ü"\n\ufeffid,height,note\nt2,,\n',
    ],
)
def test_csv_as_people_save_it_reads_as_the_clean_file(saved):
    assert [{"id": "t1", "height": 2, "note": "a, ü"}, {"id": "t2", "height": None, "note": ""}] == from_csv(saved)


@pytest.mark.parametrize(
    ("cells", "given", "expected"),
    [
        (["1", "-2.5"], {}, [1.0, -2.5]),
        (["007", "120"], {}, ["007", "120"]),
        (["9007199254740993", "1"], {}, [9007199254740993, 1]),
        (["9007199254740993", "1.5"], {}, ["9007199254740993", "1.5"]),
        (["12345678901234567890", "1"], {}, ["12345678901234567890", "1"]),
        (["2", "NA", "#N/A", "\\N"], {}, [2, None, None, None]),
        (["NA", "SE"], {}, ["NA", "SE"]),
        (["12E3", "4A0B"], {}, ["12E3", "4A0B"]),
        (["0.3333333333333333", "7e-05", ".8620071411132813"], {}, [1 / 3, 7e-05, 0.8620071411132813]),
        (["true", "FALSE"], {}, [True, False]),
        (["2", "16a", "10", "7", "3b"], {}, ["2", "16a", "10", "7", "3b"]),
        (["1,190.00", "2,500", "9.5"], {}, [1190.0, 2500.0, 9.5]),
        (["1.190,00", "2.500", "9,125"], {}, [1190.0, 2500.0, 9.125]),
        (["1,234,567", "116,432"], {}, [1234567, 116432]),
        (["192.168.100.200", "172.168.100.201"], {}, ["192.168.100.200", "172.168.100.201"]),
        (["1,2", "3,4"], {}, ["1,2", "3,4"]),
        (["1.190,50", "NA"], {"x": "decimal"}, ["1190.50", None]),
        (["2030-01-02 10:00", ""], {"x": "time"}, ["2030-01-02 10:00", None]),
        (["one\r\ntwo", "'+49", "'s"], {}, ["one\r\ntwo", "+49", "'s"]),
        (["01.02.2030", "10.0.0.1"], {}, ["01.02.2030", "10.0.0.1"]),
        (["a", "b", "12"], {}, ["a", "b", "12"]),
        (["1,5", "2e3"], {"x": "float"}, [1.5, 2000.0]),
        (["TRUE", "false", ""], {"x": "bool"}, [True, False, None]),
        (["[1]", "null"], {"x": "json"}, [[1], None]),
    ],
)
def test_column_gets_the_type_of_the_first_rule_that_applies(cells, given, expected):
    text = "id,x\n" + "".join(f'{number},"{cell}"\n' for number, cell in enumerate(cells))
    assert is_same(expected, [row["x"] for row in from_csv(text, **given)])


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "empty"),
        ("id,x\na,9.5\nb,120\nc,12.5O\nd,2\n", "line 4: the column 'x' has numbers, but '12.5O'"),
        ("id;x\na;9,5\nb;1,25\nc;2.5\nd;2\n", "line 4: the column 'x' has numbers, but '2.5'"),
        ('id,x\na,2\nb,"116,432"\n', "line 3: the comma in '116,432' may mark thousands"),
        ("id,x\na,1.1\nb,1.10\n", "line 3: '1.10' and '1.1' would be one number"),
        ("id;x\na;2\nb;1.500\n", "line 3: the point in '1.500' may mark thousands"),
        ('id,x\na,"two\nlines"\na,\n', "line 4: the key 'a' is also in line 2"),
        ("id,x\n,1\n", "line 2: the key 'id' is empty"),
        ("code,x\na,1\n", "line 1: no column 'id' among code, x"),
        ("ID,Id\na,1\n", "line 1: the column 'id' is there twice"),
        ("code,language\nid,Indonesian\nen,English\n", "line 1: it looks like a header"),
        ("id,x,x\na,1,2\n", "line 1: the column 'x' is there twice"),
        ("id,x\na,1,5\n", "line 2: the header has no name for cell 3"),
        ("id,x\na,1\nTotal,1\n", "line 3: 'Total' looks like a row of totals"),
        ("id,x\na,1\nb\n", "line 3: expected 2 cells"),
        ("id,x\na,1\nTotal,1\n,\nSource: the farm,\n", "line 3: 'Total' looks like a row of totals"),
        ("id,x,y\na,1,n\nb,2,m\nTotal,3,2 rows\n", "line 4: 'Total' looks like a row of totals"),
        ('id,x\na,"open\nb,1\n', "line 2: .* check the quotes"),
        pytest.param(f"id,x\n{'k' * 1_100},1\n", "line 2: expected a key of at most 1018 bytes", id="long key"),
        pytest.param(f"id,x,y\na,{'x' * 200_000},{'y' * 200_000}\n", "line 2: a row takes at most", id="large row"),
    ],
)
def test_bad_csv_is_refused_with_its_line_and_cause(text, message):
    with pytest.raises(BadFile, match=message):
        from_csv(text)


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ('[{"id": 2}]', "one JSON object on each line"),
        ('{"id": 2,', "one JSON object on each line"),
        ('{"id": "1"}', "also in line 1"),
        ('{"id": 2.5}', "text or an integer"),
        ('{"name": 2}', "--key"),
        ('{"id": 2, "x": 1, "x": 2}', "twice"),
        ('{"id": 2, "x": NaN}', "NaN"),
        ('{"id": 2, "x": 12e4567}', "too large"),
        ('{"id": 2, "x": 99999999999999999999}', "64 bits"),
    ],
)
def test_bad_json_line_is_refused_with_its_line_and_cause(line, message):
    with pytest.raises(BadFile, match=f"line 3: .*{message}"):
        checked(read_json(f'{{"id": 1}}\n\n{line}\n'))


def weights(delimiter, cells, given, stored):
    sheet = read_sheet(f"id{delimiter}x\n" + "".join(f'{n}{delimiter}"{c}"\n' for n, c in enumerate(cells)), "id")
    return [row.fields["x"] for row in typed_rows(sheet, column_types(sheet, "id", given, stored))]


@pytest.mark.parametrize(
    ("delimiter", "cells", "expected"),
    [(";", ["2,345", "7"], [2.345, 7]), (",", ["2,345", "1,5"], [2.345, 1.5]), (";", ["2.345", "7"], [2.345, 7])],
)
def test_declared_float_has_three_decimals_if_its_column_or_its_file_shows_the_mark(delimiter, cells, expected):
    assert expected == weights(delimiter, cells, {"x": "float"}, {})


@pytest.mark.parametrize(
    ("delimiter", "cells", "given", "stored"),
    [
        (";", ["7", "2,345", "1.234"], {"x": "float"}, {}),
        (";", ["950", "1.234"], {}, {"x": "float"}),
        (",", ["950", "1,234"], {"x": "float"}, {}),
    ],
)
def test_float_that_may_have_a_separator_of_thousands_is_refused(delimiter, cells, given, stored):
    with pytest.raises(BadFile, match=r"line 3: .* may mark thousands"):
        weights(delimiter, cells, given, stored)


def test_exported_line_imports_to_an_equal_row():
    row = {"id": 1, "a": (1.0, True, None, b"\xff", -math.inf), "b": {"$bytes": "text"}, "c": "\u2028\r\n\0"}
    assert is_same([row], checked(read_json(decode(line_of(row).encode()))))


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("id,x\n1,a\n10,b\n", [{"id": 1, "x": "a"}, {"id": 10, "x": "b"}]),
        ("id,x\n1,a\n01,b\n", [{"id": "1", "x": "a"}, {"id": "01", "x": "b"}]),
        (",id\n0,a\n", [{"column1": 0, "id": "a"}]),
        (",id\n,a\n", [{"id": "a"}]),
        ("id\napple\nid\nsum\n", [{"id": "apple"}, {"id": "id"}, {"id": "sum"}]),
        ("id,x\nmean,average\nsum,result\n", [{"id": "mean", "x": "average"}, {"id": "sum", "x": "result"}]),
        ('id,x\na,""\nb,\n', [{"id": "a", "x": ""}, {"id": "b", "x": None}]),
    ],
)
def test_keys_headers_and_last_rows_are_read_as_they_are_meant(text, expected):
    assert is_same(expected, from_csv(text))


@pytest.mark.parametrize(
    ("cells", "declared", "note"),
    [
        (["2", "16a", "10", "3b"], "decimal", "'16a' in line 3"),
        (["9%", "52%"], "decimal", "'9%' in line 2"),
        (["Topaz", "Gala", "7"], "", "'Topaz' in line 2"),
        (["007", "120"], "", ""),
        (["Topaz"], "", ""),
    ],
)
def test_mixed_column_is_named_and_declared_if_it_looks_like_numbers(cells, declared, note):
    sheet = read_sheet("id,x\n" + "".join(f"{n},{cell}\n" for n, cell in enumerate(cells)), "id")
    column = column_types(sheet, "id", {})["x"]
    assert ("text", declared) == (column.kind, column.format)
    assert note in column.note
    assert bool(note) == bool(column.note)
    assert Column("text") == column_types(sheet, "id", {"x": "text"})["x"]


@pytest.mark.parametrize(
    ("stored", "cells", "remedy"),
    [
        ("int", ["1", "01067"], "new table with --type x=text"),
        ("int", ["1", "+4930123"], "new table with --type x=text"),
        ("int", ["1", "tba"], "correct or empty it$"),
        ("int", ["1", "2.5"], "--type x=float"),
        ("int", ["9007199254740993", "2.5"], "correct or empty it$"),
        ("float", ["1", "9007199254740993"], "--type x=int"),
        ("float", ["1", "0.12345678901234567890123"], "new table with --type x=text"),
    ],
)
def test_later_cell_that_a_stored_type_would_change_is_refused_with_a_remedy_that_keeps_it(stored, cells, remedy):
    with pytest.raises(BadFile, match=f"line 3: .*{remedy}"):
        weights(",", cells, {}, {"x": stored})


def test_missing_values_bind_no_type_and_become_null_when_their_column_gets_one():
    stored = StoredColumns(["kg", "note"], {})
    stored.add("a", {"kg": "", "note": ""})
    stored.add("b", {"kg": "NA", "note": None})
    sheet = read_sheet("id,kg,note\nb,2,\nc,10,ripe\n", "id")
    columns = column_types(sheet, "id", {}, stored.types())
    assert {"a": ["kg"], "b": ["kg"]} == stored.cells_to_clear({name: columns[name] for name in ("kg", "note")})
    assert [None, "ripe"] == [row.fields["note"] for row in stored.keeping_nulls(typed_rows(sheet, columns), "id")]


@pytest.mark.parametrize(("old", "expected"), [("9.50", ["2", None]), ("16a", ["2", ""]), ("", ["2", ""])])
def test_declared_column_is_read_as_decimals_unless_it_has_other_text(old, expected):
    stored = StoredColumns(["x"], {"x": "decimal"})
    stored.add("a", {"x": "7"})
    assert not stored.has_all_types
    stored.add("b", {"x": old})
    assert expected == weights(",", ["2", ""], {}, stored.types())


@pytest.mark.parametrize("indent", [None, 2])
def test_json_array_reads_as_its_lines(indent):
    rows = [{"id": 1, "a": {"$bytes": "AA=="}}, {"id": 2}]
    assert [{"id": 1, "a": b"\0"}, {"id": 2}] == checked(read_json(json.dumps(rows, indent=indent)))
    assert [] == checked(read_json(" [ ] "))


@pytest.mark.parametrize(
    ("rest", "message"),
    [
        (', {"id": 1}]', "also in line 1"),
        (", 7]", "expected an array of objects"),
        ('{"id": 2}]', "invalid JSON"),
        (",]", "invalid JSON"),
        ("", "invalid JSON"),
        ("] []", "Extra data"),
    ],
)
def test_bad_json_array_is_refused_with_its_line_and_cause(rest, message):
    with pytest.raises(BadFile, match=f"line 2: .*{message}"):
        checked(read_json('[{"id": 1}\n' + rest))


def test_csv_of_a_query_imports_to_equal_rows():
    draw = random.Random(1)
    pieces = [*"'\"=+-@;,a\t\r\n ", " " * 63, "NA"]
    texts = [None, "", *("".join(draw.choices(pieces, k=draw.randint(1, 6))) for _ in range(1_000))]
    rows = [{"id": n, "x": text, "f": (-math.inf, 1e-7, None)[n % 3], "b": b"\xff"} for n, text in enumerate(texts)]
    sheet = read_sheet(csv_text([*rows[0]], [[*row.values()] for row in rows], is_terminal=False), "id")
    stored = StoredColumns(sheet.columns, {})
    stored.add("2", rows[3])
    assert rows == checked(typed_rows(sheet, column_types(sheet, "id", {}, stored.types())))


def test_printed_record_of_a_stream_appends_as_an_equal_one():
    record = Record({"a": [b"\0", math.inf, "00", {"$bytes": "text"}]}, "north", datetime(2030, 1, 1, tzinfo=UTC))
    assert record == record_from(json.loads(json.dumps(record_json(record), allow_nan=False)))
