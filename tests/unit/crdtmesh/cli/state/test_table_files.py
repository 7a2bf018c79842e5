"""The files of `crdtmesh table import`, as people save them."""

import math

import pytest

from crdtmesh.cli.state.table_files.column_types import column_types, typed_rows
from crdtmesh.cli.state.table_files.json_lines import line_of, read_json_lines
from crdtmesh.cli.state.table_files.rows import BadFile, insertions
from crdtmesh.cli.state.table_files.sheets import read_sheet
from crdtmesh.common.text_files import decode
from crdtmesh.crdts.reverting import is_same

CLEAN = 'id,height,note\nt1,2,"a, ü"\nt2,,\n'


def checked(rows):
    rows = list(rows)
    list(insertions(rows, "trees", "id", "keep"))
    return [fields for _, fields in rows]


def from_csv(text, **given):
    sheet = read_sheet(decode(text if isinstance(text, bytes) else text.encode()), "id")
    return checked(typed_rows(sheet, column_types(sheet, "id", given)))


@pytest.mark.parametrize(
    "saved",
    [
        CLEAN,
        "\ufeff" + CLEAN.replace("\n", "\r\n"),
        CLEAN.encode("utf-16"),
        "id;height;note\nt1;2;a, ü\nt2;;",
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
        (["1234567890123456", "1"], {}, ["1234567890123456", "1"]),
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
        ("id,x\na,2\nb,n/a\n", "line 3: the column 'x' has numbers, but 'n/a'"),
        ("id;x\na;2\nb;1,5\n", "line 3: the column 'x' has numbers, but '1,5'"),
        ("id;x\na;2\nb;1.500\n", "line 3: the point in '1.500' may mark thousands"),
        ('id,x\na,"two\nlines"\na,\n', "line 4: the key 'a' is also in line 2"),
        ("id,x\n,1\n", "line 2: the key 'id' is empty"),
        ("ID,x\na,1\n", "line 1: no column 'id' among ID, x"),
        ("code,language\nid,Indonesian\nen,English\n", "line 1: it looks like a header"),
        ("id,x,x\na,1,2\n", "line 1: the column 'x' is there twice"),
        ("id,x\na,1,5\n", "line 2: the header has no name for cell 3"),
        ("id,x\na,1\nTotal,1\n", "line 3: 'Total' looks like a row of totals"),
        ("id,x\na,1\nTotal\n", "line 3: expected 2 cells"),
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
        checked(read_json_lines(f'{{"id": 1}}\n\n{line}\n'))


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
        (";", ["1,5", "1.234"], {"x": "float"}, {}),
        (";", ["2,345", "1.234"], {"x": "float"}, {}),
        (";", ["950", "1.234"], {}, {"x": "float"}),
        (";", ["1.5", "1,234"], {"x": "float"}, {}),
        (",", ["950", "1,234"], {"x": "float"}, {}),
    ],
)
def test_float_that_may_have_a_separator_of_thousands_is_refused(delimiter, cells, given, stored):
    with pytest.raises(BadFile, match=r"line 3: .* may mark thousands"):
        weights(delimiter, cells, given, stored)


def test_exported_line_imports_to_an_equal_row():
    row = {"id": 1, "a": (1.0, True, None, b"\xff", -math.inf), "b": {"$bytes": "text"}, "c": "\u2028\r\n\0"}
    assert is_same([row], checked(read_json_lines(decode(line_of(row).encode()))))
