"""Text that is not declared, or does not fit its format, is never ordered against numbers or added."""

import sqlite3
from contextlib import closing

import pytest

from crdtmesh.common.entry_keys import entry_key
from crdtmesh.common.state_formats import StateFormat
from crdtmesh.sdk.sql.declared_actors import DeclaredActor
from crdtmesh.sdk.sql.live_tables import DELETED, EntryLocation, LiveTables
from crdtmesh.sdk.sql.sql_tables import SqlTables

OWNER = entry_key("", "t")
DECIMAL = {"format": "decimal"}


def entry(number):
    return entry_key(str(number), "t"), "Row"


def tables_with(schema, *values):
    tables = LiveTables()
    declared = DeclaredActor((OWNER,), StateFormat("", {"properties": {"x": schema}}))
    tables.apply({EntryLocation(entry(n)): {"id": n, "x": value} for n, value in enumerate(values)}, {OWNER: declared})
    return closing(tables)


def found(tables, query, *parameters):
    return [value for row in tables.query(query, parameters, parameters) for value in row.values()]


@pytest.mark.parametrize(
    "query",
    [
        "select id from t where x > 10",
        "select id from t where 10 <= t.x",
        "select id from t where x not between 1 and 2",
        "select id from t where coalesce(x, 0) > id",
        "select id from t order by x desc limit 1",
        "select id, x from t order by 2",
        "select * from t order by 2",
        "select x as y from t order by y",
        "select y from (select x as y from t) where y < 3",
        "with u(a, b) as (select * from t) select max(b) from u",
        "select rank() over (order by x) from t",
        "select min(x) from t",
        "select sum(x) from t",
        "select avg(distinct x) from t",
        "select x * 2 from t",
        "select 1 + x from t",
    ],
)
def test_query_that_orders_or_adds_a_typo_is_refused_until_its_row_is_gone(query):
    with tables_with(DECIMAL, "9.50", "120.00", "2.5O") as tables:
        with pytest.raises(sqlite3.OperationalError, match=r"t\.x has '2\.5O' in the row '2', which is no decimal"):
            found(tables, query)
        tables.apply({EntryLocation(entry(2)): DELETED})
        found(tables, query)


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("select x from t order by id", ["7", "007", None, "9.50"]),
        ("select id, x from t order by 1 limit 1", [0, "7"]),
        ("select id from t where x = '7.0'", [0]),
        ("select id from t where x = '007'", [1]),
        ("select id from t where x = 7", [0]),
        ("select id from t where coalesce(x, 0) = '007'", [1]),
        ("select id from t where x is null", [2]),
        ("select id from t where cast(x as real) > 8", [3]),
        ("select max(id) from t where x in ('007')", [1]),
        ("select count(x) + 1, count(*) from t", [4, 4]),
        ("select count(*) from t group by x order by count(*)", [1, 1, 1, 1]),
    ],
)
def test_text_that_does_not_fit_equals_only_itself_and_empty_text_is_null(query, expected):
    with tables_with(DECIMAL, "7", "007", "", "9.50") as tables:
        assert expected == found(tables, query)


@pytest.mark.parametrize(
    ("schema", "value", "query"),
    [
        (DECIMAL, "52%", "select max(x) from t"),
        (DECIMAL, "+4930123", "select max(x) from t"),
        (DECIMAL, True, "select sum(x) from t"),
        ({"format": "date-time"}, "31.01.2030", "select id from t order by x"),
        ({"format": "date-time"}, "2030-13-01T00:00Z", "select id from t order by x"),
        ({"format": "date-time"}, 1_900_000_000, "select id from t where x > '2030-01-01'"),
        ({"properties": {"tip": DECIMAL}}, {"tip": "1,5"}, "select id from t where x ->> 'tip' > 1"),
        ({"items": DECIMAL}, ["1", "n/a"], "select max(x ->> 1) from t"),
    ],
)
def test_each_kind_of_misfit_is_refused(schema, value, query):
    with tables_with(schema, value) as tables, pytest.raises(sqlite3.OperationalError, match="in the row '0'"):
        found(tables, query)


@pytest.mark.parametrize("condition", ["x > 10", "10 > t.x", "(x) between 1 and 2.5", "x >= -.5", "x < 2 * 5", "x > ?"])
def test_undeclared_text_is_not_ordered_against_a_number(condition):
    parameters = [10] * condition.count("?")
    with tables_with({}, 119, "2.10") as tables:
        with pytest.raises(sqlite3.OperationalError, match=r"t\.x has text, but is compared with a number"):
            found(tables, f"select id from t where {condition}", *parameters)
        tables.apply({EntryLocation(entry(1)): {"id": 1, "x": 2.1}})
        assert 2 == len(found(tables, f"select {condition} from t", *parameters))


@pytest.mark.parametrize("part", ["x ->> 'Tip'", "t.x ->> '$.Tip'", "json_extract(x, '$.Tip')"])
def test_text_within_json_is_ordered_against_a_number_only_if_it_is_declared(part):
    query, values = f"select id from t where {part} > 10", [{"Tip": "2.10"}, {"Tip": 11, "other": "a"}]
    with tables_with({}, *values) as tables, pytest.raises(sqlite3.OperationalError, match="Tip' has text"):
        found(tables, query)
    with tables_with({}, None, values[1]) as tables:
        assert [1] == found(tables, query)
    with tables_with({"properties": {"Tip": DECIMAL}}, *values) as tables:
        assert [1] == found(tables, query)


@pytest.mark.parametrize("text", ["450088895128.39", "-3407824086157.2", "0.30000000000000004", "9.50"])
@pytest.mark.parametrize("condition", ["x = {}", "x >= {}", "x <= {}", "x in (1, {})", "x between {0} and {0}"])
def test_decimal_equals_its_own_digits_as_a_float(text, condition):
    with tables_with(DECIMAL, text) as tables:
        assert [0] == found(tables, f"select id from t where {condition.format(text)}")
        assert [0] == found(tables, f"select id from t where {condition.format('?1')}", float(text))


def test_undeclared_text_is_ordered_as_text():
    with tables_with({}, "01067", "10115") as tables:
        assert [1] == found(tables, "select id from t where x > '1' and cast(x as int) > 5 and length(x) > 2")
        assert ["10115"] == found(tables, "select max(x) from t where id >= 0")


def test_mirror_keeps_a_misfit_as_text_and_warns(tmp_path):
    with closing(sqlite3.connect(tmp_path / "mirror.sqlite", isolation_level=None)) as database:
        tables = SqlTables(database)
        tables.declare(OWNER, (), StateFormat("", {"properties": {"x": DECIMAL}}))
        for number, value in enumerate(["9.50", "007", 3]):
            tables.put(entry(number), {"id": number, "x": value})
        assert [(9.5,), ("007",), (3.0,)] == database.execute("select x from t order by id").fetchall()
        (warning,) = (each for table in tables.all for each in table.warnings())
    assert "t.x has '007' in the row '1'" in warning
