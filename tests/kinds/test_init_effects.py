"""The effects of `init` and `resolve` run only with `init_effects=True`."""

import contextlib

import pytest

from crdtmesh.sdk import CallError, Context, action
from tests.kinds.shop import booked, shop, simulate, wait

pytestmark = pytest.mark.slow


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


@pytest.mark.parametrize("name", ["init", "setup"])
def test_init_action_that_an_install_script_calls_pays_once(name):
    # Would be broken by running the effects of the init action by default, even only if it changes the state.
    system, _ = shop()

    @system.actor("tenant", state=dict)
    class Tenant:
        @action(name=name)
        def prepare(self, ctx: Context) -> None:
            ctx.state.setdefault("plan", "free")
            ctx.effect("account", "book", "bonus", keep=True)

        @action
        def plan(self, ctx: Context) -> str:
            return ctx.state["plan"]

    async def scenario(cluster):
        for called in ("plan", name, "plan"):
            await cluster.client().invoke("shop", "tenant", called)
            await cluster.advance("1m")
        return await booked(cluster)

    assert ["bonus"] == simulate(system, scenario)
