"""Generated queries with `strftime`, compared with plain SQLite and a cast wherever a number is met."""

import contextlib
import sqlite3
from dataclasses import dataclass
from typing import NamedTuple

import pytest
from hypothesis import given
from hypothesis import strategies as st

from crdtmesh.common.entry_keys import entry_key
from crdtmesh.sdk.sql import queries
from crdtmesh.sdk.sql.comparisons import without_annotations
from crdtmesh.sdk.sql.sql_tables import SqlTables
from crdtmesh.sdk.stored_states.state_reader import StateReader


@dataclass
class Sale:
    at: str
    low: int
    high: int
    code: str
    clerk: str
    extra: dict[str, int | str]


TIMES = ["1999-02-03T07:15:00", "2030-02-09T09:30:05", "2030-07-04T17:05:00", "2030-12-24T00:02:30"]
SALES = [
    {"at": at, "low": low, "high": high, "code": code, "clerk": clerk, "extra": {"n": low, "t": code}}
    for at in TIMES
    for low, high, code, clerk in [(2, 1730, "02", "Ann"), (704, 930, "2", "ann"), (7, 12, "4.10", "Ben")]
]
FORMATS = ["%m", "%d", "%j", "%Y", "%H%M", "%m%d", "%s", "%w", "%f", "%H.%M"]


class Sql(NamedTuple):
    """The text that a user writes, and the text that plain SQLite needs for the same result."""

    written: str
    explicit: str


def same(text):
    return Sql(text, text)


def filled(template, *parts):
    return Sql(*(template.format(*texts) for texts in zip(*parts, strict=True)))


@pytest.fixture(scope="module", params=["typed", "untyped"])
def tables(request):
    with contextlib.closing(sqlite3.connect(":memory:", isolation_level=None)) as database:
        tables = SqlTables(database)
        if request.param == "typed":
            tables.declare("sale", (), StateReader(Sale, "Sale").format, [])
        for number, sale in enumerate(SALES):
            tables.put((entry_key(f"{number:02}", "sale"), "LWWRegister"), sale)
        yield tables


CALLS = st.sampled_from(FORMATS).map(lambda each: f"strftime('{each}', at)")
PASSING = ["{}", "({})", "coalesce({}, '')", "CASE WHEN low THEN {} END", "(SELECT {})", "{} || ''"]
DIGITS = st.builds(str.format, st.sampled_from(PASSING), CALLS | st.sampled_from(["part", "sale.part", '"part"']))
NUMBERS = st.sampled_from(
    [
        *("2", "7", "704", "930", "2030", "9.3", "-1", "9 * 100", "high -1", ":number", "low", "sale.high"),
        *("extra ->> '$.n'", "extra ->> :path", "abs(low)", "coalesce(low, :number)", "(SELECT max(low) FROM sale)"),
        *("CAST(strftime('%d', at) AS INTEGER)", "length(strftime('%Y%j', at))", "strftime('%m', at) + 0"),
    ]
)
TEXTS = (
    st.sampled_from(
        ["'02'", "'2'", "'0930'", "'09.30'", "'x'", "NULL", ":text", "code", "extra ->> '$.t'", "code || ''", "part"]
    )
    | CALLS
)
FORMS = [
    *(f"{{0}} {operator} {{1}}" for operator in ("=", "<>", "<", ">=", "IS", "IS NOT")),
    *("{1} > {0}", "{1} = {0}", "{0} BETWEEN {1} AND {2}", "{0} NOT BETWEEN {1} AND {2}", "{1} BETWEEN {0} AND {0}"),
    *("{0} IN ({1})", "{0} IN ({1}, {2})", "{0} NOT IN ({1}, {2}, {1})", "({0}, 1) = ({1}, 1)"),
    *("CASE {0} WHEN {1} THEN 1 WHEN {2} THEN 0 END", "CASE {1} WHEN {0} THEN 1 END"),
    "{0} IN (SELECT {1} FROM sale)",
]


