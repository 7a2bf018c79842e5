"""Work that comes due while a client deletes its instance leaves no state without a listed instance."""

import asyncio

import pytest

from crdtmesh.sdk import Context, ORSet, System, action, listens, timer
from tests.kinds.shop import simulate

pytestmark = pytest.mark.slow

NAMES = [f"s{number}" for number in range(24)]
PERIOD_S = 120


def subscriptions(kind, state):
    def bill(self, ctx: Context) -> None:
        ctx.state.add("bill") if state is ORSet else ctx.state.update(bills=1)

    mark = {"cron": timer(cron=f"@every {PERIOD_S}s"), "timer": timer(every=PERIOD_S), "message": listens("bills")}
    system = System("shop")
    actions = {"bill": mark.get(kind, action)(bill)}
    system.actor("subscription", unnamed=True, state=state)(type("Subscription", (), actions))
    return system


async def delete_around_the_work(cluster, kind):
    """Returns the names of the instances, and of the states, that are left."""
    client = cluster.client("n1")
    await cluster.advance(PERIOD_S - cluster.now.timestamp() % PERIOD_S)
    due_s = cluster.now.timestamp() + 2 * PERIOD_S
    await client.spawn("shop", *NAMES, parent="subscription")
    for name in NAMES if kind == "delayed" else ():
        await client.send("shop", name, "bill", parent="subscription", delay=due_s - cluster.now.timestamp())
    await cluster.advance(due_s - cluster.now.timestamp() - 0.04)

    async def delete(number):
        await asyncio.sleep(number * 0.004)
        assert [True] == await cluster.client(f"n{number % 3 + 1}").delete("shop", NAMES[number], parent="subscription")

    async def publish():
        await asyncio.sleep(0.04)
        await client.publish("shop", "bills", keep=True)

    await asyncio.gather(publish(), *map(delete, range(len(NAMES))))
    await cluster.advance(PERIOD_S / 2)
    instances = {each.name for each in await client.instances("shop")}
    return instances, {entry.name async for entry in client.state.list("shop")}


@pytest.mark.long
@pytest.mark.parametrize("kind", ["cron", "timer"])
def test_occurrence_runs_before_the_deletion_or_not_at_all(kind):
    assert (set(), set()) == simulate(subscriptions(kind, dict), delete_around_the_work, kind, count=3)


@pytest.mark.long
@pytest.mark.parametrize("kind", ["cron", "timer"])
def test_occurrence_does_not_revive_a_crdt_instance(kind):
    instances, _ = simulate(subscriptions(kind, ORSet), delete_around_the_work, kind, count=3)

    assert set() == instances


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("kind", "state"), [("message", dict), ("delayed", dict), ("delayed", ORSet)])
def test_waiting_work_that_creates_an_instance_again_also_lists_it(kind, state):
    instances, states = simulate(subscriptions(kind, state), delete_around_the_work, kind, count=3)

    assert set() == states - instances
