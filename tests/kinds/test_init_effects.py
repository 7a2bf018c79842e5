"""The effects of `init` and `resolve` run with `init_effects=True`, and otherwise fail the actor's calls."""

import contextlib

import pytest

from crdtmesh.sdk import CallError, Context, action
from crdtmesh.wire.gen.crdtmesh.v1.cluster_pb2 import StatusRequest
from tests.kinds.shop import booked, deploy, shop, simulate, wait

pytestmark = pytest.mark.slow


@pytest.mark.sampled(1)
@pytest.mark.parametrize("parent", ["", "lease"])
def test_effects_of_init_are_committed_with_its_state(parent):
    system, sent = shop()

    @system.actor("lease", unnamed=bool(parent), state=dict, init_effects=True)
    class Lease:
        @action
        def init(self, ctx: Context) -> None:
            if not ctx.state:
                ctx.state["is_open"] = True
                ctx.effect("account", "book", ctx.ref.name, keep=True)
                ctx.effect("mailer", "send", "welcome")

        @action
        def sign(self, ctx: Context, is_valid: bool) -> None:
            ctx.state["is_signed"] = 1 / is_valid

    name = "ann" if parent else "lease"

    async def scenario(cluster):
        with contextlib.suppress(CallError):  # a refused first call creates nothing
            await cluster.client().invoke("shop", "bob", "sign", False, parent="lease")
        for _ in range(2):
            await cluster.client().invoke("shop", name, "sign", True, parent=parent)
            await cluster.advance("1m")
        return await booked(cluster)

    assert [name] == simulate(system, scenario, count=3)
    assert ["welcome"] == sent


def test_effects_of_resolve_run():
    system, _ = shop()

    @system.actor("seat", state=dict, placement="available", write="local", init_effects=True)
    class Seat:
        @action
        def take(self, ctx: Context, guest: str) -> None:
            ctx.state.setdefault("guest", guest)

        @action
        def resolve(self, ctx: Context, other: dict) -> None:
            ctx.effect("account", "book", f"refund {other['guest']}", keep=True)

    async def scenario(cluster):
        cluster.partition("n1")
        await wait(20)
        await cluster.client("n1").invoke("shop", "seat", "take", "ann")
        await cluster.client("n2").invoke("shop", "seat", "take", "bob")
        await cluster.recover()
        await wait(15)
        await cluster.client().invoke("shop", "seat", "take", "cem")
        return await booked(cluster)

    assert ["refund ann"] == simulate(system, scenario, count=3)


def test_undeclared_effect_of_resolve_fails_the_calls_and_loses_no_write():
    def release(is_declared):
        system, _ = shop()

        @system.actor("cart", state=dict, placement="available", write="local", init_effects=is_declared)
        class Cart:
            @action
            def put(self, ctx: Context, item: str) -> None:
                ctx.state[item] = 1

            @action
            def resolve(self, ctx: Context, other: dict) -> None:
                ctx.state.update(other)
                ctx.effect("account", "book", "merged", keep=True)

        return system

    async def scenario(cluster):
        client = cluster.client("n1")
        cluster.partition("n3")
        await wait(15)
        await client.invoke("shop", "cart", "put", "tea")
        await cluster.client("n3").invoke("shop", "cart", "put", "jam")
        await cluster.recover()
        for pause in (30, 0):
            await wait(pause)
            with pytest.raises(CallError, match="init_effects"):
                await client.invoke("shop", "cart", "put", "rum")
        statuses = [await cluster.client(node).unary("Cluster.Status", StatusRequest(), None) for node in cluster.names]
        assert any("action resolve" in each for status in statuses for each in status.warnings)
        await deploy(cluster, **{node: release(True) for node in cluster.names})
        await client.invoke("shop", "cart", "put", "rum")
        assert ["jam", "rum", "tea"] == sorted(await client.invoke("shop", "cart", "get"))
        return await booked(cluster)

    assert ["merged"] == simulate(release(False), scenario, count=3)


@pytest.mark.parametrize("name", ["init", "setup"])
def test_init_action_that_an_install_script_calls_may_have_effects(name):
    # Would be broken by failing every turn of an action with such a name.
    system, _ = shop()

    @system.actor("tenant", state=dict)
    class Tenant:
        @action(name=name)
        def prepare(self, ctx: Context, plan: str = "") -> None:
            if plan:
                ctx.effect("account", "book", plan, keep=True)

    async def scenario(cluster):
        await cluster.client().invoke("shop", "tenant", name, "gold")
        return await booked(cluster)

    assert ["gold"] == simulate(system, scenario)
