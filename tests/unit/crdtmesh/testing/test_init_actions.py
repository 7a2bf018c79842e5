"""The init action in combination with other features."""

import pytest

from crdtmesh.sdk import CallError, Context, System, action, follows
from crdtmesh.testing import ActorTestKit, simulated
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2

pytestmark = pytest.mark.slow

system = System("shop")


@system.actor("till", state=dict, history="30d")
class Till:
    @action
    def pay(self, ctx: Context, cents: int) -> None:
        ctx.state["last"] = cents


@system.actor("cash", state=dict)
class Cash:
    @action
    def init(self, ctx: Context) -> None:
        ctx.state.setdefault("cents", 100)

    @follows("till", from_start=True)
    def paid(self, ctx: Context, cents: int) -> None:
        ctx.state["cents"] = ctx.state.get("cents", 0) + cents

    @action
    def total(self, ctx: Context) -> int:
        return ctx.state["cents"]


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("idle", "cents"), [("2s", 5), ("30s", 5), ("2s", 0)])
@simulated(system, seeds=1)
async def test_rebuilt_projection_starts_with_init_even_if_it_is_active(cluster, idle, cents):
    if cents:  # otherwise the projection has no offsets
        await cluster.client().invoke("shop", "till", "pay", cents)
    request = actors_pb2.RebuildRequest(actor={"system": "shop", "name": "cash"})
    for node in ("n1", "n2", "n3"):
        await cluster.advance(idle)
        await cluster.client(node).unary("Actors.RebuildProjection", request, None)
        await cluster.advance("3s")

        assert 100 + cents == await cluster.client().invoke("shop", "cash", "total")


@system.actor("lease", unnamed=True, state=dict)
class Lease:
    @action
    def init(self, ctx: Context) -> None:
        ctx.effect("till", "pay", 5, keep=True)

    @action
    def sign(self, ctx: Context) -> None:
        ctx.state["is_signed"] = True


@pytest.mark.parametrize(("name", "parent"), [("lease", ""), ("ann", "lease")])
@simulated(system, count=1, seeds=1)
async def test_undeclared_effects_of_init_fail_each_call(cluster, name, parent):
    for pause in (0, 2, 60):
        await cluster.advance(pause)
        with pytest.raises(CallError, match="init_effects=True"):
            await cluster.client().invoke("shop", name, "sign", parent=parent)

    assert {} == await cluster.client().invoke("shop", "till", "get")


async def test_plain_kit_fails_each_call_after_undeclared_effects_of_init():
    kit = ActorTestKit(system)
    for _ in range(2):
        with pytest.raises(CallError, match="init_effects=True"):
            await kit.actor(Lease, "ann").sign()

    assert [] == kit.asked


def with_init_effects(greetings):
    opted = System("shop")

    @opted.actor("guest", init_effects=True)
    class Guest:
        @action
        def init(self, ctx: Context) -> None:
            ctx.effect("guest", "greet", "welcome")

        @action
        def greet(self, ctx: Context, text: str) -> None:
            greetings.append(text)

    return opted


@pytest.mark.slow
async def test_both_kits_run_the_effects_of_init_with_the_option(caplog):
    greetings = []
    await ActorTestKit(with_init_effects(greetings)).invoke("shop", "guest", "greet", "hello")
    async with ActorTestKit.running(with_init_effects(greetings)) as kit:
        await kit.invoke("shop", "guest", "greet", "hello")
        await kit.advance("1s")

    assert 2 == greetings.count("welcome")
    assert "drop" not in caplog.text
