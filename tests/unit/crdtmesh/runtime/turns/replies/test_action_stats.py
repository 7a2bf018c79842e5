"""Each call of a declared action is counted once, and nothing that a caller names becomes a label."""

import asyncio
import contextlib

from crdtmesh.observability.actions import action_families
from crdtmesh.runtime.turns.replies.action_stats import ACTIONS_MAX
from crdtmesh.sdk import CallError, Context, System, action
from crdtmesh.testing import ActorTestKit
from tests.unit.crdtmesh.runtime.mesh import ECHO, Node, definition, deliver, link


def outcomes(node: Node) -> dict[str, int]:
    counts = node.runtime.action_stats.counts.values()
    return {error: count for each in counts for error, count in each.outcomes.items() if count}


async def test_metrics_have_the_calls_failures_and_durations_of_declared_actions() -> None:
    system = System("shop")
    released = asyncio.Event()

    @system.actor("cart", unnamed=True, state=dict)
    class Cart:
        @action
        def share(self, ctx: Context, people: int) -> None:
            ctx.state["each"] = 6 // people

    @system.actor("printer")
    class Printer:
        @action
        async def render(self, ctx: Context) -> None:
            await released.wait()

    async with ActorTestKit.running(system) as kit:
        for name, called, people in (
            ("ann", "share", 2),
            ("bob", "share", 3),
            ("bob", "share", 0),
            ("bob", "made-up", 1),
        ):
            with contextlib.suppress(CallError):
                await kit.invoke("shop", name, called, people, parent="cart")
        await kit.submit("shop", "printer", "render")
        await kit.advance(2, wait=False)
        released.set()
        await kit.settle()
        calls, durations = action_families(kit._node.engine.runtime.action_stats.counts.values())

    assert {
        "shop/cart/share/": 2,
        "shop/cart/share/handler_error": 1,
        "shop/printer/render/": 1,
        "shop/printer/render/handler_error": 0,
    } == {"/".join(sample.labels.values()): sample.value for sample in calls.samples}
    buckets = {(sample.labels["action"], sample.labels.get("le")): sample.value for sample in durations.samples}
    assert [3, 0, 1] == [buckets["share", "0.001"], buckets["render", "1.0"], buckets["render", "2.5"]]


def test_turn_that_ends_after_its_timeout_is_counted_once() -> None:
    node = Node()
    host = node.connect(definition(ECHO))
    node.call(ECHO, "echo", timeout_ms=100)
    node.advance(200)
    host.run_all()
    assert {"timeout": 1} == outcomes(node)


def test_forwarded_call_is_counted_only_where_it_runs() -> None:
    a, b = Node("a"), Node("b")
    a.lose(a.connect(definition(ECHO)))
    host = b.connect(definition(ECHO))
    link(a, b)
    call = a.call(ECHO, "echo")
    deliver(a, b)
    host.run_all()
    deliver(a, b)
    a.reply(call)
    assert [{}, {"": 1}] == [outcomes(a), outcomes(b)]


def test_number_of_counted_actions_is_bounded() -> None:
    node = Node()
    node.connect(*(definition(ECHO._replace(name=f"echo-{number}")) for number in range(ACTIONS_MAX // 2)))
    assert ACTIONS_MAX == len(node.runtime.action_stats.counts)
