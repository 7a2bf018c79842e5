"""Declarations of views, and their results."""

import contextlib
import math
import time

import pytest
from google.protobuf.json_format import MessageToDict

from crdtmesh.edge.views.database import Database, OutOfTime, QueryFailed
from crdtmesh.edge.views.declarations import paged
from crdtmesh.edge.views.schema import key_in
from crdtmesh.errors import ConfigError
from crdtmesh.wire import payloads
from tests.unit.crdtmesh.edge.views.depot import compiled

COUNTING = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) "
FULL = {
    "sku": "full",
    "count": 7,
    "name": "'; DROP TABLE stock_list; --",
    "size": "LARGE",
    "place": {"rowName": "A"},
    "tags": ["x", "é"],
    "limit": 0,
    "inStock": True,
    "code": "AP8=",
    "big": str(2**64 - 1),
    "weight": 0.1,
    "due": "2026-01-02T03:04:05Z",
}

# Conditions that are true for FULL and for no other row.
CONDITIONS = [
    "due < datetime('2026-01-02 03:04:00', '+10 minutes')",
    "due = '2026-01-02 04:04:05.0+01:00'",
    "coalesce(due, updated_at) = datetime('2026-01-02T03:04:05')",
    "due BETWEEN date('2026-01-02') AND '2026-01-02 03:05' AND updated_at < CURRENT_TIMESTAMP",
    "unixepoch(due) > 5 AND tags != '[]' AND stock_list.size IN ('LARGE') AND tags ->> 0 = 'x'",
    "strftime('%d', due) = 2 AND strftime('%d', due) = '02'",
    "strftime('%s', due) BETWEEN :least + 1767323045 AND 1767323045",
    "strftime('%s', due) > strftime('%s', '1990-01-01')",
    "sku IN (SELECT sku FROM (SELECT sku, strftime('%H', due) AS hour FROM stock_list) WHERE hour IN (3, 4))",
    "count IN (SELECT strftime('%d', due, '+5 days') FROM stock_list)",
    "count = 7 AND name NOT IN (SELECT strftime('%Y', '2026-01-02'))",
    "date(due) IN (SELECT max(strftime('%Y-%m-%d', due)) FROM stock_list)",
    "count < 9 AND EXISTS (SELECT strftime('%Y-%m-%d', count, 'unixepoch') AS count)",
    "sku IN (SELECT sku FROM stock_list JOIN (SELECT strftime('%d', '2026-01-07') AS count) USING (count))",
    r"stock_list.\"count\" = 7",
    r"\"sku\" = \"full\" AND size IN (\"LARGE\", \"SMALL\") AND sku LIKE \"f%\" AND sku || \"!\" = 'full!'",
]


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    return compiled(
        tmp_path_factory.mktemp("protos"),
        One="SELECT * FROM stock_list WHERE sku = :sku",
        Optional="SELECT sku FROM stock_list WHERE (:sku IS NULL OR sku = :sku) AND size = :size; -- all",
        Paged=(
            "SELECT count FROM (SELECT * FROM stock_list LIMIT 99) WHERE count >= :least ORDER BY 1",
            "Items",
            "items",
            3,
        ),
        Columns="SELECT sku FROM stock_list, json_each(tags) WHERE value = 'x' AND in_stock AND weight = 0.1 AND "
        "json_extract(place, '$.row_name') = 'A' AND due < '2027'",
        Unset=(
            "SELECT count(*) AS total, min(created_at) AS created_at FROM stock_list WHERE [limit] IS NULL",
            "Totals",
            "totals",
            0,
        ),
        Endless=f"{COUNTING} SELECT count(*) AS count FROM n",
        Many=f"{COUNTING} SELECT i AS count FROM n LIMIT -1",
        Large="SELECT zeroblob(2000000) AS code",
        Misfit="SELECT 'many' AS count",
        Listed="SELECT sku FROM stock_list WHERE :skus IS NULL OR sku IN (:skus)",
        **{f"Where{at}": f"SELECT sku FROM stock_list WHERE {each}" for at, each in enumerate(CONDITIONS)},
    )


@pytest.fixture
def ask(files):
    def query(action, request=None, page=(1, 0), seconds=math.inf):
        data = database.query(("StockList", action), payloads.encode(request), page, time.monotonic() + seconds)
        kind = files.pool.FindMethodByName(f"depot.StockList.{action}").output_type
        response = files.message(kind, {})
        response.ParseFromString(data)
        return next(iter(MessageToDict(response).values()), [])

    item = files.pool.FindMessageTypeByName("depot.Item")
    items = [FULL, *({"sku": f"s{count:02}", "count": count} for count in range(10, 25))]
    states = [("x/depot.Item", files.message(item, each).SerializeToString()) for each in items]
    with contextlib.closing(Database(files.files, *files.views)) as database:
        database.change(
            "StockList", [(str(n), n, n, 1_000, 2_000, *each) for n, each in enumerate(states, 1)], is_cleared=False
        )
        query.database = database
        yield query


def test_every_kind_of_field_is_returned_as_it_was_stored(ask):
    assert [FULL] == ask("One", {"sku": "full"})


def test_columns_have_spawns_names_and_types(ask):
    assert [{"sku": "full"}] == ask("Columns")
    assert [{"total": "15", "createdAt": "1970-01-01T00:00:01Z"}] == ask("Unset")


def test_parameters_are_bound_and_an_empty_string_is_null(ask):
    assert [] == ask("One", {"sku": "' OR 1 --"})
    assert [{"sku": f"s{count}"} for count in range(10, 20)] == ask("Optional")
    assert [{"sku": "full"}] == ask("Optional", {"size": "LARGE"})


