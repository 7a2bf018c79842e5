"""SQL compares decimals and times by value, in a live copy and in a mirror's file."""

import contextlib
import datetime as dt
import sqlite3
from dataclasses import dataclass
from decimal import Decimal

import pytest

from crdtmesh.common.entry_keys import entry_key
from crdtmesh.sdk.client.live_copy import _sql_parameter
from crdtmesh.sdk.sql.declared_actors import DeclaredActor
from crdtmesh.sdk.sql.live_tables import EntryLocation, LiveTables
from crdtmesh.sdk.sql.sql_tables import SqlTables
from crdtmesh.sdk.stored_states.state_reader import StateReader


@dataclass
class Line:
    price: Decimal


@dataclass
class Bill:
    total: Decimal | None
    at: dt.datetime
    line: Line
    cents: int


FORMAT = StateReader(Bill, "Bill").format

# In the order of both their totals and their times, which is the reverse of the order of the texts.
BILLS = {
    "a": {"total": "9.50", "at": "2026-03-01T12:00:00+09:00", "line": {"price": "9.50"}, "cents": 10},
    "b": {"total": "25.00", "at": "2026-03-01T06:00:00+00:00", "line": {"price": "25.00"}, "cents": 10},
    "c": {"total": "120.00", "at": "2026-03-01T02:00:00-08:00", "line": {"price": "120.00"}, "cents": 10},
}

ON_COLUMNS = [
    ("SELECT name FROM bill WHERE total > 100", "c"),
    ("SELECT name FROM bill WHERE total = '9.50' OR total = 25", "ab"),
    ("SELECT name FROM bill WHERE total BETWEEN 9.5 AND 30", "ab"),
    ("SELECT name FROM bill WHERE total IN (9.5, '120.00')", "ac"),
    ("SELECT name FROM bill b WHERE b.total > b.cents", "bc"),
    ("SELECT name FROM bill ORDER BY total DESC", "cba"),
    ("SELECT name FROM basket ORDER BY at DESC", "cba"),
    ("SELECT name FROM bill WHERE total = (SELECT max(total) FROM bill)", "c"),
    ("SELECT name FROM bill WHERE at = (SELECT min(at) FROM bill)", "a"),
    ("SELECT name FROM bill GROUP BY name HAVING max(total) > 100", "c"),
    ("SELECT name FROM bill WHERE coalesce(total, 0) < 10", "a"),
    ("SELECT name FROM bill WHERE at < '2026-03-01T07:00Z'", "ab"),
    ("SELECT name FROM bill WHERE line ->> '$.price' > 20", "bc"),
    ("SELECT name FROM bill ORDER BY json_extract(line, '$.price') DESC", "cba"),
    ("SELECT name FROM bill WHERE coalesce(total, 0) > cents * 2", "bc"),
    ("SELECT name FROM bill WHERE at = (SELECT max(CASE WHEN cents THEN at END) FROM bill)", "c"),
]


def rows():
    return {EntryLocation((entry_key(name, "bill"), "LWWRegister")): value for name, value in BILLS.items()}


@pytest.fixture
def ask():
    with contextlib.closing(LiveTables()) as tables:
        tables.apply(rows())  # the format may arrive after the rows
        tables.apply(rows(), {"bill": DeclaredActor(("bill", "basket"), FORMAT)})
        yield lambda query, *parameters: tables.query(query, parameters, list(map(_sql_parameter, parameters)))


@pytest.mark.parametrize(
    ("query", "names", "parameters"),
    [
        *((query, names, ()) for query, names in ON_COLUMNS),
        ("SELECT name FROM bill WHERE total > ?", "c", [Decimal(100)]),
        ("SELECT name FROM bill WHERE total < ?", "a", [Decimal("9.50000000000000000001")]),
        ("SELECT name FROM bill GROUP BY name HAVING name > ? AND sum(total) > ?", "c", ["a", Decimal(100)]),
        ("SELECT name FROM bill WHERE at > ?", "c", [dt.datetime.fromisoformat("2026-03-01T09:00:00+02:00")]),
        ("SELECT name FROM bill WHERE datetime(at) > datetime('2026-03-01 05:00')", "bc", ()),
    ],
)
def test_query_in_memory_compares_by_value(ask, query, names, parameters):
    assert names == "".join(row["name"] for row in ask(query, *parameters))


def test_results_in_memory_keep_their_text_and_their_column_names(ask):
    expected = {"max(total)": "120.00", "min(at)": BILLS["a"]["at"], "sum(total) > 1": 1}
    assert [expected] == ask("SELECT max(total), min(at), sum(total) > 1 FROM bill")


def write_mirror(path, declared, values):
    """Runs a mirror once. A reader then adds an index, so that the next run keeps the table."""
    with contextlib.closing(sqlite3.connect(path, isolation_level=None)) as database:
        tables = SqlTables(database)
        tables.declare("bill", (), declared, ["basket"])
        for row, value in values.items():
            tables.put(row.entry, value)
        database.execute("CREATE INDEX IF NOT EXISTS own ON bill (cents)")
        assert "own" in str(database.execute("PRAGMA index_list(bill)").fetchall())
        tables.commit()


@pytest.fixture(scope="module")
def file(tmp_path_factory):
    """A mirror that has learned the types in its second run."""
    path = tmp_path_factory.mktemp("mirror") / "shop.sqlite"
    for declared in (None, FORMAT, FORMAT):
        write_mirror(path, declared, rows())
    with contextlib.closing(sqlite3.connect(path)) as reader:
        yield reader


@pytest.mark.parametrize(("query", "names"), ON_COLUMNS)
def test_other_program_compares_a_mirror_by_value(file, query, names):
    assert names == "".join(name for (name,) in file.execute(query))


def test_mirror_keeps_the_text_of_a_decimal_that_loses_digits_in_a_twin_column(tmp_path):
    long, path = "12345678901234567.80", tmp_path / "shop.sqlite"
    first, second, _ = rows()
    bill = BILLS["a"] | {"total": long, "at": "2027-01-01T00:30:00.123456789+02:00", "line": {"price": long}}
    query = "SELECT total, total_text, line_text ->> '$.price', at FROM bill ORDER BY name"
    for _ in range(2):
        write_mirror(path, FORMAT, {first: bill, second: BILLS["b"]})
        with contextlib.closing(sqlite3.connect(path)) as reader:
            assert [
                (float(long), long, long, "2026-12-31T22:30:00.123456789+00:00"),
                (25, None, None, BILLS["b"]["at"]),
            ] == reader.execute(query).fetchall()


def test_twin_column_is_emptied_when_its_decimal_becomes_short(tmp_path):
    with contextlib.closing(sqlite3.connect(tmp_path / "shop.sqlite", isolation_level=None)) as database:
        tables = SqlTables(database)
        tables.declare("bill", (), FORMAT, [])
        for total in ("1.00", "12345678901234567.80", "2.00"):
            tables.put((entry_key("a", "bill"), "LWWRegister"), BILLS["a"] | {"total": total})
        assert [(2, None)] == database.execute("SELECT total, total_text FROM bill").fetchall()
