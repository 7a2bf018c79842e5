"""Generated queries on decimals, compared with the same data in plain numeric columns."""

import contextlib
import json
import sqlite3
from dataclasses import dataclass
from decimal import Decimal

from hypothesis import given
from hypothesis import strategies as st

from crdtmesh.common.entry_keys import entry_key
from crdtmesh.sdk.sql.declared_actors import DeclaredActor
from crdtmesh.sdk.sql.live_tables import EntryLocation, LiveTables
from crdtmesh.sdk.stored_states.state_reader import StateReader


@dataclass
class Line:
    price: Decimal


@dataclass
class Bill:
    total: Decimal
    discount: Decimal | None
    lines: list[Line]


DECLARED = {"bill": DeclaredActor(("bill",), StateReader(Bill, "Bill").format)}

AMOUNTS = st.sampled_from(["9.5", "9.50", "100", "1E+2", "100.00", "-5.25", "20.00", "0", "3.75"])
BILLS = st.lists(st.tuples(AMOUNTS, st.none() | AMOUNTS, AMOUNTS), min_size=2, max_size=6)
FORMS = st.sampled_from(
    [
        "{} + {}",
        "{} / {}",
        "min({}, {})",
        "coalesce({}, {})",
        "nullif({}, {})",
        "CASE WHEN {0} > 9 THEN {0} ELSE {1} END",
    ]
)
EXPRESSIONS = st.recursive(
    st.sampled_from(["a.total", "a.discount", "a.lines ->> '$[0].price'", "10.0", "(SELECT max(total) FROM bill)"]),
    lambda inner: st.builds(str.format, FORMS, inner, inner),
    max_leaves=3,
)
QUERIES = st.builds(
    str.format,
    st.sampled_from(
        [
            "SELECT {0} FROM bill a WHERE {1} {2} 9.5 ORDER BY name",
            "SELECT name FROM bill a WHERE {0} {2} {1} ORDER BY name",
            "SELECT name FROM bill a ORDER BY {0}, name",
            "SELECT max({0}) FROM bill a GROUP BY {1} HAVING sum({0}) {2} min({1}) ORDER BY 1",
            "SELECT a.name, b.name FROM bill a JOIN bill b ON b.total {2} {0} ORDER BY 1, 2",
        ]
    ),
    EXPRESSIONS,
    EXPRESSIONS,
    st.sampled_from(["<", "=", ">="]),
)


def expected_rows(bills, query):
    with contextlib.closing(sqlite3.connect(":memory:")) as plain:
        plain.execute("CREATE TABLE bill (name TEXT, total REAL, discount REAL, lines)")
        for name, (total, discount, price) in enumerate(bills):
            lines = json.dumps([{"price": float(price)}])
            plain.execute("INSERT INTO bill VALUES (?, ?, ?, ?)", (name, total, discount, lines))
        return plain.execute(query).fetchall()


def rows_and_warnings(bills, query, **options):
    states = {
        EntryLocation((entry_key(str(name), "bill"), "LWWRegister")): {
            "total": total,
            "discount": discount,
            "lines": [{"price": price}],
        }
        for name, (total, discount, price) in enumerate(bills)
    }
    warnings = []
    with contextlib.closing(LiveTables(**options)) as tables:
        tables.apply(states, DECLARED)
        return [tuple(row.values()) for row in tables.query(query, (), (), warnings)], warnings


def as_numbers(rows):
    return [[None if cell is None else float(cell) for cell in row] for row in rows]


@given(BILLS, QUERIES)
def test_numeric_decimals_give_the_results_of_numeric_columns(bills, query):
    rows, warnings = rows_and_warnings(bills, query, has_numeric_decimals=True)

    assert expected_rows(bills, query) == rows
    assert [] == warnings


@given(BILLS, QUERIES)
def test_decimals_give_those_results_by_default(bills, query):
    rows, warnings = rows_and_warnings(bills, query)

    assert as_numbers(expected_rows(bills, query)) == as_numbers(rows)
    assert [] == warnings
