"""Ordinary programs that meet this release's changes to retries, names, tickets and JSON requests.

Each must pass on the previous release too (`python -m tests.previous --ordinary`), so use only that release's API.
"""

import aiohttp
import pytest

from crdtmesh.edge.contracts.generators.python_classes import generated
from crdtmesh.edge.contracts.proto_files import read_protos
from crdtmesh.sdk import Client, Context, RetryAfter, System, action
from crdtmesh.testing import ActorTestKit
from tests.e2e.cli import eventually
from tests.e2e.conftest import hosted, nodes

__all__ = ["nodes"]


# --- A route behind a nested call runs again if it only returns a value.


@pytest.mark.parametrize("origin", ["send", "submit"])
async def test_commands_behind_a_front_actor_run_once(origin):
    system, runs, outages = System("shop"), [], [RetryAfter("5s")]

    @system.actor("office", state=dict)
    class Office:
        @action
        def run(self, ctx: Context, command: str) -> int | None:
            runs.append(command)
            if command == "writes":
                ctx.state["count"] = 1
            return None if command == "returns nothing" else 1

    @system.actor("front")
    class Front:
        @action
        def run(self, ctx: Context, command: str) -> None:
            return ctx.forward("office", "run")

    @system.actor("refunds")
    class Refunds:
        @action
        async def refund(self, ctx: Context) -> None:
            assert 1 == await ctx.actor("shop", "front").run("writes")
            await ctx.actor("shop", "front").run("returns nothing")
            await ctx.actor(Front, "front").run("is declared to return nothing")
            if outages:
                raise outages.pop()
            runs.append("done")

    async with ActorTestKit.running(system) as kit:
        await getattr(kit, origin)("shop", "refunds", "refund", delay="1s")
        await kit.advance("20s")

    assert ["writes", "returns nothing", "is declared to return nothing", "done"] == runs


# --- An expired instance loses its record while open work holds its value.


async def test_name_alone_reaches_an_expired_cart_whose_pipe_waits():
    system, steps, outages = System("shop"), [], [RetryAfter("1m")]

    @system.actor("cart", unnamed=True, state=dict, ttl="10s")
    class Cart:
        @action
        def put(self, ctx: Context, item: str) -> list[str]:
            ctx.state[item] = 1
            return sorted(ctx.state)

        @action
        def check_out(self, ctx: Context):
            steps.append("charged")
            return ctx.pipe("warehouse", "ship", sorted(ctx.state))

    @system.actor("warehouse", state=dict)
    class Warehouse:
        @action
        def close(self, ctx: Context) -> None:
            ctx.effect("ann", "check_out", keep=True)

        @action
        def ship(self, ctx: Context, items: list[str]) -> None:
            if outages:
                raise outages.pop()
            steps.extend(items)

    async with ActorTestKit.running(system) as kit:
        await kit.actor(Cart, "ann").put("milk")
        await kit.invoke("shop", "warehouse", "close")
        await kit.advance("30s")
        assert ["tea"] == await kit.invoke("shop", "ann", "put", "tea")
        await kit.advance("1m")

    assert ["charged", "milk"] == steps


# --- In a contract, misread JSON is refused, and tickets with other patterns are other clients.

CONTRACT = """
syntax = "proto3";
message Address { string street = 1; }
message Order { Address address = 1; bytes signature = 2; int32 sent_s = 3; }
service Orders { rpc Place(Order) returns (Order); }
"""
ACTORS = """
from crdtmesh.sdk import System, action
from orders_pb2 import Order

system = System("shop")

@system.actor("Orders", state=Order)
class Orders:
    @action
    def Place(self, ctx, order: Order) -> Order:
        ctx.state = order
        return order
"""
ORIGIN = "https://shop.example"


async def test_browser_retries_an_unusual_request_with_a_renewed_ticket(nodes, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    contract = tmp_path / "orders.proto"
    contract.write_text(CONTRACT)
    for name, text in {**generated(read_protos(contract)), "ordering.py": ACTORS}.items():
        (tmp_path / name).write_text(text)
    settings = ("--protos", str(contract), "--system", "shop", "--origin-allow", ORIGIN)
    node = await nodes.start("a", *settings, "--actors", "ordering:system")
    assert await eventually(lambda: hosted([node]))

    async with Client(node.grpc) as client:
        for sent_s in (1, 2):
            ticket = await client.ticket("shop/Orders", call=True, ttl=60 * sent_s)
            headers = {"Origin": ORIGIN, "Authorization": f"Bearer {ticket}", "Idempotency-Key": "1"}
            order = {"address": [], "signature": "aGVs\nbG8h", "sentS": sent_s}
            async with aiohttp.request(
                "POST", f"http://{node.http}/Orders/Place", json=order, headers=headers
            ) as reply:
                assert {"address": {}, "signature": "aGVsbG8h", "sentS": 1} == await reply.json()
