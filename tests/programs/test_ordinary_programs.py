"""The most ordinary program that meets each new refusal, wait, remembered call or changed result of this release.

Each must pass on the previous release too (`python -m tests.previous --ordinary`), so use only that release's API. The
comment above a group names the change that could break it.
"""

import asyncio
import base64
import json
import signal
import stat
import uuid
import warnings
from collections import Counter
from dataclasses import dataclass

import aiohttp
import pytest

from crdtmesh.edge.contracts.generators.python_classes import generated
from crdtmesh.edge.contracts.proto_files import read_protos
from crdtmesh.sdk import (
    CallError,
    Client,
    Context,
    ORSet,
    PNCounter,
    PNCounterMap,
    Refused,
    Retry,
    System,
    action,
    applies,
    follows,
    timer,
)
from crdtmesh.testing import ActorTestKit, check_actor
from tests.e2e.cli import crdtmesh, eventually
from tests.e2e.cluster.remote_systems_helpers import founded
from tests.e2e.conftest import hosted, linked, nodes
from tests.e2e.sites import local
from tests.e2e.watch import status

__all__ = ["nodes"]


def shop(stock_state=dict):
    """Returns a system whose actor `stock` counts how often each item is taken."""
    system = System("shop")

    @system.actor("stock", state=stock_state)
    class Stock:
        @action
        def take(self, ctx: Context, item: str) -> int:
            if stock_state is dict:
                ctx.state[item] = ctx.state.get(item, 0) + 1
            else:
                ctx.state.increment(item)
            return ctx.state[item]

        @action
        def taken(self, ctx: Context) -> dict:
            return dict(ctx.state)

    return system, Stock


async def taken(kit):
    await kit.settle()
    return await kit.invoke("shop", "stock", "taken")


async def call(kit, origin, actor, name, argument=None):
    """Runs an action as a client's call, a durable call or a job."""
    if origin == "client":
        await kit.invoke("shop", actor, name, argument)
    elif origin == "durable":
        await kit.send("shop", actor, name, argument, call_id=uuid.uuid4().hex)
    else:
        await kit.submit("shop", actor, name, argument)
    await kit.settle()


origins = pytest.mark.parametrize("origin", ["client", "durable", "job"])
stock_states = pytest.mark.parametrize("stock_state", [dict, PNCounterMap])


# --- A named call keeps its id after `unknown`, also in a turn without an id.


@origins
@stock_states
async def test_equal_named_calls_are_all_applied(origin, stock_state):
    system, stock = shop(stock_state)

    @system.actor("till")
    class Till:
        @action
        async def sell(self, ctx: Context) -> None:
            named = ctx.actor(stock, "stock", operation_id="take")
            await named.take("in turn")
            await named.take("in turn")
            await asyncio.gather(named.take("at once"), named.take("at once"))

    async with ActorTestKit.running(system) as kit:
        for _ in range(2):
            await call(kit, origin, "till", "sell")
        assert {"in turn": 4, "at once": 4} == await taken(kit)


async def test_named_call_reaches_a_stateless_actor_and_returns_a_large_result():
    system = System("shop")

    @system.actor("printer")
    class Printer:
        @action
        def page(self, ctx: Context) -> str:
            return "x" * 100_000

    @system.actor("till")
    class Till:
        @action
        async def size(self, ctx: Context) -> int:
            return len(await ctx.actor(Printer, "printer", operation_id="page").page())

    async with ActorTestKit.running(system) as kit:
        assert 100_000 == await kit.invoke("shop", "till", "size")


async def test_named_read_sees_a_change_after_a_cancelled_read():
    system, stock = shop()

    @system.actor("till")
    class Till:
        @action
        async def watch(self, ctx: Context) -> list[dict]:
            named = ctx.actor(stock, "stock", operation_id="poll")
            poll = asyncio.ensure_future(named.taken())
            await asyncio.sleep(0)
            poll.cancel()
            before = await named.taken()
            await ctx.actor(stock, "stock").take("milk")
            return [before, await named.taken()]

    async with ActorTestKit.running(system) as kit:
        assert [{}, {"milk": 1}] == await kit.invoke("shop", "till", "watch")


