"""The order in which durable calls start, for each kind of sender: docs/guides/durable-work.md, "Order"."""

import asyncio
import re
from pathlib import Path

import pytest

from crdtmesh.sdk import Context, System, action, follows, listens
from crdtmesh.wire.tags import EFFECTS_MAX
from tests.kinds.actors import SYSTEM, simulate
from tests.kinds.table import FAMILIES

pytestmark = pytest.mark.slow


class Numbers:
    """A system whose senders pass consecutive numbers to ledgers, and the order in which each ledger got them."""

    def __init__(self, sender, target="single-writer"):
        self.system = System(SYSTEM)
        self.sent = sent = []
        self.received = received = {}

        @self.system.actor("ledger", unnamed=True, **FAMILIES[target])
        class Ledger:
            @action
            def take(self, ctx, number: int):
                received.setdefault(ctx.actor, []).append(number)

        @self.system.actor("sender", **FAMILIES[sender])
        class Sender:
            @action
            def send(self, ctx, count: int, ledgers: str = "a", topic: str = ""):
                for _ in range(count):
                    sent.append(len(sent))
                    for name in ledgers:
                        ctx.effect(Ledger.take, sent[-1], name=name, keep=True)
                if topic:  # a stateless turn then stores its calls in the topic's shard
                    ctx.broadcast(topic, "sent")


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("sender", "target"), list(zip(FAMILIES, [*list(FAMILIES)[-2::-1], "CRDT"], strict=True)))
def test_calls_of_simultaneous_turns_start_in_order_at_every_node(sender, target):
    numbers = Numbers(sender, target)

    async def scenario(cluster):
        client = cluster.client("n1")
        await cluster.advance(1)
        arguments = [{"count": 2, "ledgers": "abcd", "topic": topic} for topic in ("", "x", "y", "", "x", "")]
        await asyncio.gather(*[client.invoke(SYSTEM, "sender", "send", each) for each in arguments])
        await cluster.advance(2)

    simulate(scenario, numbers.system, nodes=3)

    assert {name: list(range(12)) for name in "abcd"} == numbers.received


@pytest.mark.long
@pytest.mark.parametrize(("sender", "is_restarted"), [("single-writer", False), ("stateless", True)])
def test_most_calls_that_a_turn_may_request_start_in_order(sender, is_restarted):
    numbers = Numbers(sender)

    async def scenario(cluster):
        client = cluster.client()
        if is_restarted:
            await client.pause_calls(SYSTEM, "ledger")
        await client.invoke(SYSTEM, "sender", "send", {"count": EFFECTS_MAX})
        if is_restarted:
            cluster.restart("n1")
            await cluster.recover()
            await client.resume_calls(SYSTEM, "ledger")
        await cluster.advance(5)

    simulate(scenario, numbers.system, nodes=1)

    assert {"a": list(range(EFFECTS_MAX))} == numbers.received


def test_calls_for_the_backlog_of_a_projection_start_in_the_order_of_its_events():
    numbers = Numbers("stateless")

    @numbers.system.actor("source", **FAMILIES["history"])
    class Source:
        @action
        def store(self, ctx, number: int):
            ctx.state["number"] = number

    @numbers.system.actor("projection", state=dict)
    class Projection:
        @follows("source", from_start=True)
        def pass_on(self, ctx, event: int):
            ctx.effect("a", "take", event, parent="ledger", keep=True)

    async def scenario(cluster):
        client = cluster.client()
        await client.pause_calls(SYSTEM, "projection")
        for number in range(30):
            await client.invoke(SYSTEM, "source", "store", number)
        await client.resume_calls(SYSTEM, "projection")
        await cluster.advance(10)

    simulate(scenario, numbers.system, nodes=1)

    assert {"a": list(range(30))} == numbers.received


def test_remedy_of_the_manual_keeps_the_order_across_a_retry():
    page = (Path(__file__).parents[2] / "docs/guides/durable-work.md").read_text()
    program = re.search(r"## Order\n.*?```python\n(.*?)```", page, re.DOTALL)[1]
    system, attempts = System(SYSTEM), []

    async def notify(parcel, status):
        attempts.append(status)
        if len(attempts) == 1:
            raise ConnectionError

    async def scenario(cluster):
        for status in ("packed", "shipped", "delivered"):
            await cluster.client().invoke(SYSTEM, "p1", "move", status, parent="parcel")
        await cluster.advance(10)

    exec(program, {"system": system, "notify": notify, "Context": Context, "action": action, "listens": listens})
    simulate(scenario, system, nodes=1)

    assert ["packed", "packed", "shipped", "delivered"] == attempts
