"""Generated queries on times of several zones, compared with plain SQLite on the same times in UTC."""

import contextlib
import datetime as dt
import json
import sqlite3
from dataclasses import dataclass

import pytest
from hypothesis import given
from hypothesis import strategies as st

from crdtmesh.common.entry_keys import entry_key
from crdtmesh.sdk.sql import queries
from crdtmesh.sdk.sql.comparisons import without_annotations
from crdtmesh.sdk.sql.sql_tables import SqlTables
from crdtmesh.sdk.stored_states.state_reader import StateReader


@dataclass
class Visit:
    left: dt.datetime


@dataclass
class Sale:
    size: int
    at: dt.datetime
    due: dt.datetime | None
    visit: Visit
    calls: list[dt.datetime]


def in_zone(hour):
    """Returns that hour of one day, in a zone in which a later time has an earlier text."""
    return dt.datetime(2030, 1, 2, hour, tzinfo=dt.UTC).astimezone(dt.timezone(dt.timedelta(hours=12 - 2 * hour)))


def sales(written):
    for size, (at, due, left, call) in enumerate([(3, 8, 1, 5), (9, None, 4, 2), (6, 2, 7, 10), (1, 6, 11, 9)]):
        nested = {"visit": {"left": written(left)}, "calls": [written(call), written(call - 2)]}
        yield {"size": size, "at": written(at), "due": due and written(due), **nested}


def in_utc(cell):
    return dt.datetime.fromisoformat(cell).astimezone(dt.UTC).isoformat() if str(cell).startswith("2030") else cell


@pytest.fixture(scope="module")
def tables():
    with contextlib.closing(sqlite3.connect(":memory:", isolation_level=None)) as database:
        tables = SqlTables(database)
        tables.declare("sale", (), StateReader(Sale, "Sale").format, [])
        for sale in sales(lambda hour: in_zone(hour).isoformat()):
            tables.put((entry_key(str(sale["size"]), "sale"), "LWWRegister"), sale)
        yield tables


@pytest.fixture(scope="module")
def plain():
    with contextlib.closing(sqlite3.connect(":memory:")) as database:
        database.execute("CREATE TABLE sale (size, at, due, visit, calls)")
        for sale in sales(lambda hour: in_utc(in_zone(hour).isoformat())):
            cells = [json.dumps(each) if isinstance(each, dict | list) else each for each in sale.values()]
            database.execute("INSERT INTO sale VALUES (?, ?, ?, ?, ?)", cells)
        yield database


TIMES = [
    *("at", "s.at", '"due"', "s.due", "visit ->> '$.left'", "json_extract(s.visit, '$.left')", "calls ->> '$[0]'"),
    *("(SELECT max(value) FROM json_each(calls))", "(SELECT o.at FROM sale o WHERE o.size = 2)"),
    *("calls ->> (size % 2)", "calls ->> min(size, 1)", "calls ->> ('$[' || (size % 2) || ']')"),
]
FORMS = [
    *("({0})", "(({0}))", "CAST({0} AS TEXT)", "min({0}, {1})", "max({0}, {1})", "coalesce(NULL, {0}, {1})"),
    *("ifnull({0}, {1})", "nullif({0}, {1})", "iif(size % 2, {0}, {1})", "(SELECT {0})"),
    *(
        "CASE WHEN size THEN {0} END",
        "CASE size WHEN 1 THEN NULL ELSE {0} END",
        "CASE WHEN {0} < {1} THEN {0} ELSE {1} END",
    ),
]
EXPRESSIONS = st.recursive(
    st.sampled_from(TIMES), lambda inner: st.builds(str.format, st.sampled_from(FORMS), inner, inner), max_leaves=3
)
QUERIES = [
    "SELECT max({0}), min({1}) FROM sale s",
    "SELECT size FROM sale s ORDER BY {0}, size",
    "SELECT size, {0} AS latest FROM sale s ORDER BY latest, size",
    "SELECT size FROM sale s WHERE {0} < {1} ORDER BY size",
    "SELECT size FROM sale s WHERE '2030-01-02T05:30:00+00:00' < {0} ORDER BY size",
    "SELECT size FROM sale s WHERE {0} IN ('2030-01-02T09:00:00+00:00', {1}) ORDER BY size",
    "SELECT max(CASE WHEN 1 THEN t END) FROM (SELECT {0} AS t FROM sale s)",
    "WITH u (t) AS (SELECT {0} FROM sale s UNION SELECT {1} FROM sale s) SELECT coalesce(t, NULL) FROM u ORDER BY 1",
    "SELECT max(t) FROM (SELECT lag({0}) OVER (ORDER BY size) t FROM sale s)",
    "SELECT size % 2 FROM sale s GROUP BY 1 ORDER BY max({0}) FILTER (WHERE size < 3), 1",
]


@given(query=st.builds(str.format, st.sampled_from(QUERIES), EXPRESSIONS, EXPRESSIONS))
def test_query_has_the_rows_and_columns_that_times_in_utc_give(tables, plain, query):
    compare(tables, plain, query)


@pytest.mark.parametrize(
    "query",
    [
        "SELECT max(value), min(c.atom) FROM sale, json_each(calls) c",
        'SELECT c.value, "value", size value FROM sale, json_each(calls) c ORDER BY 1, size',
        "SELECT size FROM sale, json_each(calls) WHERE value > at ORDER BY size",
        "SELECT max(value) FROM sale, json_each(visit)",
        "SELECT max(value) FROM sale, json_tree(visit) WHERE key = 'left'",
        "WITH c (value) AS (SELECT value FROM sale, json_each(calls)) SELECT max(value) FROM c JOIN c d USING (value)",
        "WITH c (n, t) AS (SELECT * FROM (SELECT size, at FROM sale)) SELECT max(coalesce(t, NULL)) FROM c",
        "SELECT max(coalesce(main.sale.at, NULL)) FROM sale",
        "SELECT value.key FROM sale, json_each(calls) AS value ORDER BY value.value, size",
        "SELECT n.key FROM sale, json_each(calls), json_each('[\"Ann\"]') n WHERE n.value = 'ann' COLLATE NOCASE",
        "SELECT max(value) FROM sale, json_each(calls) WHERE 'Ann' = 'ann' COLLATE NOCASE",
        "SELECT max(c.value) FROM sale, json_each(calls) c, json_each('[\"A\"]') n WHERE n.value = 'a' COLLATE NOCASE",
        "SELECT n.key FROM sale, json_each(calls), json_each('[\"Ab\"]') n WHERE n.value = 'a' || 'b' COLLATE NOCASE",
        "SELECT key FROM sale, json_each(calls) WHERE value > (SELECT at FROM sale WHERE size = '2' COLLATE NOCASE)",
        "SELECT max(calls ->> s.size), max(calls ->> abs(0)), max(visit ->> ('$.' || 'left')) FROM sale s",
    ],
)
def test_elements_computed_paths_and_renamed_columns_compare_as_times(tables, plain, query):
    compare(tables, plain, query)


def compare(tables, plain, query):
    expected = plain.execute(query)

    found = tables.database.execute(queries.prepare(tables, query).text)

    assert [name for name, *_ in expected.description] == [without_annotations(name) for name, *_ in found.description]
    assert expected.fetchall() == [tuple(map(in_utc, row)) for row in found]