# --- An uncaught `unknown` of a nested call stays `unknown`.


async def test_uncaught_refusal_of_a_nested_call_is_not_applied():
    system = System("shop")

    @system.actor("stock", state=dict)
    class Stock:
        @action
        def take(self, ctx: Context) -> None:
            raise Refused("sold_out", "no milk")

    @system.actor("till")
    class Till:
        @action
        async def sell(self, ctx: Context) -> None:
            await ctx.actor(Stock, "stock").take()

    async with ActorTestKit.running(system) as kit:
        with pytest.raises(CallError, match="no milk") as raised:
            await kit.invoke("shop", "till", "sell")
        assert "not_applied" == raised.value.outcome


# --- The routes and effects of a stateless actor behind a nested call are applied once.


@origins
async def test_each_nested_call_of_a_stateless_actor_has_its_own_route_and_effect(origin):
    system, _ = shop()

    @system.actor("picker")
    class Picker:
        @action
        def pick(self, ctx: Context):
            ctx.effect("stock", "take", "bag", keep=True)
            return ctx.pipe("stock", "take", "milk")

    @system.actor("till")
    class Till:
        @action
        async def sell(self, ctx: Context) -> None:
            for _ in range(3):
                await ctx.actor(Picker, "picker").pick()

    async with ActorTestKit.running(system) as kit:
        for _ in range(2):
            await call(kit, origin, "till", "sell")
        assert {"milk": 6, "bag": 6} == await taken(kit)


# --- An event has the same id in every attempt.


@dataclass
class Sold:
    item: str


async def test_equal_events_each_make_their_nested_call():
    system, stock = shop()

    @system.actor("order", unnamed=True, state=dict, history="30d")
    class Order:
        @action
        def sell(self, ctx: Context, item: str) -> None:
            ctx.emit(Sold(item))

        @applies
        def sold(self, state: dict, event: Sold) -> None:
            state["item"] = event.item

    @system.actor("shipping", state=dict)
    class Shipping:
        @follows("order")
        async def sold(self, ctx: Context, event: Sold) -> None:
            await ctx.actor(stock, "stock").take(event.item)

    async with ActorTestKit.running(system) as kit:
        for order in "112":
            await kit.invoke("shop", order, "sell", "milk", parent="order")
        await kit.advance("1m")
        assert {"milk": 3} == await taken(kit)


# --- A job's nested calls have holds, and a dead letter's nested call may be refused.


@stock_states
@pytest.mark.parametrize("origin", ["durable", "job"])
async def test_dead_letter_is_retried_the_next_day_without_force(origin, stock_state):
    system, stock = shop(stock_state)
    declined = {"piano"}

    @system.actor("till")
    class Till:
        @action(retry=Retry(attempts=1))
        async def sell(self, ctx: Context, item: str) -> None:
            await ctx.actor(stock, "stock").taken()
            await ctx.actor(stock, "stock").take(item)
            if item in declined:
                raise ConnectionError("the bank does not respond")
            await ctx.actor(stock, "stock").take("receipt")

    async with ActorTestKit.running(system) as kit:
        for item in ["piano", *["milk"] * 20]:
            await call(kit, origin, "till", "sell", item)
        await kit.advance("1d")
        declined.clear()
        await kit.retry_calls(*[each.id for each in await kit.dead_letters()])
        await kit.advance("1m")
        assert {"piano": 1, "milk": 20, "receipt": 21} == await taken(kit)


@pytest.mark.long
async def test_long_job_resumes_from_its_checkpoint():
    system, stock = shop()
    checkpoint = 0

    @system.actor("importer")
    class Importer:
        @action(retry=Retry(attempts=2, backoff="1s"))
        async def run(self, ctx: Context) -> None:
            nonlocal checkpoint
            for row in range(checkpoint, 1_700):
                await ctx.actor(stock, "stock").take(str(row))
                if row % 100 == 0:
                    checkpoint = row
                if row == 1_590 and ctx.attempt == 1:
                    raise ConnectionError("the supplier does not respond")

    async with ActorTestKit.running(system, timeout=300) as kit:
        await kit.submit("shop", "importer", "run")
        await kit.advance("1m")
        assert {1: 1_700} == Counter((await taken(kit)).values())


