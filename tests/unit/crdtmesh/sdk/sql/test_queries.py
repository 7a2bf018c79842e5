"""What is known about a query before it runs: its tables, its warnings and its decimal results."""

import contextlib
import json
import sqlite3

import pytest

from crdtmesh.cli.state.sql import csv_text
from crdtmesh.common.entry_keys import entry_key
from crdtmesh.common.sqlite_names import QUOTES_HINT
from crdtmesh.sdk.entries.read_values import JsonState
from crdtmesh.sdk.sql import queries
from crdtmesh.sdk.sql.comparisons import without_annotations
from crdtmesh.sdk.stored_states.state_reader import StateReader
from tests.unit.crdtmesh.sdk.sql.queries_helpers import BILL, Bill, bills


def rows(tables, query):
    return tables.database.execute(queries.prepare(tables, query).text).fetchall()


@pytest.mark.parametrize(
    ("query", "is_risky"),
    [
        ("select * from bill", False),
        ("select b.total as due, line from bill b where total > 10 order by due desc", False),
        ("select code, sum(total), max(total) from bill where total is not null group by code", False),
        ("select code from bill where line ->> '$.sku' = '12'", False),
        ("select code from bill where cast(total as real) > 10", False),
        ("select code from bill where cast(total as text) > 10", True),
        ("select max(total) as due from bill having due > 2 * 3", True),
        ("select min(total, 50) from basket", True),
        ("select code from bill where stock > (select total from bill)", True),
        ("select code from bill order by line ->> '$.price'", True),
        ("select max(value) from bill, json_each(taxes)", True),
    ],
)
def test_only_a_query_that_may_compare_decimals_as_text_needs_numbers(query, is_risky):
    with bills() as tables:
        assert is_risky == queries.needs_numbers(tables, query)
    with bills(has_numeric_decimals=True) as tables:
        assert not queries.needs_numbers(tables, query)
        assert (query, []) == queries.prepare(tables, query)


@pytest.mark.parametrize(
    "query",
    [
        'select avg("23:00") from bill',
        'select name from bill where code = "007"',
        'select name from bill order by "totl"',
        'select (select "a ""b"" `c`") from bill',
    ],
)
def test_quoted_name_that_is_no_column_is_refused(query):
    with bills() as tables:
        with pytest.raises(sqlite3.OperationalError, match="no such column") as error:
            queries.prepare(tables, query)
        assert [QUOTES_HINT] == queries.column_hints(tables, query, error.value)


def test_quoted_names_of_columns_and_aliases_are_accepted():
    query = """select "b"."code" as "a ""b", '"x"' from "bill" b where "a ""b" = '007' -- "none" """
    with bills() as tables:
        assert [("007", '"x"')] == rows(tables, query)


@pytest.mark.parametrize(
    "condition", ["stock -1 > 0", "code = 7", "7 = lower(code)", "c = 7", "line ->> '$.sku' = 12", "total -1 < 0"]
)
@pytest.mark.parametrize("alias", ["as c", "c"])
def test_selected_decimal_does_not_change_another_filter(condition, alias):
    query = f"select code {alias}, total from bill where {condition}"
    with bills() as tables:
        assert tables.database.execute(query).fetchall() == rows(tables, query)


@pytest.mark.parametrize(
    "query",
    [
        "select name from (select name, max(total) stock from bill group by name) where stock > 10",
        "with t(name, stock) as (select name, max(total) from bill group by name) select name from t where stock > 10",
        "select name, total from bill, json_each(taxes) tax where tax.value > 10",
    ],
)
def test_decimal_under_the_name_of_another_column_compares_by_value(query):
    with bills({"total": "100.00", "taxes": {"vat": "19.00"}, "value": 1}) as tables:
        assert ["1"] == [name for name, *_ in rows(tables, query)]


def months(query, *parameters, **options):
    """Runs a query on bills of January, February and October. Returns its rows and warnings."""
    later = [{"at": f"2030-{month}-05T09:30:00Z", "stock": int(month)} for month in ("02", "10")]
    with bills(*later, **options) as tables:
        text, warnings = queries.prepare(tables, query, parameters, parameters)
        return tables.database.execute(text, parameters).fetchall(), warnings


