"""The formats that writers declare and the cluster stores, on the simulated cluster."""

import datetime as dt
import json
import sqlite3
from dataclasses import make_dataclass
from decimal import Decimal
from typing import Any

import pytest

from crdtmesh.cli.state.table_formats import declared_schemas
from crdtmesh.common.row_schemas import formats_in
from crdtmesh.edge.grpc_api import stored_formats
from crdtmesh.sdk import DefinitionError, InvalidOperation, InvalidRequest, LimitReached
from crdtmesh.sdk.entries.many_updates import table_formats, update_many
from crdtmesh.testing import simulated
from crdtmesh.wire.gen.crdtmesh.v1.state_pb2 import TableFormats
from crdtmesh.wire.payloads import UnreadableAnswer
from tests.unit.crdtmesh.sdk.handles.tables import idle

pytestmark = pytest.mark.slow

EARLY, LATE = map(dt.datetime.fromisoformat, ("2030-01-31T09:00+09:00", "2030-01-31T02:00-08:00"))
LOW, HIGH = Decimal("9.50"), Decimal("120.00")


def line(*field):
    return make_dataclass("Line", [("id", int), ("x", *field)])


async def write(table, *values, first=0):
    await table.insert_many({"id": first + number, "x": value} for number, value in enumerate(values))


async def found(client, query, table="lines"):
    async with client.live("farm", parent=table) as copy:
        return [value for row in copy.sql(query) for value in row.values()]


@simulated(idle, seeds=[1], count=1)
async def test_later_writer_keeps_the_formats_of_a_table_with_rows(cluster):
    old, new = make_dataclass("Old", [("n", int)]), make_dataclass("New", [("n", int), ("tip", Decimal, Decimal(0))])
    for name, (first, values, second, value, order) in {
        "text": (dt.datetime, [LATE], str, EARLY.isoformat(), "x"),
        "optional": (dt.datetime | None, [LATE], str | None, EARLY.isoformat(), "x"),
        "required": (str | None, ["120.00"], Decimal, LOW, "x"),
        "float": (Decimal, [HIGH], float, 9.5, "x"),
        "untyped": (Any, [HIGH], str, "9.50", "x"),
        "nested": (new, [new(1, HIGH)], old, old(1), "x ->> 'tip' > 10"),
    }.items():
        await write(cluster.client().table("farm", name, of=line(first)), *values)
        await write(cluster.client().table("farm", name, of=line(second)), value, first=1)
        assert [1, 0] == await found(cluster.client(), f"select id from {name} order by {order}", name), name


@simulated(idle, seeds=[1], count=1)
async def test_only_a_class_replaces_the_formats_of_an_emptied_table(cluster):
    client = cluster.client()
    await write(decimals := client.table("farm", "lines", of=line(Decimal)), LOW)
    await decimals.delete(0)
    await write(client.table("farm", "lines"), "1.10")
    assert [0] == await found(client, "select id from lines where x = '1.1'")

    await decimals.delete(0)
    await write(client.table("farm", "lines", of=line(str)), "1.1", "1.10")
    assert [0] == await found(client, "select id from lines where x = '1.1'")

    await write(decimals, HIGH, first=2)
    assert [2] == await found(client, "select id from lines where x > 10")


@simulated(idle, seeds=[1])
async def test_offline_writer_does_not_erase_a_format_that_it_has_not_seen(cluster):
    cluster.partition("n3")
    await write(cluster.client("n1").table("farm", "lines", of=line(Decimal)), HIGH)
    await cluster.advance(5)
    await write(cluster.client("n3").table("farm", "lines", of=line(str, "0")), "9.50", first=1)
    cluster.heal()
    await cluster.advance(30)

    assert {"x": {"format": "decimal", "default": "0"}}.items() <= (
        await declared_schemas(cluster.client("n3"), "farm", "lines")
    ).items()


@simulated(idle, seeds=[1], count=1)
async def test_each_kind_of_write_declares_its_values_unless_it_is_refused(cluster):
    client = cluster.client()
    lines = client.table("farm", "lines")
    await lines.insert(row := {"id": 0})
    with pytest.raises(InvalidOperation):
        await lines.insert({"id": 0, "a": LOW})
    assert {} == await declared_schemas(client, "farm", "lines")

    await lines.insert({"id": 1, "a": LOW})
    await lines.update(0, b=[EARLY])
    await lines.save(row | {"c": {"tip": LOW}}, was=row)
    assert {
        "a": {"format": "decimal"},
        "b": {"items": {"format": "date-time"}},
        "c": {"properties": {"tip": {"format": "decimal"}}},
    } == await declared_schemas(client, "farm", "lines")


@simulated(idle, seeds=[1], count=1)
async def test_correction_lasts_until_a_class_declares_again_after_a_reconnect(cluster):
    client = cluster.client()
    await write(client.table("farm", "lines", of=line(Decimal)), LOW)
    await update_many(client.unary, "farm", [], formats=table_formats("lines", {"x": "text"}))
    await write(client.table("farm", "lines", of=line(Decimal)), HIGH, first=1)
    assert ["9.50"] == await found(client, "select max(x) from lines")

    cluster.restart("n1")
    await cluster.advance(10)
    await client.table("farm", "lines", of=line(Decimal)).update(0, x=Decimal(3))
    assert ["120.00"] == await found(client, "select max(x) from lines")