# --- A route of stored work waits if its target cannot read it.


async def test_clients_pipe_with_an_unreadable_argument_fails_at_once():
    system = System("shop")

    @system.actor("books")
    class Books:
        @action
        def book(self, ctx: Context, sold: Sold) -> str:
            return sold.item

    @system.actor("till")
    class Till:
        @action
        def sell(self, ctx: Context) -> dict:
            return ctx.pipe("books", "book", {"name": "milk"})

    async with ActorTestKit.running(system) as kit:
        with pytest.raises(CallError, match="item"):
            await kit.invoke("shop", "till", "sell")


# --- An id of hexadecimal digits belongs to its action.


@stock_states
async def test_hexadecimal_id_is_applied_once_by_a_call_and_its_durable_retry(stock_state):
    system, _ = shop(stock_state)
    operation_id = uuid.uuid4().hex
    async with ActorTestKit.running(system) as kit:
        for _ in range(2):
            assert 1 == await kit.invoke("shop", "stock", "take", "milk", operation_id=operation_id)
        await kit.send("shop", "stock", "take", "milk", operation_id=operation_id)
        assert {"milk": 1} == await taken(kit)


# --- An expired instance is refused to `existing=True`, runs no timers, and starts again with `init`.


@pytest.mark.parametrize("state", [dict, ORSet])
async def test_instance_with_a_ttl_exists_and_ticks_before_its_first_write(state):
    system = System("shop")
    ticks = []

    @system.actor("cart", unnamed=True, state=state, ttl="1h")
    class Cart:
        @action
        def size(self, ctx: Context) -> int:
            return len(ctx.state)

        @timer(every=60)
        def remind(self, ctx: Context) -> None:
            ticks.append(ctx.now)

    async with ActorTestKit.running(system) as kit:
        await kit.spawn("shop", "ann", parent="cart")
        await kit.advance("330s")
        assert 0 == await kit.invoke("shop", "ann", "size", parent="cart", existing=True)
        assert 5 == len(ticks)


@pytest.mark.parametrize("state", [dict, ORSet])
async def test_instance_lives_while_it_is_written_and_then_starts_empty(state):
    system = System("shop")

    @system.actor("cart", unnamed=True, state=state, ttl="1m")
    class Cart:
        @action
        def add(self, ctx: Context, item: str) -> int:
            ctx.state.update({item: 1})
            return len(ctx.state)

    async with ActorTestKit.running(system) as kit:
        for count in range(1, 6):
            assert count == await kit.invoke("shop", "ann", "add", str(count), parent="cart", existing=count > 1)
            await kit.advance("50s")
        await kit.advance("11s")
        assert 1 == await kit.invoke("shop", "ann", "add", "milk", parent="cart")


# --- An expired value stays while open work has a record in it.


async def test_dead_letter_does_not_keep_an_expired_cart_visible():
    system = System("shop")

    @system.actor("cart", unnamed=True, state=dict, ttl="1m")
    class Cart:
        @action
        def add(self, ctx: Context, item: str) -> list[str]:
            ctx.state[item] = 1
            return list(ctx.state)

    @system.actor("till")
    class Till:
        @action
        async def sell(self, ctx: Context) -> None:
            await ctx.actor(Cart, "ann").add("piano")
            raise ConnectionError("the bank does not respond")

    async with ActorTestKit.running(system) as kit:
        await kit.submit("shop", "till", "sell")
        await kit.advance("1h")
        assert await kit.state.get("shop", "ann", parent="cart") is None
        assert ["milk"] == await kit.invoke("shop", "ann", "add", "milk", parent="cart")


# --- `check_actor` reports a handler's exception.


def test_check_passes_an_actor_that_raises_a_key_error():
    system = System("shop")

    @system.actor("visits", state=PNCounter)
    class Visits:
        @action
        def leave(self, ctx: Context) -> None:
            if ctx.state.value % 2:
                raise KeyError("nobody is here")
            ctx.state.increment()

    checked = []
    with warnings.catch_warnings(action="ignore"):
        check_actor(system, Visits, invariant=lambda state, calls: checked.append(state) or state.value >= 0)
    assert checked


