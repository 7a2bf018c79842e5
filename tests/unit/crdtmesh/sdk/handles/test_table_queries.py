"""`select`, `count`, `follow` and the bulk writes, on the simulated cluster."""

import asyncio
import datetime as dt
import operator
import random
from dataclasses import dataclass
from decimal import Decimal

import pytest

from crdtmesh.edge.grpc_api.state import selection
from crdtmesh.engine.row_indexes import indexes
from crdtmesh.sdk.errors import InvalidOperation, InvalidRequest, LimitReached
from crdtmesh.testing import simulated
from tests.unit.crdtmesh.sdk.handles.tables import idle

pytestmark = pytest.mark.slow

START = dt.datetime(2030, 1, 31, tzinfo=dt.UTC)
OPERATORS = {"=": operator.eq, "!=": operator.ne, "<": operator.lt, ">=": operator.ge}
PRICES = ["0", "-0.00", "-3.25", "-3.2", "-30", "9.5", "9.50", "10", "1E+2", "0.10000000000000000001", "0.1", "0.02"]


@dataclass
class Line:
    id: int
    seat: str = "a"
    price: Decimal = Decimal(1)
    at: dt.datetime = START


def lines(cluster, node="n1", of=Line, **options):
    return cluster.client(node).table("farm", "lines", of=of, **options)


def any_line(draw, key):
    zone = dt.timezone(dt.timedelta(hours=draw.randint(-9, 9)))
    at = START + dt.timedelta(hours=draw.randint(0, 9), microseconds=draw.choice([0, 500_000]))
    seat = draw.choice(["a", "B", "ä", "007", "", "'; --"])
    return Line(key, seat, Decimal(draw.choice(PRICES)), at.astimezone(zone))


@simulated(idle, seeds=1)
async def test_queries_equal_a_filter_through_a_partition_and_a_restart(cluster):
    draw = random.Random(1)
    await lines(cluster).insert_many(any_line(draw, key) for key in range(20))
    for step in range(40):
        if step == 10:
            cluster.partition("n3")
        elif step == 20:
            cluster.heal()
        elif step == 30:
            cluster.stop("n1")
            await cluster.recover()
        writer, key = lines(cluster, draw.choice(cluster.names)), draw.randrange(6)
        await (writer.delete(key) if step % 4 == 0 else writer.insert(any_line(draw, key), if_exists="overwrite"))
        await cluster.advance(10 if step in (20, 30) else 0.3)
        rows = [row for key in sorted(range(20), key=str) if (row := await lines(cluster).get(key))]
        field, how, order = (
            draw.choice(["seat", "price", "at"]),
            draw.choice([*OPERATORS]),
            draw.choice(["price", "-at"]),
        )
        value = getattr(any_line(draw, 0), field)
        rows = [row for row in rows if OPERATORS[how](getattr(row, field), value)]
        assert len(rows) == await lines(cluster).count((field, how, value))
        assert rows == await lines(cluster).select((field, how, value))
        rows.sort(key=operator.attrgetter(order.lstrip("-")), reverse=order[0] == "-")
        assert rows[:7] == await lines(cluster).select((field, how, value), order=order, limit=7)


@simulated(idle, seeds=1, count=1)
async def test_guess_is_refused_until_the_rows_are_corrected(cluster):
    table = lines(cluster, of=dict)
    await table.insert_many({"id": key, "price": price} for key, price in enumerate(["2.10", "119.00", "12.5O", ""]))
    with pytest.raises(InvalidOperation, match="declare that format"):
        await table.select(("price", ">", 10))
    with pytest.raises(InvalidOperation, match=r"'12\.5O' in the row '2', which is no decimal"):
        await table.select(("price", ">", Decimal(10)))
    assert 3 == await table.count(("price", "in", [Decimal("2.1"), "12.5O", None]))
    await table.update(2, price=Decimal("12.50"))
    assert [3, 0, 2, 1] == [row["id"] for row in await table.select(order="price")]
    await table.insert({"id": 4, "table": "b"})
    with pytest.raises(InvalidOperation, match="stored_as"):
        await lines(cluster).count(("seat", "=", "b"))
    assert 4 == await lines(cluster, stored_as={"seat": "table"}).count(("seat", "=", "a"))


@simulated(idle, seeds=1, count=1)
async def test_follower_gets_each_other_result_also_after_a_restart(cluster):
    seen, table = [], lines(cluster)

    async def follow():
        async for rows in table.follow(order="-price", limit=2):
            seen.append([(row.id, row.seat) for row in rows])  # noqa: PERF401 - it never ends

    await table.insert_many(Line(key, price=Decimal(key)) for key in (9, 10, 11))
    task = asyncio.create_task(follow())
    for keys in ([9], [9, 10]):
        await cluster.advance(12)
        await table.update_many(keys, seat="b")
    await cluster.advance(1)
    cluster.stop("n1")
    await cluster.recover()
    assert 2 == await table.delete_many([9, 10, 77])
    await cluster.advance(5)
    task.cancel()
    assert [[(11, "a"), (10, "a")], [(11, "a"), (10, "b")], [(11, "a")]] == seen


@simulated(idle, seeds=1, count=1, ttl={"lines*": "1m"})
async def test_bulk_update_checks_first_and_expired_rows_are_not_counted(cluster):
    table = lines(cluster)
    await table.insert_many([Line(1), Line(2), Line(3)])
    with pytest.raises(InvalidOperation, match="key '7'"):
        await table.update_many([1, 7], seat="b")
    with pytest.raises(TypeError, match="list of keys"):
        await table.delete_many("12")
    assert 1 == await table.delete_many([3])
    assert 2 == await table.count(("seat", "=", "a"))
    await cluster.advance(70)
    assert 0 == await table.count(("seat", "=", "a"))


@pytest.fixture
def small_limits(monkeypatch):
    monkeypatch.setattr(selection, "PAGE_ROWS", 3)
    monkeypatch.setattr(indexes, "INDEXES_MAX", 1)
    monkeypatch.setattr(indexes, "BYTES_MAX", 64 * 1024)


@pytest.mark.usefixtures("small_limits")
@simulated(idle, seeds=1, count=1)
async def test_each_limit_pages_or_refuses(cluster):
    table = lines(cluster, of=dict)
    await table.insert_many({"id": key, "n": key, "long": "x" * 20_000} for key in range(9))
    assert [*range(1, 8)] == [row["id"] for row in await table.select(("n", ">", 0), limit=7)]
    with pytest.raises(LimitReached, match="set a limit"):
        await table.select(order="n")
    with pytest.raises(LimitReached, match="index of this query"):
        await table.count(("long", "=", ""))
    with pytest.raises(InvalidRequest, match="at most 32"):
        await table.count(*[("n", "=", 1)] * 33)
    with pytest.raises(InvalidRequest, match="at most 1,000"):
        await table.count(("n", "in", range(1_001)))
    first = table.follow(("n", "=", 1))
    await anext(first)
    waiting = asyncio.ensure_future(anext(first))
    await cluster.advance(1)
    with pytest.raises(LimitReached, match="followers"):
        await anext(table.follow(("id", "=", 1)))
    assert 9 == await table.count(("id", "in", range(1_000)), ("n", "in", range(1_000)))
    await table.delete(1)
    assert [] == await waiting
    await first.aclose()