@simulated(idle, seeds=[1], count=1)
async def test_open_live_copy_follows_a_new_declaration_and_the_correction_of_a_typo(cluster):
    lines = cluster.client().table("farm", "lines", formats={"x": "decimal"})
    async with cluster.client().live("farm", parent="lines") as copy:
        await write(lines, "9.50", "120.00", "2.5O")
        await cluster.advance(1)
        with pytest.raises(sqlite3.OperationalError, match=r"lines\.x has '2\.5O' in the row '2'"):
            copy.sql("select max(x) from lines")
        await lines.update(2, x="2.50")
        await copy.sync()
        assert [{"id": 1}] == copy.sql("select id from lines where x > 10")


@simulated(idle, seeds=[1], count=1)
async def test_live_copy_of_a_handle_reads_renamed_fields_with_its_own_defaults(cluster):
    client = cluster.client()
    await write(client.table("farm", "lines", of=line(Decimal)), HIGH)
    others = make_dataclass("Other", [("id", int), ("x", Decimal), ("n", int, 1)])
    await client.table("farm", "lines", of=others).insert(others(1, LOW, 5))
    later = make_dataclass("Later", [("id", int), ("price", Decimal, Decimal(0)), ("n", int, 2)])

    async with client.table("farm", "lines", of=later, stored_as={"price": "x"}).live() as copy:
        assert later(0, HIGH, 2) == copy["0"]
        assert [{"n": 2}] == copy.sql("select n from lines where x > 10")
    assert [1] == await found(client, "select n from lines where x > 10")
    async with client.live("farm", parent="lines", of=later) as copy:
        with pytest.raises(UnreadableAnswer, match=r"table\(\.\.\.\)\.live\(\)"):
            copy.get("0")


@simulated(idle, seeds=[1], count=1)
async def test_declaration_of_a_map_does_not_grow_with_its_keys(cluster):
    client = cluster.client()
    for number in range(3):
        await write(client.table("farm", "lines"), {f"{number}-{n}": HIGH for n in range(1_500)}, first=number)

    assert {"x": {"additionalProperties": {"format": "decimal"}}} == await declared_schemas(client, "farm", "lines")
    assert [2] == await found(client, """select id from lines where x ->> '$."2-7"' between 10 and 200""")


@simulated(idle, seeds=[1], count=1)
async def test_full_system_drops_the_formats_of_empty_tables_and_then_refuses(cluster):
    client = cluster.client()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(stored_formats, "SYSTEM_BYTES_MAX", 40)
        await write(first := client.table("farm", "first"), LOW)
        with pytest.raises(LimitReached, match="empty the tables"):
            await write(second := client.table("farm", "second"), LOW)
        assert await second.get(0) is None
        await first.delete(0)
        await write(second, LOW)
    assert {} == await declared_schemas(client, "farm", "first")


@simulated(idle, seeds=[1], count=1)
async def test_invalid_declaration_is_refused(cluster):
    client = cluster.client()
    for options in ({"formats": {"x": "money"}}, {"formats": {"y": "time"}, "of": line(str)}):
        with pytest.raises(DefinitionError, match="formats: "):
            client.table("farm", "lines", **options)
    for text in ("{", "[]", '{"properties": 1}', '{"anyOf": 1}', json.dumps({"default": "x" * 70_000})):
        with pytest.raises(InvalidRequest, match="JSON Schema"):
            await update_many(client.unary, "farm", [], formats=TableFormats(table="lines", fields={"x": text}))


@simulated(idle, seeds=[1], count=1)
async def test_path_declares_a_nested_decimal(cluster):
    client = cluster.client()
    for number, (path, nest, cell) in enumerate(
        [
            ("x.tip", lambda text: {"tip": text}, "x ->> 'tip'"),
            ("x[].tip", lambda text: [{"tip": text}], "x ->> '$[0].tip'"),
            ("x.*", lambda text: {"tea": text}, "x ->> 'tea'"),
        ]
    ):
        rows = [nest("120.00"), nest("9.50")]
        await write(client.table("farm", f"plain{number}", formats={path: "decimal"}), *rows)
        await write(client.table("farm", f"typed{number}", of=line(Any), formats={path: "decimal"}), *rows)
        await write(client.table("farm", f"later{number}"), *rows)
        await update_many(client.unary, "farm", [], formats=table_formats(f"later{number}", {path: "decimal"}))
        for name in (f"plain{number}", f"typed{number}", f"later{number}"):
            assert [1, 0] == await found(client, f"select id from {name} order by {cell}", name), name
            assert {path: "decimal"} == formats_in(await declared_schemas(client, "farm", name))


@simulated(idle, seeds=[1], count=1)
async def test_name_with_a_dot_also_declares_that_field(cluster):
    table = cluster.client().table("farm", "lines", formats={"net.eur": "decimal"})
    await table.insert_many([{"id": 0, "net.eur": "120.00", "net": 1}, {"id": 1, "net.eur": "9.50", "net": 2}])
    assert [1, 0] == await found(cluster.client(), 'select id from lines order by "net.eur"')
    assert [1] == [row["id"] for row in await table.select(("net", ">", 1))]
