"""Output and restrictions of `crdtmesh sql`."""

import asyncio
import contextlib
import csv
import io
import json
import sqlite3

import pytest

from crdtmesh.cli.state import sql
from crdtmesh.cli.support.padded_columns import table_lines
from crdtmesh.common.entry_keys import entry_key
from crdtmesh.sdk.sql.sql_tables import SqlTables


@pytest.fixture
def database():
    with contextlib.closing(sqlite3.connect(":memory:", isolation_level=None, check_same_thread=False)) as found:
        yield found


@pytest.fixture
def tables(database):
    found = SqlTables(database)
    found.put((entry_key("u1", "user"), "Opaque"), {"name": "Ann", "tags": ["a", "b"]})
    found.commit()
    return found


@pytest.mark.parametrize(
    "text", ["=1+1", "+1", "-1", "@SUM(A1)", " =1", "\t=1", "\r=1", "\uff1d1", "a;=1", "a\n=1", " " * 99 + "=1"]
)
def test_text_cannot_become_a_formula_whatever_the_delimiter(text):
    written = sql.csv_text([text], [[text]], is_terminal=False)
    for delimiter in ",;\t":
        cells = [cell for row in csv.reader(io.StringIO(written), delimiter=delimiter) for cell in row]
        assert [] == [cell for cell in cells if cell.lstrip().startswith(("=", "+", "-", "@", "\uff1d"))]


def test_csv_leaves_numbers_and_plain_text_alone():
    rows = [[-5, 1.5, None, 'a,"b"\n  c', b"\x00", "x - y"]]
    assert 'a,b,c,d,e,f\r\n-5,1.5,,"a,""b""\n  c",AA==,x - y\r\n' == sql.csv_text("abcdef", rows, is_terminal=False)


def test_control_characters_do_not_reach_a_terminal():
    assert "\x1b" not in sql.csv_text(["\x1b[2J"], [["\x1b[2J"]], is_terminal=True)
    assert ["\\x1b[2J\\n"] == table_lines(["\x1b[2J\n"], [])


def test_repeated_column_names_get_distinct_keys():
    assert ["name", "name:2", "name:1", "name:3"] == sql.distinct(["name", "name", "name:1", "name"])


@pytest.mark.parametrize(
    "statement",
    [
        "delete from user",
        "update user set tags = 1",
        "drop table user",
        "create table t (a)",
        "attach 'x' as x",
        "pragma writable_schema = on",
        "vacuum into 'x'",
        "update sqlite_master set sql = ''",
    ],
)
@pytest.mark.usefixtures("tables")
async def test_statement_that_writes_is_refused(database, statement, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(sqlite3.DatabaseError, match=r"authoriz|may not be modified"):
        await sql._run(database, statement)
    assert [] == list(tmp_path.iterdir())


@pytest.mark.usefixtures("tables")
async def test_table_valued_functions_are_allowed(database):
    head, batches = await sql._run(database, "select value from user, json_each(tags)")
    assert ["value"] == head
    assert [[("a",), ("b",)]] == [rows async for rows in batches]
    _, batches = await sql._run(database, "pragma table_info(user)")
    assert [3] == [len(rows) async for rows in batches]


COUNTING = "with recursive n(i) as (select 1 union all select i + 1 from n) select i from n"


async def test_first_rows_arrive_before_the_query_ends(database):
    _, batches = await sql._run(database, COUNTING)
    async with contextlib.aclosing(batches):
        assert (1,) == (await anext(batches))[0]


@pytest.mark.parametrize("count", [0, 3])
async def test_batches_are_printed_as_one_document(database, count, monkeypatch, capsys):
    monkeypatch.setattr(sql, "_BATCH_BYTES", 1)
    query, numbers = f"{COUNTING} limit {count}", range(1, count + 1)
    await sql._print_json(*await sql._run(database, query))
    assert {"rows": [{"i": each} for each in numbers]} == json.loads(capsys.readouterr().out)
    for print_rows in (sql._print_csv, sql._print_table):
        await print_rows(*await sql._run(database, query))
        assert ["i", *map(str, numbers)] == capsys.readouterr().out.splitlines()


async def test_endless_query_ends_when_the_command_is_interrupted(database):
    endless = "with recursive n(i) as (select 1 union all select i + 1 from n) select count(*) from n"
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(sql._run(database, endless), 0.05)


def test_query_that_names_a_renamed_field_gets_a_hint(tables):
    assert ["in the table user, the state's field name is the column name_"] == sql._hints(
        tables, "select 1 from user where name = 'Ann'"
    )
    assert [] == sql._hints(tables, "select name, name_ from user") == sql._hints(tables, "select 'name' from user")
