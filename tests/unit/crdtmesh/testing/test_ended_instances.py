"""Instances that have expired or deleted themselves while work that they have applied is still open."""

import pytest

from crdtmesh.sdk import CallError, Context, Retry, RetryAfter, System, action, listens
from crdtmesh.testing import ActorTestKit, simulated

pytestmark = pytest.mark.slow

system = System("shop")
steps = []


@system.actor("cart", unnamed=True, state=dict, ttl="20s")
class Cart:
    @action
    def put(self, ctx: Context, item: str) -> None:
        ctx.state[item] = 1

    @listens("offers")
    def offer(self, ctx: Context, item: str) -> None:
        ctx.state[item] = 0

    @action
    def check_out(self, ctx: Context, ending: str):
        steps.append("charged")
        if ending == "deletion":
            ctx.delete()
        return ctx.pipe("warehouse", "ship", sorted(ctx.state))


@system.actor("account", unnamed=True, state=dict)
class Account:
    @action
    def open(self, ctx: Context) -> None:
        ctx.state["is_open"] = True


@system.actor("warehouse", state=dict)
class Warehouse:
    @action
    def open(self, ctx: Context) -> None:
        ctx.state["is_open"] = True

    @action
    def ship(self, ctx: Context, items: list[str]) -> None:
        if not ctx.state:
            raise RetryAfter("10s")
        steps.append(f"shipped {items}")


@system.actor("till")
class Till:
    @action
    def by_effect(self, ctx: Context, ending: str) -> None:
        ctx.effect("ann", "check_out", ending, keep=True)

    @action
    async def by_nested_call(self, ctx: Context, ending: str) -> None:
        try:
            await ctx.actor("shop", "ann").check_out(ending)
        except CallError:
            raise RetryAfter("10s") from None

    @action
    def by_forward(self, ctx: Context, ending: str):
        return ctx.forward("ann", "check_out")

    @action
    def add_gift(self, ctx: Context) -> None:
        ctx.effect("ann", "put", "gift", keep=True)

    @action(retry=Retry(attempts=1))
    async def fail(self, ctx: Context) -> None:
        await ctx.actor(Cart, "ann").put("tea")
        raise ConnectionError


async def begin_checkout(client, how, ending):
    steps.clear()
    await client.actor(Cart, "ann").put("milk")
    await client.submit("shop", "till", how, ending)


async def listed(client):
    return [f"{each.parent}/{each.name}" for each in await client.instances("shop")]


@pytest.mark.sampled(4)
@pytest.mark.parametrize("ending", ["deletion", "expiry"])
@pytest.mark.parametrize("how", ["by_effect", "by_nested_call", "by_forward"])
async def test_retry_by_name_reaches_the_ended_instance_even_after_a_namesake_is_created(how, ending):
    async with ActorTestKit.running(system) as kit:
        await begin_checkout(kit, how, ending)
        await kit.advance("1m")
        assert [] == await listed(kit)

        await kit.actor(Account, "ann").open()
        await kit.invoke("shop", "warehouse", "open")
        await kit.advance("1m")

        assert ["charged", "shipped ['milk']"] == steps
        assert ["account/ann"] == await listed(kit)
        assert [] == await kit.kept_calls()


async def test_new_call_by_name_does_not_revive_a_deleted_instance():
    async with ActorTestKit.running(system) as kit:
        await begin_checkout(kit, "by_effect", "deletion")
        await kit.advance("1s")

        with pytest.raises(CallError) as raised:
            await kit.invoke("shop", "ann", "put", "tea", operation_id="new")
        await kit.invoke("shop", "till", "add_gift")
        await kit.invoke("shop", "warehouse", "open")
        await kit.advance("15s")

        assert "unknown_actor" == raised.value.code
        assert ["charged", "shipped ['milk']"] == steps
        assert [] == await listed(kit)


async def test_instance_that_a_dead_letter_holds_leaves_the_list_and_its_topics_on_time():
    async with ActorTestKit.running(system) as kit:
        await kit.submit("shop", "till", "fail")
        await kit.advance("19s")
        assert ["cart/ann"] == await listed(kit)

        await kit.advance("10s")
        await kit.publish("shop", "offers", "jam")
        await kit.settle()

        assert [] == await listed(kit)


@pytest.mark.long
@pytest.mark.parametrize("ending", ["deletion", "expiry"])
@simulated(system, seeds=1)
async def test_retry_by_name_survives_the_restart_of_each_node(cluster, ending):
    client = cluster.client()
    await begin_checkout(client, "by_effect", ending)
    await cluster.advance("45s")
    for node in ("n1", "n2", "n3"):
        cluster.crash(node)
        await cluster.advance("10s")
        cluster.restart(node)
        await cluster.advance("15s")
        assert [] == await listed(cluster.client(node))

    await client.invoke("shop", "warehouse", "open")
    await cluster.advance("20s")

    assert ["charged", "shipped ['milk']"] == steps
    assert [] == await listed(client)