def test_pages_count_from_one(ask):
    pages = [ask("Paged", {"least": 20}, page) for page in ((1, 0), (2, 0), (3, 2))]
    assert [[20, 21, 22], [23, 24], [24]] == [[row["count"] for row in page] for page in pages]


@pytest.mark.parametrize(
    ("query", "is_paged"),
    [
        ("SELECT 1 limit 2", False),
        ("SELECT 'LIMIT', :limit, t.limit /* LIMIT */", True),
        ("SELECT (SELECT 1 LIMIT 1);", True),
    ],
)
def test_only_a_limit_outside_of_parentheses_turns_paging_off(query, is_paged):
    assert is_paged is paged(query)[1]


@pytest.mark.parametrize(
    ("action", "argument", "code"),
    [
        ("Many", None, "LIMIT_REACHED"),
        ("Large", None, "LIMIT_REACHED"),
        ("Misfit", None, "HANDLER_ERROR"),
        ("One", {"least": "x"}, "INVALID_REQUEST"),
        ("One", [1], "INVALID_REQUEST"),
    ],
)
def test_bad_query_fails_alone(ask, action, argument, code):
    with pytest.raises(QueryFailed) as failure:
        ask(action, argument)
    assert (code, 1) == (failure.value.code, len(ask("One", {"sku": "s10"})))


def test_query_is_interrupted_at_its_deadline(ask):
    with pytest.raises(OutOfTime):
        ask("Endless", seconds=0.01)


@pytest.mark.parametrize("number", range(len(CONDITIONS)), ids=CONDITIONS)
def test_condition_compares_by_value(ask, number):
    assert [{"sku": "full"}] == ask(f"Where{number}")


def test_repeated_parameter_is_a_list_and_null_if_it_is_empty(ask):
    assert [{"sku": "full"}, {"sku": "s11"}] == ask("Listed", {"skus": ["full", "s11", "none"]})
    assert 10 == len(ask("Listed"))


def store(ask, state):
    ask.database.change("StockList", [("new", 99, 99, 0, 0, *payloads.encode(state))], is_cleared=False)


def test_bad_row_affects_only_itself_and_is_reported_until_it_is_corrected(ask, files):
    bad = {"sku": "milk", "due": "2026-01-01T12:00:00"}
    assert "milk" == key_in(files.pool.FindMessageTypeByName("depot.Item"), "sku", *payloads.encode(bad))
    store(ask, bad)
    assert [FULL] == ask("One", {"sku": "full"})
    ((_, problem),) = ask.database.problems()
    assert "leave out 1 of its rows (the state with sku 'milk'" in problem
    store(ask, {"sku": "milk"})
    assert [] == ask.database.problems()
    assert [{"sku": "milk"}] == ask("One", {"sku": "milk"})


@pytest.mark.parametrize(
    ("state", "count"), [({"amount": 7}, 1), (FULL | {"place": {"row": "A"}}, 1), (FULL | {"private": 1}, 0)]
)
def test_renamed_field_is_reported_but_a_private_field_is_not(ask, state, count):
    store(ask, state)
    assert count == len(ask.database.problems())


def test_enum_name_that_the_contract_lacks_is_reported(ask, files):
    field = next(each for each in files.pool.FindMessageTypeByName("depot.Item").fields if each.enum_type)
    store(ask, FULL | {field.name: "RECALLED"})
    ((_, problem),) = ask.database.problems()
    assert "lacks 'RECALLED'" in problem


@pytest.mark.parametrize(
    ("query", "reason"),
    [
        ("SELECT * FROM stock", "no such table: stock; the tables are stock_list"),
        ("SELECT sku::text FROM stock_list", "cannot compile"),
        ("SELECT 1; SELECT 2", "one statement"),
        ("DELETE FROM stock_list", "must be a SELECT"),
        ("WITH t AS (SELECT 1) INSERT INTO stock_list (sku) SELECT * FROM t", "not authorized"),
        ("", "must be a SELECT"),
        (r"SELECT * FROM stock_list WHERE \"cuont\" > 1", "no such column: cuont"),
        (r"SELECT \"cuont\", sku FROM stock_list", "no such column: cuont"),
        (r"SELECT * FROM stock_list WHERE \"suk\" = :sku", "no such column: suk"),
        (r"SELECT * FROM stock_list ORDER BY \"cuont\" DESC", "no such column: cuont"),
        (r"SELECT * FROM stock_list WHERE count > \"limti\"", "no such column: limti"),
        ("SELECT * FROM stock_list s WHERE s.due > unixepoch() - 60", "due, which is a timestamp"),
        ("SELECT * FROM stock_list WHERE sku = :skus", "skus, which is a list"),
        ("SELECT * FROM stock_list WHERE :sku IN (tags)", "tags, which is a list"),
        ("SELECT * FROM stock_list WHERE size NOT IN ('SMALL', 'large')", "its values are"),
        ("SELECT * FROM stock_list WHERE in_stock = 'true'", "without quotes"),
        ("SELECT :colour", "parameter :colour"),
        (("SELECT 1", "Items", "rows", 0), "map_to"),
    ],
)
def test_invalid_view_is_refused_with_file_method_and_reason(tmp_path, query, reason):
    with pytest.raises(ConfigError, match=rf"depot\.proto: view depot\.StockList\.Bad: .*{reason}"):
        compiled(tmp_path, Bad=query)
