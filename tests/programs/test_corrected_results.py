"""Ordinary programs beside corrected results. They were right before, and must give the same results."""

import asyncio
import base64
import json
from dataclasses import dataclass
from datetime import date

import pycrdt
import pytest

import crdtmesh
from crdtmesh.edge.contracts.generators.python_classes import generated
from crdtmesh.edge.contracts.proto_files import read_protos
from crdtmesh.sdk import Client, Context, RetryAfter, System, YDocument, action, follows, timer
from crdtmesh.testing import ActorTestKit, simulated
from tests.e2e import cli
from tests.e2e.conftest import hosted, nodes
from tests.e2e.deployment.embedded_helpers import data, end_server, start_server

__all__ = ["data", "nodes", "start_server"]

pytestmark = pytest.mark.slow

WAYS = pytest.mark.parametrize("way", ["direct", "forward", "job"])
system = System("shop")


@system.actor("cart", unnamed=True, state=dict)
class Cart:
    @action
    def put(self, ctx: Context, item: str) -> None:
        ctx.state[item] = ctx.state.get(item, 0) + 1

    @action
    def pay(self, ctx: Context, item: str):
        ctx.state[item] = ctx.state.get(item, 0) + 1
        return ctx.pipe("front", "receipt", item)

    @action
    def close(self, ctx: Context, _: str) -> None:
        ctx.delete()

    @timer(every="2m")
    def remind(self, ctx: Context) -> None:
        ctx.state["reminders"] = 1


@system.actor("note", unnamed=True, state=YDocument)
class Note:
    @action
    def write(self, ctx: Context[YDocument], words: str) -> None:
        body = ctx.state.text("body")
        body += words

    @action
    def cut(self, ctx: Context[YDocument], start: str) -> None:
        del ctx.state.text("body")[: len(start.encode())]


@system.actor("front")
class Front:
    @action
    def put(self, ctx: Context, item: str):
        return ctx.forward("ann", "put", parent="cart")

    @action
    def close(self, ctx: Context, _: str):
        return ctx.forward("ann", "close", parent="cart")

    @action
    def write(self, ctx: Context, words: str):
        return ctx.forward("ann", "write", parent="note")

    @action
    def cut(self, ctx: Context, start: str):
        return ctx.forward("ann", "cut", parent="note")

    @action
    async def receipt(self, ctx: Context, item: str) -> str:
        await asyncio.sleep(1)
        return f"paid for {item}"


async def call(client, way, template, name, argument=""):
    """Runs an action of the instance `ann` in one of the three ways, and waits for its end."""
    if way == "direct":
        await client.invoke("shop", "ann", name, argument, parent=template)
    elif way == "forward":
        await client.invoke("shop", "front", name, argument)
    else:
        job = await client.submit("shop", "front", name, argument)
        await job.result()


@pytest.mark.sampled(1)
@WAYS
@simulated(system, seeds=1)
async def test_cart_is_read_and_listed_after_each_node_has_restarted(cluster, way):
    client = cluster.client()
    for node in ("n1", "n2", "n3"):
        await call(client, way, "cart", "put", "tea")
        await cluster.advance(2)
        cluster.crash(node)
        await cluster.recover()
    assert 3 == (await client.state.get("shop", "ann", parent="cart")).value["tea"]
    assert [3] == [entry.value["tea"] async for entry in client.state.list("shop", parent="cart")]


@pytest.mark.sampled(1)
@WAYS
@simulated(system, seeds=1)
async def test_cart_that_is_deleted_and_spawned_while_a_voter_is_down_stays_and_runs_its_timer(cluster, way):
    client = cluster.client("n1")
    cluster.crash("n3")
    await cluster.advance(30)
    await call(client, way, "cart", "put", "tea")
    await call(client, way, "cart", "close")
    await cluster.advance(1)
    await client.spawn("shop", "ann", parent="cart")
    await cluster.recover()
    await cluster.advance(30)
    assert ["ann"] == [each.name for each in await client.instances("shop")]
    await cluster.advance("3m")
    assert {"reminders": 1} == (await client.state.get("shop", "ann", parent="cart")).value


@simulated(system, seeds=1)
async def test_second_click_gets_the_result_of_a_pipe_that_is_running(cluster):
    client = cluster.client()

    async def click(after_s):
        await asyncio.sleep(after_s)
        return await client.invoke("shop", "ann", "pay", "tea", parent="cart", operation_id="order-1")

    assert ["paid for tea"] * 2 == await asyncio.gather(click(0), click(0.5))
    assert {"tea": 1} == (await client.state.get("shop", "ann", parent="cart")).value


@WAYS
async def test_handler_writes_and_deletes_whole_emojis(way):
    async with ActorTestKit.running(system) as kit:
        await call(kit, way, "note", "write", "😀 pay 🎉")
        await call(kit, way, "note", "cut", "😀 ")
        await call(kit, way, "note", "write", " 1250 euros")
        stored = await kit.state.get("shop", "ann", parent="note")
    editor = pycrdt.Doc()
    editor.apply_update(stored.value)
    assert "pay 🎉 1250 euros" == str(editor.get("body", type=pycrdt.Text))