@pytest.mark.parametrize("has_numeric_decimals", [False, True])
@pytest.mark.parametrize(
    ("condition", "parameters", "expected"),
    [
        ("strftime('%Y', date(at)) = 2030", (), ["01", "02", "10"]),
        ("strftime('%m', at) = ?", (2,), ["02"]),
        ("strftime(?, at) >= ?", ("%m", 2.0), ["02", "10"]),
        ("9 < STRFTIME('%m', at)", (), ["10"]),
        ("m between 2 and 9", (), ["02"]),
        ("m in (1, ?)", (10,), ["01", "10"]),
        ("m is not 2", (), ["01", "10"]),
        ("m = ? + 1", (1,), ["02"]),
        ("m = stock", (), ["02", "10"]),
        ("case m when 2 then 1 end", (), ["02"]),
        ("coalesce(m, 0) = 2", (), ["02"]),
        ("strftime('%j', at) in (36)", (), ["02"]),
        ("strftime('%H%M', at) >= 930", (), ["02", "10"]),
        ("strftime('%s', at) > 100 * 9", (), ["01", "02", "10"]),
        ("strftime('%s', at) > ? - 60", (1_896_134_400.5,), ["02", "10"]),
        ("m < 5 / 2.0", (), ["01", "02"]),
        ("m in (2.0)", (), ["02"]),
        ("m = '02'", (), ["02"]),
        ("strftime('%Y%m%d', at) < '203002'", (), ["01"]),
        ("strftime('%H', at) < '03:00'", (), ["01"]),
        ("length(strftime('%Y-%m', at)) = 7 and strftime('%Y-%m', at) = '2030-02'", (), ["02"]),
    ],
)
def test_strftime_compares_with_numbers_and_stays_text(condition, parameters, expected, has_numeric_decimals):
    query = f"select strftime('%m', at) m from bill where {condition} order by m"
    found = months(query, *parameters, has_numeric_decimals=has_numeric_decimals)
    assert ([(month,) for month in expected], []) == found


@pytest.mark.parametrize(
    "query",
    [
        "select m from (select strftime('%m', at) as m from bill) where m = 2",
        "with t(m) as (select strftime('%m', at) from bill) select m from t where t.m in (2)",
        "with t(n) as (values (2)) select strftime('%m', at) from bill join t on strftime('%m', at) = n",
        "select max(strftime('%m', at)) from bill group by name having max(strftime('%m', at)) = 2",
    ],
)
def test_strftime_compares_with_numbers_outside_its_own_select(query):
    assert ([("02",)], []) == months(query)


@pytest.mark.parametrize("condition", ["strftime('%Y-%m', at) = ?", "? = strftime('%Y-%m', at)", "month = ?"])
def test_format_that_yields_no_number_is_refused_beside_a_number(condition):
    with pytest.raises(sqlite3.OperationalError, match="strftime returns text"):
        months(f"select strftime('%Y-%m', at) as month from bill where {condition}", 2030)


@pytest.mark.parametrize(
    "condition", ["strftime('%m', at) = '02'", "? = strftime('%m', at)", "strftime('%m', at) in (?)"]
)
def test_strftime_that_is_compared_with_text_changes_no_other_comparison(condition):
    query = f"select distinct case when {condition} then '7' else '07' end from bill order by 1"
    assert ([("07",), ("7",)], []) == months(query, *["02"] * condition.count("?"))


def test_column_with_strftime_keeps_its_name():
    columns = ["strftime('%m', at)", "cast(strftime('%Y',at)=2030 as text)", "1<strftime('%j',at)"]
    with bills() as tables:
        cursor = tables.database.execute(queries.prepare(tables, f"select {', '.join(columns)} from bill").text)
        assert columns == [without_annotations(name) for name, *_ in cursor.description]


def test_numeric_decimals_convert_only_what_is_declared_as_a_decimal():
    with bills(has_numeric_decimals=True) as tables:
        ((code, total, line, taxes, label),) = rows(tables, "select code, total, line, taxes, label from bill")
        assert [(2.5,)] == rows(tables, "select (line ->> '$.price') / 4 from bill")
    assert ("007", -9.5, "1.0") == (code, total, label)
    assert {"sku": "12", "price": 10} == json.loads(line)
    assert {"vat": 1.1, "city": 2} == json.loads(taxes)