# --- `strftime` is converted only where it is compared with a number.


@dataclass
class Receipt:
    at: str = ""


async def test_report_filters_and_groups_by_month():
    system = System("shop")

    @system.actor("sale", unnamed=True, state=Receipt)
    class Sale:
        @action
        def pay(self, ctx: Context, at: str) -> None:
            ctx.state.at = at

    async with ActorTestKit.running(system) as kit:
        for at in ("2030-02-03T07:15:00", "2030-02-09T09:30:00", "2030-11-24T17:05:00"):
            await kit.invoke("shop", at[5:10], "pay", at, parent="sale")
        async with kit.live("shop", parent="sale", of=Receipt) as sales:
            for month in (2, "02"):
                assert [{"n": 2}] == sales.sql("SELECT count(*) AS n FROM sale WHERE strftime('%m', at) = ?", month)
            late = sales.sql("SELECT name FROM sale WHERE strftime('%H', at) BETWEEN 9 AND 17 ORDER BY name")
            months = sales.sql("SELECT strftime('%m', at) AS month, count(*) AS n FROM sale GROUP BY 1 ORDER BY 1")
    assert [{"name": "02-09"}, {"name": "11-24"}] == late
    assert [{"month": "02", "n": 2}, {"month": "11", "n": 1}] == months


# --- A file that root replaces keeps its owner and mode.


@pytest.mark.e2e
async def test_rotated_storage_key_is_private_and_opens_the_store(nodes, tmp_path):
    key = tmp_path / "storage.key"
    await crdtmesh("keys", "generate", "--storage", str(key))
    node = await nodes.start("a", "--storage-key-file", str(key))
    await crdtmesh("state", "update", "shop/sold", "increment", "1", "--type", "PNCounter", endpoint=node.grpc)
    await node.stop()
    before = key.read_text()
    await crdtmesh("keys", "rotate", "--storage", str(key))
    await node.start()

    assert before != key.read_text()
    assert 0o600 == stat.S_IMODE(key.stat().st_mode)
    assert "1" == (await crdtmesh("state", "get", "shop/sold", endpoint=node.grpc)).out.strip()


# --- A pause holds the durable calls of other clusters.


@pytest.mark.e2e
async def test_sites_calls_pass_the_pause_of_another_actor_and_arrive_after_a_resume(tmp_path_factory):
    async with founded(tmp_path_factory.mktemp("c")) as company:
        address = await company.line.to(company.office, 0)
        nodes = await asyncio.gather(company.office.add("o1"), company.shop.add("s1", "--remote", f"office={address}"))
        async with Client(local(nodes[0])) as office, Client(local(nodes[1])) as till:
            await office.invoke("office", "ledger", "book", "opening")
            await office.pause_calls("office", "desk")
            await till.send("office", "desk", "file", "filed", delay=0)
            await till.invoke("shop", "till", "sell", "sold")
            await company.until_booked("sold")
            await office.resume_calls("office", "desk")
            await company.until_booked("filed")


# --- Protobuf data is printed with its fields, and a shared `Idempotency-Key` is refused.

CONTRACT = """
syntax = "proto3";
package alarms;
import "google/api/annotations.proto";
message Alarm { string reason = 1; int32 count = 2; }
service Alarms { rpc Open(Alarm) returns (Alarm) { option (google.api.http) = { post: "/v1/alarms" body: "*" }; } }
"""
ALARMS = """
from crdtmesh.sdk import System, action
from alarms_pb2 import Alarm

system = System("lab")

@system.actor("Alarms", state=Alarm)
class Alarms:
    @action
    def Open(self, ctx, alarm: Alarm) -> Alarm:
        ctx.state = Alarm(reason=alarm.reason, count=ctx.state.count + 1)
        return ctx.state
"""