async def test_projection_keeps_the_id_of_a_retried_event_and_gives_the_next_event_another():
    shop, keys = System("shop"), []

    @shop.actor("order", state=dict, history="30d")
    class Order:
        @action
        def place(self, ctx: Context, article: str) -> None:
            ctx.state["article"] = article

    @shop.actor("receipts", state=dict)
    class Receipts:
        @follows("order", from_start=True)
        def mail(self, ctx: Context, article: str) -> None:
            keys.append(ctx.operation_id)
            if len(keys) % 2:
                raise RetryAfter("5s")

    async with ActorTestKit.running(shop) as kit:
        for article in ("tea", "jam"):
            await kit.invoke("shop", "order", "place", article)
            await kit.advance("1m")
    tea, tea_again, jam, jam_again = keys
    assert tea == tea_again != jam == jam_again


@dataclass
class Sale:
    day: date | None = None


async def test_report_selects_subtracts_and_compares_unix_seconds():
    shop = System("shop")

    @shop.actor("sale", unnamed=True, state=Sale)
    class Sales:
        @action
        def book(self, ctx: Context[Sale], day: date) -> None:
            ctx.state.day = day

    columns = "strftime('%s', day) AS at, strftime('%s', day) - strftime('%s', '2030-01-01') AS age"
    async with ActorTestKit.running(shop) as kit:
        for day in (1, 2):
            await kit.actor(Sales, f"sale-{day}").book(date(2030, 1, day))
        async with kit.live("shop", parent="sale", of=Sale) as sales:
            for limit in ("strftime('%s', '2030-01-01')", "1893456000", "'1893456000'"):
                rows = sales.sql(f"SELECT {columns} FROM sale WHERE strftime('%s', day) > {limit}")
                assert [{"at": "1893542400", "age": 86_400}] == rows


@pytest.mark.e2e
async def test_embedded_node_keeps_serving_when_the_program_of_a_broken_release_becomes_its_owner(data, start_server):
    async with crdtmesh.embedded("home", data_dir=data) as script:
        old = await start_server("shop", 1, "live")
        await start_server("shop", "(", "live")
        await end_server(old)
        for _ in range(20):
            assert [1, "live"] == list(await script.invoke("shop", "bank", "account"))
            await asyncio.sleep(0.2)


ORDER = """
syntax = "proto3";
import "google/protobuf/any.proto";
message Order { int32 cents = 1; google.protobuf.Any payment = 2; }
"""

ORDERS = """
from card_pb2 import Card
from crdtmesh.sdk import System, action
from order_pb2 import Order

system = System("lab")

@system.actor("order", state=Order)
class Orders:
    @action
    def pay(self, ctx) -> int:
        ctx.state.cents += 250
        ctx.state.payment.Pack(Card(brand="debit"))
        return ctx.state.cents
"""


@pytest.mark.long
@pytest.mark.e2e
async def test_script_dumps_and_restores_a_state_with_an_any_of_another_file(nodes, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    protos = tmp_path / "protos"
    protos.mkdir()
    (protos / "order.proto").write_text(ORDER)
    (protos / "card.proto").write_text('syntax = "proto3"; message Card { string brand = 1; }')
    for name, text in {**generated(read_protos(protos)), "order_actors.py": ORDERS}.items():
        (tmp_path / name).write_text(text)
    node = await nodes.start("a", "--protos", str(protos), "--system", "lab", "--actors", "order_actors:system")
    assert await cli.eventually(lambda: hosted([node]))

    async with Client(node.grpc) as client:
        assert 250 == await client.invoke("lab", "order", "pay")
        dump = (await cli.crdtmesh("state", "get", "lab/order", endpoint=node.grpc)).out
        assert b"debit" in base64.b64decode(json.loads(dump)["base64"])
        assert 500 == await client.invoke("lab", "order", "pay")
        await client.state.swap("lab", "order", json.loads(dump))
        assert 500 == await client.invoke("lab", "order", "pay")
        await cli.crdtmesh("state", "update", "lab/order", "set", dump, endpoint=node.grpc)
        assert 500 == await client.invoke("lab", "order", "pay")


@simulated(system, seeds=[1], count=1)
async def test_table_with_codes_beside_numbers_is_queried_without_a_declaration(cluster):
    client = cluster.client()
    rows = [{"id": 1, "zip": "01067", "price": 2.1}, {"id": 2, "zip": "10115", "price": None}, {"id": 3, "zip": "8001"}]
    await client.table("shop", "towns").insert_many(rows)
    async with client.live("shop", parent="towns") as copy:
        assert [{"id": 1}] == copy.sql("select id from towns where price > 2 and zip < '1' order by zip")
        assert [{"last": "8001"}] == copy.sql("select max(zip) as last from towns where cast(zip as int) > 2000")
