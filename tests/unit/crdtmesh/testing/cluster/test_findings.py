"""What a simulated test warns of, and what its report contains."""

import asyncio
import contextlib
import socket
import traceback
import warnings
from unittest.mock import Mock

import pytest

from crdtmesh.sdk import CallError, Context, HandlerError, PNCounter, Refused, Retry, System, action, listens, timer
from crdtmesh.testing import Counterexample, SimulationWarning, simulated
from tests.unit.crdtmesh.testing.cluster.scenarios import retried, running, work

pytestmark = pytest.mark.slow

KINDS = pytest.mark.parametrize("options", [{}, {"concurrent": True}, {"state": dict}, {"state": PNCounter}], ids=str)


def warnings_of(system: System, test, **options) -> list[str]:
    with warnings.catch_warnings(record=True, action="always", category=SimulationWarning) as caught:
        simulated(system, **{"count": 1, "seeds": 1, **options})(test)()
    return [str(each.message) for each in caught]


def look_up_price() -> int:
    return {}["tea"]


def failing(options: dict) -> System:
    system = System("app")

    @system.actor("back", **options)
    class Back:
        @action
        def fail(self, ctx: Context) -> None:
            look_up_price()

        @action(retry=Retry(attempts=2, backoff=1))
        async def flaky(self, ctx: Context) -> None:
            if ctx.attempt == 1:
                look_up_price()

        @action
        def routed(self, ctx: Context) -> None:
            look_up_price()

        @action
        def refuse(self, ctx: Context) -> None:
            raise Refused("no")

        @action
        async def call_nobody(self, ctx: Context) -> None:
            await ctx.client.invoke("app", "back", "unknown")

        @action
        def unsendable(self, ctx: Context) -> object:
            return object()

        @listens("news")
        def hear(self, ctx: Context, text: str) -> None:
            look_up_price()

    @system.actor("front", **options)
    class Front:
        @action
        def effect(self, ctx: Context, actor: str, name: str, is_durable: bool = False) -> None:
            ctx.effect(actor, name, keep=is_durable)

        @action
        def publish(self, ctx: Context, is_durable: bool) -> None:
            ctx.broadcast("news", "text", keep=is_durable)

        @action
        def route(self, ctx: Context) -> None:
            return ctx.forward("back", "routed")

    return system


@pytest.mark.sampled(1)
@KINDS
def test_exceptions_without_a_caller_warn_once_each_with_their_tracebacks(options: dict) -> None:
    async def test(cluster) -> None:
        front = cluster.client().actor("app", "front")
        with pytest.raises(HandlerError):  # a caller that receives it once does not excuse the one-way calls
            await cluster.client().invoke("app", "back", "fail")
        for actor, name in [("back", "fail"), ("back", "fail"), ("front", "route"), ("back", "unsendable")]:
            await front.effect(actor=actor, name=name)
        await front.publish(is_durable=False)
        await cluster.settle()

    found = sorted(warnings_of(failing(options), test, seeds=2))

    assert ["back.fail", "back.hear", "back.routed", "back.unsendable"] == [each.split()[8] for each in found]
    assert all("in look_up_price" in each for each in found[:3])
    assert not any("sdk/host" in each for each in found)


@pytest.mark.sampled(1)
@KINDS
def test_exceptions_that_are_received_stored_or_deliberate_do_not_warn(options: dict) -> None:
    async def test(cluster) -> None:
        client = cluster.client()
        front = client.actor("app", "front")
        for actor, name in [("back", "fail"), ("front", "route"), ("back", "flaky")]:
            with pytest.raises(HandlerError):
                await client.invoke("app", actor, name)
            await front.effect(actor=actor, name=name, is_durable=True)
            if "state" not in options:
                await client.submit("app", actor, name)
        await front.effect(actor="back", name="refuse")
        await front.effect(actor="back", name="call_nobody")
        assert {"fail", "route"} == {each.action for each in await cluster.dead_letters()}
        await front.publish(is_durable=True)
        await cluster.advance(2)

    assert [] == warnings_of(failing(options), test, count=3)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("state", [None, dict, PNCounter])
def test_timer_and_init_warn_but_not_a_schedule_or_an_outside_error(state) -> None:
    system, service = System("app"), Mock()

    @system.actor("till", state=state)
    class Till:
        @action
        def init(self, ctx: Context) -> None:
            look_up_price()

        @timer(every=600)
        def refresh(self, ctx: Context) -> None:
            look_up_price()

        @timer(cron="5 0 * * *")
        def close(self, ctx: Context) -> None:
            look_up_price()

        @timer(every=600)
        def poll(self, ctx: Context) -> None:
            try:
                service()
            except OSError as error:
                raise RuntimeError("the service is down") from error

    async def test(cluster) -> None:
        nonlocal service
        service = cluster.outside(Mock(side_effect=OSError))
        await cluster.advance("11m")
        assert service.called
        assert ["close"] == [each.action for each in await cluster.dead_letters()]

    assert ["till.init", "till.refresh"] == [each.split()[8] for each in warnings_of(system, test)]


def test_handled_exception_does_not_warn_if_a_fault_loses_its_reply() -> None:
    faults = []

    def handler(ctx: Context) -> None:
        if faults:
            faults.pop()("test")
        look_up_price()

    async def test(cluster) -> None:
        faults.append(cluster.disconnect)
        for message in ("broke", "tea"):
            with pytest.raises(CallError, match=message):
                await work(cluster)

    assert [] == warnings_of(running(handler), test)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("clients", "kinds", "options", "count"),
    [
        (1, (), {}, 1),
        (3, (), {}, 0),
        (1, ("offline",), {}, 0),
        (1, (), {"thorough": False}, 0),
        (1, (), {"count": 1}, 0),
    ],
)
def test_thorough_test_warns_if_crdts_changed_on_one_side_only(clients: int, kinds, options: dict, count: int) -> None:
    async def test(cluster) -> None:
        async with cluster.faults(*kinds):
            for _ in range(clients):
                await retried(cluster.client().actor("app", "worker").work)

    system = running(lambda ctx: ctx.state.increment(), state=PNCounter)
    found = warnings_of(system, test, **{"count": 3, "thorough": True, **options})

    assert count == sum("two sides of a partition" in each for each in found)


def test_connection_from_before_the_test_warns_once_and_still_sends() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()) as pooled:
        (found,) = warnings_of(running(lambda ctx: pooled.sendall(b"x")), work, seeds=2)
        with server.accept()[0] as accepted:
            assert b"xx" == accepted.recv(2, socket.MSG_WAITALL)

    assert "sends real data" in found
    assert __file__ in found


def test_report_has_the_story_and_then_only_the_applications_frames() -> None:
    with pytest.raises(Counterexample) as found:
        warnings_of(running(lambda ctx: look_up_price()), work)
    text = str(found.value)

    assert text.index("worker.work() raises") < text.index("in look_up_price") < text.rindex("HandlerError")
    assert "crdtmesh/sdk" not in "".join(traceback.format_exception(found.value))
    assert "work" == found.traceback[-1].name
    assert "cluster" in found.traceback[-1].locals
    assert "lifespan" not in text


def test_report_of_an_endless_test_ends_in_its_frame_and_mentions_a_lifespan() -> None:
    async def waits(cluster) -> None:
        await asyncio.Event().wait()

    system = running(print)
    system.lifespan = contextlib.nullcontext
    with pytest.raises(Counterexample, match="lifespan") as found:
        warnings_of(system, waits)

    assert "waits" == found.traceback[-1].name