@st.composite
def comparisons(draw):
    digits, is_numeric = draw(DIGITS), draw(st.booleans())
    others = [same(draw(NUMBERS if is_numeric else TEXTS)) for _ in range(2)]
    return filled(
        draw(st.sampled_from(FORMS)), Sql(digits, f"CAST({digits} AS NUMERIC)" if is_numeric else digits), *others
    )


CONDITIONS = st.recursive(
    comparisons(),
    lambda inner: st.builds(filled, st.sampled_from(["{} AND {}", "NOT {} OR ({})"]), inner, inner),
    max_leaves=2,
)
QUERIES = [
    "SELECT name FROM {rows} WHERE {0} ORDER BY name",
    "SELECT {0}, {1} FROM {rows} ORDER BY name",
    "SELECT count(DISTINCT CASE WHEN {0} THEN code END) FROM {rows}",
    "SELECT count(*) FROM {rows} WHERE {0} GROUP BY {1} || clerk COLLATE NOCASE ORDER BY 1",
    "SELECT DISTINCT {1} || code FROM {rows} WHERE {0} ORDER BY 1",
]
ROWS = [
    "(SELECT *, {} AS part FROM sale) sale",
    "(WITH t (part, id) AS (SELECT {}, name FROM sale) SELECT * FROM t JOIN sale ON id = name) AS sale",
]
PARAMETERS = {"number": 9, "text": "07", "path": "$.n"}


@given(condition=CONDITIONS, query=st.sampled_from(QUERIES), rows=st.sampled_from(ROWS), part=CALLS, value=DIGITS)
def test_query_has_the_rows_and_columns_of_sqlite_with_explicit_casts(tables, condition, query, rows, part, value):
    written, explicit = filled(query.replace("{rows}", rows.format(part)), condition, same(value))
    database = tables.database

    text, warnings = queries.prepare(tables, written, PARAMETERS, PARAMETERS)

    assert [] == warnings
    assert database.execute(explicit, PARAMETERS).fetchall() == database.execute(text, PARAMETERS).fetchall()
    names = [name for name, *_ in database.execute(written, PARAMETERS).description]
    assert names == [without_annotations(name) for name, *_ in database.execute(text, PARAMETERS).description]


@pytest.mark.parametrize(
    "condition",
    [
        "nullif(strftime('%m', at), 2) IS NULL",
        "max(strftime('%m', at), 6) = 6",
        "(strftime('%m', at), 1) IN (SELECT low, 1 FROM sale)",
        "extra ->> '$.n' IN (SELECT strftime('%m', at) FROM sale)",
        "EXISTS (SELECT 1 FROM (SELECT strftime('%m', at) AS m FROM sale) JOIN (SELECT 2 AS m) USING (m))",
    ],
)
def test_form_that_cannot_be_converted_is_refused(tables, condition):
    with pytest.raises(sqlite3.OperationalError, match="CAST"):
        queries.prepare(tables, f"SELECT name FROM sale WHERE {condition}")


@pytest.mark.parametrize(
    ("condition", "parameters", "count"),
    [
        ("strftime('%m', at) IN (2, '07')", (), 9),
        ("strftime('%H%M', at) BETWEEN '0900' AND high", (), 3),
        ("7 IN (SELECT strftime('%m', at) FROM sale)", (), 12),
        ("low = ? AND strftime('%m', at) = extra ->> ? AND clerk = ?", (2, "$.n", "Ann"), 2),
        ("strftime('%m', at) = coalesce(extra ->> '$.none', ?)", ("02' OR 1 --",), 0),
    ],
)
def test_mixed_lists_and_positional_parameters_find_their_rows(tables, condition, parameters, count):
    text, warnings = queries.prepare(tables, f"SELECT count(*) FROM sale WHERE {condition}", parameters, parameters)

    assert ([(count,)], []) == (tables.database.execute(text, parameters).fetchall(), warnings)


