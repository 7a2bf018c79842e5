"""What a handler's further calls take over from its own call: no identity, but the trace and the target's limit."""

import asyncio
import contextlib

import pytest

from crdtmesh.common.call_metadata import CALL_ID_METADATA, SCOPE_METADATA, TICK_METADATA
from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.runtime.origins import ROUTE_ID_PREFIXES
from crdtmesh.runtime.state.durable_calls import turn_name
from crdtmesh.sdk import Context, Retry, System, action, listens
from crdtmesh.sdk.actors.context.passed_metadata import ClientCalls
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.testing import ActorTestKit

RUNNING = {OPERATION_METADATA: "j", CALL_ID_METADATA: "c", SCOPE_METADATA: "s", TICK_METADATA: "noon"}
ITEMS = ["milk", "rice", "tea"]
TRACE = "12" * 16

system = System("shop")


@system.actor("orders")
class Orders:
    @action
    def by_effect(self, ctx: Context) -> None:
        for item in ITEMS:
            ctx.effect("ledger", "book", item, keep=True, metadata={**ctx.metadata, "line": item})

    @action(retry=Retry(2, backoff="1s"))
    async def by_client(self, ctx: Context) -> None:
        for item in ITEMS:
            await ctx.client.invoke("shop", "ledger", "book", item, metadata=ctx.metadata)
        if ctx.attempt == 1:
            raise ConnectionError

    @action
    def by_blocking_client(self, ctx: Context) -> None:
        for item in ITEMS:
            ctx.blocking_client.send("shop", "ledger", "book", item, delay=0, metadata=ctx.metadata)

    @action
    async def fan_out(self, ctx: Context):
        await ctx.actor("shop", "ledger").trace("nested")
        await ctx.client.send("shop", "ledger", "trace", "send")
        await ctx.client.submit("shop", "orders", "relay", "submit")
        await ctx.client.publish("shop", "news", "publish", keep=True)
        await ctx.client.publish("shop", "news", "plain message")
        ctx.broadcast("news", "message", keep=True, answers="relay")
        ctx.submit("orders", "relay", "job", answers="relay")
        return ctx.pipe("ledger", "trace", "pipe")

    @action
    def relay(self, ctx: Context, hop: str) -> str:
        ctx.effect("ledger", "trace", hop, keep=True)
        return f"reply to {hop}"


@system.actor("ledger", state=dict)
class Ledger:
    @action
    def book(self, ctx: Context, item: str) -> None:
        ctx.state[item] = ctx.state.get(item, 0) + 1

    @action
    @listens("news")
    def trace(self, ctx: Context, hop: str) -> str:
        ctx.state[hop] = ctx.metadata.get("traceparent", "")[3:35]
        return f"reply to {hop}"


@system.actor("printer")
class Printer:
    running = 0

    @action
    def render(self, ctx: Context):
        return ctx.forward("printer", "print")

    @action(limit=1)
    async def print(self, ctx: Context) -> int:
        self.running += 1
        count = self.running
        await asyncio.sleep(0.05)
        self.running -= 1
        return count


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({"metadata": RUNNING}, {TICK_METADATA: "noon"}),
        ({"metadata": RUNNING, "operation_id": "j"}, {TICK_METADATA: "noon", OPERATION_METADATA: "j"}),
        ({"metadata": RUNNING, "call_id": "c"}, {TICK_METADATA: "noon", CALL_ID_METADATA: "c"}),
        ({"metadata": {**RUNNING, OPERATION_METADATA: "own"}}, {TICK_METADATA: "noon", OPERATION_METADATA: "own"}),
        ({"metadata": {OPERATION_METADATA: "j"}}, {OPERATION_METADATA: "j"}),
    ],
)
def test_effect_loses_only_a_copied_identity(options, expected):
    context = Context(None, metadata=RUNNING)
    context.effect("ledger", "book", **options)
    assert expected == dict(context.asks.workflow.effects[0].request.metadata)


def test_handlers_retry_of_a_failed_client_call_has_the_same_id():
    calls, ids = ClientCalls(ActorRef("shop", "orders"), RUNNING), []
    for target, fails in (("ledger", False), ("ledger", True), ("ledger", False), ("stock", False)):
        with contextlib.suppress(TimeoutError), calls.calling(RUNNING, ActorRef("shop", target), "book") as metadata:
            ids.append(metadata[OPERATION_METADATA])
            if fails:
                raise TimeoutError
    assert ["j", ids[1], ids[1], "j"] == ids
    assert "j" != ids[1]


@pytest.mark.slow
@pytest.mark.parametrize("way", ["by_effect", "by_client", "by_blocking_client"])
async def test_job_that_passes_on_its_metadata_has_each_call_applied_once(way):
    async with ActorTestKit.running(system) as kit:
        await kit.submit("shop", "orders", way)
        await kit.advance("5s")
        assert dict.fromkeys(ITEMS, 1) == await kit.invoke("shop", "ledger", "get")


@pytest.mark.slow
async def test_trace_reaches_every_handler_that_a_request_causes():
    hops = ["nested", "send", "submit", "publish", "plain message", "message", "job", "pipe"]
    async with ActorTestKit.running(system) as kit:
        await kit.invoke("shop", "orders", "fan_out", metadata={"traceparent": f"00-{TRACE}-{'34' * 8}-01"})
        await kit.settle()
        traces = await kit.invoke("shop", "ledger", "get")
    assert dict.fromkeys([*hops, "reply to message", "reply to job"], TRACE) == traces


@pytest.mark.slow
async def test_routes_of_jobs_obey_the_limit_of_their_action():
    async with ActorTestKit.running(system) as kit:
        jobs = await asyncio.gather(*(kit.submit("shop", "printer", "render") for _ in range(3)))
        assert [1, 1, 1] == [await job.result() for job in jobs]


@pytest.mark.parametrize("prefix", ROUTE_ID_PREFIXES.values())
def test_client_call_does_not_copy_the_id_of_a_route(prefix):
    actor = ActorRef("shop", "orders")
    running = {OPERATION_METADATA: prefix + turn_name(actor, "order-7")}
    with ClientCalls(actor, running).calling(running, ActorRef("shop", "mail"), "send") as metadata:
        assert {} == metadata
