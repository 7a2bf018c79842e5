"""A waiting message follows its topic to another method."""

import asyncio

import pytest

from crdtmesh.sdk import Context, Retry, System, action, listens
from tests.kinds.shop import deploy, simulate, wait

pytestmark = pytest.mark.slow


def books(methods, heard, *, is_template=False, fails=()):
    """Returns a release whose subscriber has these methods, each with its topics."""

    def method(name, topics):
        async def handle(self, ctx: Context, text: str) -> None:
            if text in fails:
                raise ValueError(text)
            await asyncio.sleep(0.05)
            heard.append((name, text))

        handle.__name__ = name
        handle = action(retry=Retry(attempts=1))(handle)
        for topic in topics:
            handle = listens(topic, in_order=True)(handle)
        return handle

    system = System("shop")
    members = {name: method(name, topics) for name, topics in methods.items()}
    system.actor("books", state=dict, unnamed=is_template)(type("Books", (), members))
    return system


@pytest.mark.sampled(1)
@pytest.mark.parametrize("is_template", [False, True])
@pytest.mark.parametrize("sales_method", ["note", "sell"])
def test_backlog_follows_its_topic(sales_method, is_template):
    heard = []

    async def scenario(cluster):
        client = cluster.client()
        if is_template:
            await client.spawn("shop", "main", parent="books")
        await client.publish("shop", "refunds", "r4", keep=True)
        await cluster.settle()
        cluster.stop("n1.host")
        await wait(2)
        for topic, text in [("refunds", "r1"), ("sales", "s1"), ("refunds", "r2")]:
            await client.publish("shop", topic, text, keep=True)
        cluster.restart(
            "n1.host", books({sales_method: ["sales"], "refund": ["refunds"]}, heard, is_template=is_template)
        )
        await cluster.recover()
        await client.publish("shop", "refunds", "r3", keep=True)
        await wait(2)
        await client.retry_calls(*[each.id for each in await client.kept_calls() if each.phase == "given up"])
        await wait(2)

    simulate(books({"note": ["sales", "refunds"]}, heard, is_template=is_template, fails=["r4"]), scenario)
    assert [*[("refund", f"r{n}") for n in (1, 2, 3, 4)], (sales_method, "s1")] == sorted(
        heard, key=lambda each: each[1][0]
    )


def test_backlog_is_not_passed_to_a_sibling_or_from_a_named_action():
    # Would be broken by delivering each waiting message to whichever method has its topic now.
    heard = []

    def release(methods):
        system = books(methods, heard)

        @system.actor("till")
        class Till:
            @action
            def ask(self, ctx: Context) -> None:
                ctx.broadcast("refunds", "for audit", action="audit", keep=True)

        return system

    async def scenario(cluster):
        client = cluster.client()
        await client.pause_calls("shop", "books")
        await client.publish("shop", "sales", "sale", keep=True)
        await client.invoke("shop", "till", "ask")
        await deploy(cluster, n1=release({"note": ["sales", "refunds"], "audit": ["other"]}))
        await client.resume_calls("shop", "books")
        await wait(3)

    simulate(release({"note": ["sales", "refunds"], "audit": ["sales"]}), scenario)
    assert [("audit", "for audit"), ("audit", "sale"), ("note", "sale")] == sorted(heard)


@pytest.mark.parametrize("second_id", ["control", "closing"])
def test_message_whose_id_is_used_again_a_day_later_is_delivered(second_id):
    heard = []

    async def scenario(cluster):
        for operation_id in ("closing", second_id):
            await cluster.client().publish("shop", "sales", "close", keep=True, operation_id=operation_id)
            await cluster.advance("1d")

    simulate(books({"note": ["sales"]}, heard), scenario)
    assert 2 == len(heard)