@pytest.mark.parametrize(
    ("condition", "count"),
    [
        ("strftime('%s', at) >= strftime('%s', :since)", 9),
        ("(strftime(:format, at)) < STRFTIME('%s', :since)", 3),
        ("strftime('%s', at) BETWEEN strftime('%s', '1960-01-01') AND strftime('%s', '2030-03-01')", 6),
        ("seconds > strftime('%s', :since)", 9),
        ("sale.seconds > (SELECT strftime('%s', min(at)) FROM sale)", 9),
        ("coalesce(seconds, 0) > (SELECT max(strftime('%s', at)) FROM sale WHERE at < :since)", 9),
        ("(seconds, 1) > (strftime('%s', :since), 1)", 9),
        ("typeof(seconds) = 'text'", 12),
        ("seconds > '5'", 3),
        ("seconds > strftime('%S', '2000-01-01 00:00:50')", 3),
    ],
)
def test_seconds_compare_as_numbers_with_each_other_and_as_text_with_other_text(tables, condition, count):
    query = f"SELECT count(*) FROM (SELECT *, strftime('%s', at) AS seconds FROM sale) sale WHERE {condition}"
    parameters = {"since": "2000-01-01", "format": "%s"}

    text, warnings = queries.prepare(tables, query, parameters, parameters)

    assert [] == warnings
    assert [(count,)] == tables.database.execute(text, parameters).fetchall()


@pytest.mark.parametrize(
    "query",
    [
        "SELECT name FROM sale ORDER BY {}, name",
        "SELECT name FROM sale ORDER BY low, ({})DESC LIMIT 1, 5",
        "SELECT name, {} AS s FROM sale ORDER BY s DESC, name",
        "SELECT name, {} FROM sale ORDER BY 2, 1",
        "SELECT name, {} AS at FROM sale ORDER BY at, name",
        "SELECT *, {} FROM (SELECT name, low FROM sale) JOIN (SELECT name, at FROM sale) USING (name) ORDER BY 4, 1",
        "SELECT * FROM (SELECT code, {} s FROM sale) ORDER BY 2, 1",
        "SELECT t.* FROM (SELECT code, {} s FROM sale) t ORDER BY 1, 2",
        "SELECT {} FROM sale UNION SELECT NULL ORDER BY 1",
        "SELECT {0} s FROM sale UNION ALL SELECT {0} FROM sale ORDER BY s",
        "SELECT min({0}), max({0})FROM sale",
        "SELECT max(DISTINCT {}) FROM sale",
        "SELECT code, max({}) FILTER (WHERE low) AS s FROM sale WHERE name < '07' GROUP BY name ORDER BY s, code",
        "SELECT min({0}, (SELECT max({0}) FROM sale)) FROM sale",
        "SELECT max(s) AS s FROM (SELECT {} AS s FROM sale)",
        "SELECT min(t.s) FROM (SELECT {} AS s FROM sale) t",
        "SELECT max(at) FROM (SELECT {} AS at FROM sale)",
        "SELECT name, rank() OVER (ORDER BY {} ROWS CURRENT ROW) FROM sale ORDER BY name",
        "SELECT name FROM sale ORDER BY CASE WHEN low > 2 THEN {} ELSE NULL END, name",
        "SELECT name FROM sale ORDER BY coalesce(iif(low > 2, {}, NULL), 0), name",
        "SELECT code, {} FROM sale ORDER BY 1, name",
    ],
)
def test_seconds_are_ordered_as_numbers(tables, query):
    def texts(rows):
        return [[*map(str, row)] for row in rows]

    written, explicit = query.format("strftime('%s', at)"), query.format("unixepoch(at)")
    database = tables.database

    text, _ = queries.prepare(tables, written)

    assert texts(database.execute(explicit)) == texts(database.execute(text))
    names = [name for name, *_ in database.execute(written).description]
    assert names == [without_annotations(name) for name, *_ in database.execute(text).description]
