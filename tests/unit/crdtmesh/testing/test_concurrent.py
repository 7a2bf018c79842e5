"""Concurrent actors in the Python SDK, through both test kits."""

import asyncio
import threading

import pytest

from crdtmesh.sdk import CallTimeout, Context, DefinitionError, PNCounter, System, action, follows, listens, timer
from crdtmesh.testing import ActorTestKit, SystemKit
from tests.waits import HANG_S


class Desk:
    """Records how its handlers overlap."""

    events: list
    barrier: threading.Barrier
    gate: asyncio.Event
    running = peak = 0

    @action
    async def init(self, ctx: Context) -> None:
        await asyncio.sleep(0)
        self.is_ready = True

    @action
    async def hold(self, ctx: Context) -> bool:
        is_ready = self.is_ready
        Desk.running += 1
        Desk.peak = max(Desk.peak, Desk.running)
        try:
            await Desk.gate.wait()
        finally:
            Desk.running -= 1
        return is_ready

    @action
    def meet(self, ctx: Context) -> int:
        Desk.barrier.wait(5)
        ctx.effect("desk", "record", "effect")
        return threading.get_ident()

    @action
    async def record(self, ctx: Context, event: str) -> None:
        Desk.events.append(event)

    @action
    async def descend(self, ctx: Context, depth: int) -> int:
        return 1 + await ctx.actor("shop", "desk").descend(depth - 1) if depth else 0

    @listens("shared")
    async def share(self, ctx: Context, number: int) -> None:
        await self.hold(ctx)

    @listens("ordered", in_order=True)
    async def bill(self, ctx: Context, number: int) -> None:
        for _ in range(10 - number):
            await asyncio.sleep(0)
        Desk.events.append(number)

    @timer(every=60)
    async def tick(self, ctx: Context) -> None:
        Desk.events.append("tick")


system = System("shop")
system.actor("desk", concurrent=3)(Desk)


@pytest.fixture(autouse=True)
def _reset():
    Desk.events, Desk.barrier, Desk.gate = [], threading.Barrier(3), asyncio.Event()
    Desk.running = Desk.peak = 0


@pytest.fixture(params=["plain", "running"])
async def kit(request):
    async with ActorTestKit(system) if request.param == "plain" else ActorTestKit.running(system) as made:
        yield made


async def until_running(count):
    async with asyncio.timeout(HANG_S):
        while Desk.running < count:  # noqa: ASYNC110 - the handlers only count
            await asyncio.sleep(0)
    for _ in range(50):  # time for a call beyond the limit to start
        await asyncio.sleep(0)


async def test_calls_overlap_up_to_the_limit_after_init(kit):
    calls = asyncio.gather(*(kit.invoke("shop", "desk", "hold") for _ in range(7)))
    await until_running(3)
    Desk.gate.set()

    assert [True] * 7 == await calls
    assert 3 == Desk.peak


async def test_synchronous_handlers_overlap_in_threads_that_are_reused(kit):
    threads = await asyncio.gather(*(kit.invoke("shop", "desk", "meet") for _ in range(6)))

    assert 3 == len({*threads} - {threading.get_ident()})
    if isinstance(kit, SystemKit):
        await kit.settle()
    assert ["effect"] * 6 == Desk.events


async def test_actor_may_call_itself_deeper_than_its_limit(kit):
    assert [5] * 4 == await asyncio.gather(*(kit.invoke("shop", "desk", "descend", 5) for _ in range(4)))


async def test_call_that_times_out_while_it_waits_for_a_slot_never_runs():
    async with ActorTestKit(system) as kit:
        calls = asyncio.gather(*(kit.invoke("shop", "desk", "hold") for _ in range(3)))
        await until_running(3)
        with pytest.raises(CallTimeout):
            await kit.invoke("shop", "desk", "record", "late", timeout=0.01)
        Desk.gate.set()
        await calls

    assert [] == Desk.events


@pytest.mark.parametrize("kind", ["call", "message"])
async def test_durable_work_overlaps_up_to_the_limit(kind):
    async with ActorTestKit.running(system) as kit:
        for number in range(5):
            if kind == "call":
                await kit.send("shop", "desk", "hold", delay=0)
            else:
                await kit.publish("shop", "shared", number, keep=True)
        await kit.advance(1, wait=False)
        await until_running(3)
        Desk.gate.set()
        await kit.settle()

        assert 3 == Desk.peak
        assert ["timer"] == [call.kind for call in await kit.kept_calls()]


async def test_jobs_do_not_use_the_slots_of_calls():
    async with ActorTestKit.running(system) as kit:
        for _ in range(4):
            await kit.submit("shop", "desk", "hold")
        await until_running(4)

        await kit.invoke("shop", "desk", "record", "call")
        Desk.gate.set()

    assert ["call"] == Desk.events


@pytest.mark.parametrize("keep", [False, True])
async def test_ordered_subscriber_keeps_the_order(keep):
    async with ActorTestKit.running(system) as kit:
        await asyncio.gather(*(kit.publish("shop", "ordered", number, keep=keep) for number in range(8)))
        await kit.settle()

    assert list(range(8)) == Desk.events


async def test_timer_runs_once_for_each_period():
    async with ActorTestKit.running(system) as kit:
        await kit.advance("150s")

    assert ["tick"] * 2 == Desk.events


@pytest.mark.parametrize(("concurrent", "limit"), [(True, 256), (1, 1), (4_096, 4_096), (False, 0)])
def test_option_gives_the_limit(concurrent, limit):
    other = System("other")
    other.actor("desk", concurrent=concurrent)(Desk)
    assert limit == other.actors["desk"].concurrency


@pytest.mark.parametrize("concurrent", [0, -1, 4_097, 1.5, "8"])
def test_invalid_limit_is_refused(concurrent):
    with pytest.raises(DefinitionError, match="expected True, False or 1 to 4096"):
        System("other").actor("desk", concurrent=concurrent)


@pytest.mark.parametrize("state", [PNCounter, dict, None])
def test_actor_with_a_state_cannot_be_concurrent(state):
    class Report:
        @follows("cart")
        def count(self, ctx: Context, event: str) -> None: ...

    with pytest.raises(DefinitionError, match="concurrent= is for stateless actors"):
        System("other").actor("report", state=state, concurrent=True)(Report)