@pytest.mark.e2e
async def test_contracts_request_is_retried_and_its_state_restored_from_a_dump(nodes, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "alarms.proto").write_text(CONTRACT)
    for name, text in generated(read_protos(tmp_path / "alarms.proto")).items():
        (tmp_path / name).write_text(text)
    (tmp_path / "alarm_actors.py").write_text(ALARMS)
    settings = ("--protos", str(tmp_path / "alarms.proto"), "--system", "lab")
    node = await nodes.start("a", *settings, "--actors", "alarm_actors:system")
    assert await eventually(lambda: hosted([node]))

    async def count(key, reason):
        url, headers = f"http://{node.http}/v1/alarms", {"Idempotency-Key": key}
        async with aiohttp.request("POST", url, json={"reason": reason}, headers=headers) as response:
            return (await response.json())["count"]

    assert [1, 1] == [await count("1", "open at 9:00"), await count("1", "open at 9:01")]
    dump = json.loads((await crdtmesh("state", "get", "lab/Alarms", endpoint=node.grpc)).out)
    assert b"open at 9:00" in base64.b64decode(dump["base64"])
    assert 2 == await count("2", "smoke")
    async with Client(node.grpc) as client:
        await client.state.swap("lab", "Alarms", dump)
    assert 2 == await count("3", "smoke")


# --- The nested call of an attempt that has outlived its node's majority is refused if its work has ended.

PACKING = """
import asyncio, pathlib
from crdtmesh.sdk import Retry, System, action

system = System("shop")

@system.actor("stock", state=dict)
class Stock:
    @action
    def take(self, ctx, item: str) -> int:
        ctx.state[item] = ctx.state.get(item, 0) + 1
        return ctx.state[item]

    @action
    def taken(self, ctx) -> dict:
        return ctx.state

@system.actor("packer", concurrent=True)
class Packer:
    @action(retry=Retry(1))
    async def pack(self, ctx) -> None:
        await ctx.actor("shop", "stock").take("box")
        while not pathlib.Path("label").exists():
            await asyncio.sleep(0.05)
        await ctx.actor("shop", "stock").take("stamp")

    @action
    async def fill(self, ctx) -> None:
        for _ in range(11):
            await asyncio.gather(*(ctx.actor("shop", "stock").take("nail") for _ in range(100)))
"""


@pytest.mark.e2e
async def test_durable_call_continues_at_a_busy_actor_after_a_short_outage(nodes, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "packing.py").write_text(PACKING)
    node = await nodes.start("a", "--expected-nodes", "3", "--actors", "packing:system")
    others = await asyncio.gather(*(nodes.start(name, "--expected-nodes", "3", join=node) for name in "bc"))

    async def is_ready():
        return await linked([node, *others]) and await hosted([node]) and len((await status(node)).majority.voters) == 3

    assert await eventually(is_ready)
    async with Client(node.grpc) as client:

        async def has_taken(**amounts):
            return amounts == await client.invoke("shop", "stock", "taken")

        await client.send("shop", "packer", "pack", delay=0)
        assert await eventually(lambda: has_taken(box=1))
        for other in others:
            other.signal(signal.SIGSTOP)
        await asyncio.sleep(3)
        for other in others:
            other.signal(signal.SIGCONT)
        await client.send("shop", "packer", "fill", delay=0)
        assert await eventually(lambda: has_taken(box=1, nail=1_100))
        (tmp_path / "label").touch()
        assert await eventually(lambda: has_taken(box=1, nail=1_100, stamp=1))


# --- A new node that has met a member waits for it, and a setting below a table gets a warning.


@pytest.mark.e2e
async def test_non_voter_restarts_alone_with_a_setting_below_a_table(nodes, tmp_path):
    (tmp_path / "laptop.toml").write_text('[ttl]\nttl_wait_s = "1h"\n')
    server = await nodes.start("server")
    laptop = await nodes.start("laptop", "--votes", "false", "--config", str(tmp_path / "laptop.toml"), join=server)

    async def increment():
        ran = await crdtmesh(
            "state", "update", "shop/sold", "increment", "1", "--type", "PNCounter", endpoint=laptop.grpc
        )
        return ran.out.strip()

    assert "1" == await increment()
    await asyncio.gather(server.kill(), laptop.kill())
    await laptop.start()
    assert "2" == await increment()
