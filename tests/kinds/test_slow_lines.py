"""A till behind one slow line: requests overtake its backlog, and none succeeds because a wait has timed out."""

import asyncio

import pytest

from crdtmesh.runtime.routing.peer_requests import RequestKind
from crdtmesh.sdk import CallError, Context, ORSet, System, action, listens
from crdtmesh.sdk.client.queues import work_pages
from crdtmesh.wire.gen.crdtmesh.v1.kept_calls_pb2 import WorkRequest
from tests.applications.machines import outcome, simulate
from tests.kinds.shop import Account

pytestmark = pytest.mark.slow

NAMES = [f"x{number}" for number in range(6)]
BYTES_PER_S = 50_000
RAN = []
system = System("shop")
system.actor("cart", unnamed=True, state=dict, write="local")(type("Cart", (Account,), {}))
system.actor("order", unnamed=True, state=dict)(type("Order", (Account,), {}))


@system.actor("tags", unnamed=True, state=ORSet)
class Tags:
    @action
    def add(self, ctx: Context, tag: str) -> None:
        ctx.state.add(tag)


@system.actor("reader", unnamed=True, state=dict)
class Reader:
    @listens("issues")
    def deliver(self, ctx: Context, issue: int) -> None:
        RAN.append(ctx.ref.name)


@system.actor("bell", unnamed=True)
class Bell:
    @action
    def ring(self, ctx: Context, text: str) -> None:
        RAN.append(text)


def play(scenario, **options):
    RAN.clear()
    return simulate(scenario, system, **options)


def now():
    return asyncio.get_running_loop().time()


async def for_all(request):
    return await asyncio.gather(*[outcome(request(name)) for name in NAMES])


def book(cluster, node, item, parent="cart"):
    return for_all(lambda name: cluster.client(node).invoke("shop", name, "book", item, parent=parent))


async def miss(cluster, change, system_name="shop"):
    """The till is off while the office stores a backlog, and then makes a change."""
    cluster.stop("n3")
    await cluster.wait(6)
    await cluster.store("n1", 2, system_name)
    await change()
    await cluster.wait(1)


@pytest.mark.long
@pytest.mark.parametrize("system_name", ["shop", "_mesh"])
def test_returning_till_builds_on_the_states_that_it_has_missed(system_name):
    async def scenario(cluster):
        await book(cluster, "n1", "milk")
        await miss(cluster, lambda: book(cluster, "n1", "jam"), system_name)
        with cluster.line("n3", BYTES_PER_S):
            await cluster.bring_back("n3")
            assert [None] * len(NAMES) == await book(cluster, "n3", "tea")
            assert cluster.backlog_megabytes("n3", system_name) < 1
        await cluster.wait(5)
        return await for_all(lambda name: cluster.client("n1").invoke("shop", name, "items", parent="cart"))

    assert [["milk", "jam", "tea"]] * len(NAMES) == play(scenario)


@pytest.mark.long
def test_acknowledged_deletion_at_a_returning_till_leaves_nothing():
    async def scenario(cluster):
        def tag(text):
            return for_all(lambda name: cluster.client("n1").invoke("shop", name, "add", text, parent="tags"))

        await tag("old")
        await miss(cluster, lambda: tag("new"))
        with cluster.line("n3", BYTES_PER_S):
            await cluster.bring_back("n3")
            till = cluster.client("n3")
            assert [[True]] * len(NAMES) == await for_all(lambda name: till.delete("shop", name, parent="tags"))
        await cluster.wait(5)
        return [entry async for entry in cluster.client("n1").state.list("shop") if entry.name in NAMES]

    assert [] == play(scenario)


@pytest.mark.long
def test_subscribers_that_a_till_spawns_during_an_upload_get_the_next_message():
    async def scenario(cluster):
        await cluster.wait(15)
        with cluster.line("n3", BYTES_PER_S):
            await cluster.store("n3", 1, "_mesh")
            await cluster.client("n3").spawn("shop", *NAMES, parent="reader")
            await cluster.client("n1").publish("shop", "issues", 1, keep=True)
        await cluster.wait(10)

    play(scenario)
    assert NAMES == sorted(RAN)


async def cancel(client):
    assert [True] * len(NAMES) == await for_all(lambda name: client.cancel_call("shop", name))


async def replace(client):
    for name in NAMES:
        await client.send("shop", name, "ring", "new", parent="bell", delay=3_600, call_id=name)


async def drop(client):
    request = WorkRequest(selector={"system": "shop", "actor": "bell"}, phase="delayed")
    assert len(NAMES) == sum([len(page.calls) async for page in work_pages(client, request, drops=True)])


@pytest.mark.long
@pytest.mark.parametrize("remove", [cancel, replace, drop])
def test_call_that_a_till_removes_during_an_upload_does_not_run(remove):
    async def scenario(cluster):
        await cluster.wait(15)
        client = cluster.client("n3")
        for name in NAMES:
            await client.send("shop", name, "ring", "old", parent="bell", delay=20, call_id=name)
        await cluster.wait(1)
        with cluster.line("n3", BYTES_PER_S):
            await cluster.store("n3", 1, "_mesh")
            await remove(client)
            await cluster.wait(25)

    play(scenario)
    assert [] == RAN


def test_single_writer_actors_work_while_their_till_waits_for_shard_transfers():
    async def scenario(cluster):
        await book(cluster, "n3", "milk", "order")
        cluster.stop("n3")
        await cluster.wait(6)
        await cluster.store("n1", 2, "shop")
        await cluster.forget_events("n1", "n2")
        with cluster.line("n3", BYTES_PER_S // 2):
            await cluster.bring_back("n3")
            await cluster.wait(8)
            results = await book(cluster, "n1", "tea", "order")
            assert cluster.backlog_megabytes("n3", "shop") < 1
        return results

    assert [None] * len(NAMES) == play(scenario)


@pytest.mark.long
def test_node_stays_behind_over_a_short_drop_of_its_line_but_not_over_a_long_one():
    async def standing(cluster):
        return (await cluster.client("n3").status()).standing.name

    async def scenario(cluster):
        await miss(cluster, lambda: cluster.wait(0), "_mesh")
        with cluster.line("n3", BYTES_PER_S):
            await cluster.bring_back("n3")
            await cluster.wait(4)
            cluster.partition("n3")
            await cluster.wait(6)
            early = await standing(cluster)
            await cluster.wait(10)
            return early, await standing(cluster)

    assert ("behind", "offline") == play(scenario)


@pytest.mark.long
def test_heard_peer_that_confirms_nothing_fails_a_subscription_for_at_most_a_minute():
    async def scenario(cluster):
        await cluster.wait(15)
        office, began = cluster.client("n1"), now()
        cluster.latest["n3"].engine.runtime._requests.turn_handlers[RequestKind.SUBSCRIBED] = lambda *_: None
        while isinstance(error := await outcome(office.create_subscription("shop", "issues", "audit")), CallError):
            assert "unknown" == error.outcome
            assert "n3 answers too slowly" in str(error)
        assert 50 < now() - began < 80
        assert any("'n3' has answered too slowly" in each for each in (await office.status()).warnings)

    play(scenario)