def test_numeric_decimals_warn_of_lost_digits():
    with bills({"total": "12345678901234567.81"}, has_numeric_decimals=True) as tables:
        tables.put((entry_key("a", "other"), "LWWRegister"), JsonState(BILL, "json", {}))
        (lost,) = queries.prepare(tables, "select * from bill, other").warnings
    assert "12345678901234567.81 becomes" in lost


def test_join_of_decimals_uses_a_real_index_where_an_automatic_one_loses_rows(monkeypatch):
    monkeypatch.setattr(queries, "_HAS_FAULTY_BLOOM_FILTER", True)
    query = "select a.name from bill a join bill b on a.total = b.total where a.stock = 2 and b.stock = 3"
    with bills({"total": "-9.5", "stock": 3}) as tables:
        assert [("0",)] == rows(tables, query)
        assert "USING INDEX crdtmesh" in str(tables.database.execute(f"explain query plan {query}").fetchall())


def test_join_with_using_gets_a_real_index_too(monkeypatch):
    monkeypatch.setattr(queries, "_HAS_FAULTY_BLOOM_FILTER", True)
    query = "select count(*) from bill a join bill b using (total)"
    with bills({"total": "-9.5"}) as tables:
        assert [(4,)] == rows(tables, query)
        assert "INDEX crdtmesh" in str(tables.database.execute(f"explain query plan {query}").fetchall())


@pytest.mark.parametrize(
    ("bound", "is_mixed"),
    [("2030-01-02", True), ("2030-01", True), ("2030-01-02 10:00", True), ("2030-01-02T00:00Z", False)],
)
def test_time_without_a_zone_is_noticed_only_beside_times_outside_utc(bound, is_mixed):
    with bills({"at": "2030-01-01T18:00:00+00:00"}) as tables:
        rows(tables, f"select at < '{bound}' from bill where name = '1'")
        assert not tables.zones.has_mixed
        rows(tables, f"select at < '{bound}' from bill")
        assert is_mixed == tables.zones.has_mixed


@pytest.mark.parametrize(
    ("condition", "is_refused"),
    [
        ("at < '2030-01-02'", True),
        ("at < datetime('now', 'localtime')", True),
        ("at < '2030-01-02' or at < datetime('now')", True),
        ("at < '2030-01-02T00:00+01:00'", False),
        ("at > datetime('now', '-1 day')", False),
        ("at > current_timestamp", False),
        ("datetime(at) < datetime('2030-01-02')", False),
    ],
)
def test_comparison_is_refused_only_if_an_unknown_zone_decides_it(condition, is_refused):
    query = f"select name from bill where {condition}"
    with bills() as tables:
        tables.zones.begin(query)
        rows(tables, query)
        with pytest.raises(sqlite3.OperationalError, match="offset") if is_refused else contextlib.nullcontext():
            tables.zones.check()


def test_csv_has_a_negative_decimal_as_a_number_and_equal_text_as_text():
    query = "select total, code, min(total), line ->> '$.price' from bill where name = '1'; -- refunds"
    with bills({"code": "-9.50", "line": {"price": "-1"}}) as tables:
        decimals = queries.decimal_results(tables.database, queries.prepare(tables, query).text, 4)
        assert "-9.50,'-9.50,-9.50,-1\r\n" == csv_text((), rows(tables, query), is_terminal=False, decimals=decimals)


@pytest.mark.parametrize(
    ("query", "names"),
    [
        ("select 1", set()),
        ("select customer from \"order\" where note = 'from x'", {"order"}),
        ("select a, (select max(b) from y) from x join z using (id) where c in w", {"w", "x", "y", "z"}),
        ("with t as (select a from x) select * from t, json_each(t.a)", {"x"}),
        ("select name from sqlite_schema", None),
        ("selec", None),
    ],
)
def test_tables_of_a_query_are_found_without_any_schema(query, names):
    assert names == queries.table_names(query)


@pytest.mark.parametrize("name", ["events", "calls", "Bill"])
def test_template_whose_name_is_taken_keeps_its_typed_table(name):
    with bills() as tables:
        tables.declare(name, (), StateReader(Bill, "Bill").format, [name])
        tables.put((entry_key("a", name), "LWWRegister"), BILL)

        for table in (f"{name}_", f"{name}__"):
            assert [("a",)] == rows(tables, f"select name from {table} where total < 0")
