"""Streaming actions in a host: each step is a turn, and abandoned streams are closed."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import pytest

from crdtmesh.sdk import Context, PNCounter, System, action, timer
from crdtmesh.sdk.actors.binding import BindingError
from crdtmesh.sdk.errors import DefinitionError
from crdtmesh.sdk.host.copies.hosted_actor import HostedActor, Route
from crdtmesh.sdk.host.handler_task import ANSWERS_MAX
from crdtmesh.sdk.host.yielding_calls import STREAMS_MAX, YieldingCalls
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.wire import payloads
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2 as pb

closed: list[int] = []
shop = System("shop")


@shop.actor("clerk", state=PNCounter)
class Clerk:
    @action
    async def count(self, ctx: Context, start: int) -> AsyncIterator[int]:
        try:
            while True:
                yield start
                start += 1
        finally:
            closed.append(start)


@shop.actor("radio")
class Radio:
    """A stateless actor that yields its words immediately, but waits before those that follow an empty word."""

    def __init__(self) -> None:
        self.may_go_on = asyncio.Event()

    @action
    async def say(self, ctx: Context, words: str) -> AsyncIterator[str]:
        try:
            for word in words.split(","):
                if not word:
                    await self.may_go_on.wait()
                elif word == "fail":
                    ctx.effect("clerk", "never")
                    raise ValueError(word)
                elif word == "forward":
                    ctx.forward("clerk", "count")
                elif word == "ring":
                    ctx.effect("clerk", "count")
                yield word
        finally:
            closed.append(-1)


radio = Radio()


@shop.actor("desk")
class Desk:
    @action
    async def add(self, ctx: Context, numbers: AsyncIterator[int]) -> int:
        total = 0
        try:
            async for number in numbers:
                total += number
        finally:
            closed.append(total)
        return total


def route(name: str = "clerk", what: str = "count", user: object | None = None) -> Route:
    spec = shop.actors[name]
    return Route(HostedActor(spec, ActorRef("shop", name), user or Clerk()), spec.actions[what])


async def turn(streams: YieldingCalls, where: Route, text: str, argument: Any = None) -> tuple[pb.StreamItem, Context]:
    """Runs one turn as `Turns` does."""
    extra = pb.TurnExtra(metadata={"crdtmesh.stream": text})
    where = streams.route(where, extra)
    call, arguments = streams.step(where, *payloads.encode(argument), extra)
    context: Context = Context(None)
    return await call(where.record.user, context, *arguments) or pb.StreamItem(), context


async def step(streams: YieldingCalls, text: str, argument: int | None = None) -> Any:
    """The answer of one turn."""
    item, _ = await turn(streams, route(), text, argument)
    return payloads.decode(item.value.type_url, item.value.value) if item.HasField("value") else None


async def words(streams: YieldingCalls, text: str, argument: str | None = None) -> list[Any]:
    """Returns the responses of one turn of a stateless actor, and whether the stream has ended."""
    item, _ = await turn(streams, route("radio", "say", radio), text, argument)
    values = (item.value, *item.more) if item.HasField("value") else ()
    return [*(payloads.decode(value.type_url, value.value) for value in values), item.is_end]


async def test_each_step_continues_after_the_last_yield() -> None:
    closed.clear()
    streams = YieldingCalls()

    assert [7, 8, 1, 9] == [
        await step(streams, "open:a", 7),
        await step(streams, "next:a"),
        await step(streams, "open:b", 1),
        await step(streams, "next:a"),
    ]
    assert await step(streams, "close:a") is None
    assert [9] == closed
    with pytest.raises(BindingError, match="lost"):
        await step(streams, "next:a")
    await streams.close()
    assert [9, 1] == closed


async def test_a_step_has_the_state_that_its_actor_has_by_then() -> None:
    streams, before, later = YieldingCalls(), route(), route()
    streams.route(before, pb.TurnExtra(metadata={"crdtmesh.stream": "open:a"}))

    assert later is streams.route(later, pb.TurnExtra(metadata={"crdtmesh.stream": "next:a"}))


@pytest.mark.slow
async def test_longest_idle_stream_is_evicted() -> None:
    closed.clear()
    streams = YieldingCalls()
    for number in range(STREAMS_MAX):
        await step(streams, f"open:{number}", number)
    await step(streams, "next:0")
    await step(streams, "open:one more", -1)
    await asyncio.sleep(0.01)

    assert [1] == closed
    assert 2 == await step(streams, "next:0")
    await streams.close()


async def test_stateless_turn_returns_all_responses_that_are_ready(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("crdtmesh.sdk.host.handler_task.ANSWERS_S_MAX", 60.0)
    streams = YieldingCalls()
    radio.may_go_on.clear()

    assert ["a", "b", False] == await words(streams, "open:a", "a,b,,c")
    waiting = asyncio.ensure_future(words(streams, "next:a"))
    await asyncio.sleep(0)
    assert not waiting.done()
    radio.may_go_on.set()
    assert ["", "c", True] == await waiting

    many = await words(streams, "open:b", ",".join("x" * (ANSWERS_MAX + 1)))
    assert (ANSWERS_MAX, False) == (len(many) - 1, many[-1])
    assert ["x", True] == await words(streams, "next:b")


async def test_failure_follows_earlier_responses_and_has_no_effect(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("crdtmesh.sdk.host.handler_task.ANSWERS_S_MAX", 60.0)
    streams = YieldingCalls()
    item, context = await turn(streams, route("radio", "say", radio), "open:a", "a,fail")

    assert (0, None) == (len(item.more), context.asks)
    with pytest.raises(ValueError, match="fail"):
        await words(streams, "next:a")
    # Effects that a step requests belong to that step's turn.
    item, context = await turn(streams, route("radio", "say", radio), "open:b", "ring,ring")
    assert (0, True) == (len(item.more), context.asks is not None)
    await streams.close()


async def test_a_stream_cannot_be_piped_or_forwarded() -> None:
    with pytest.raises(BindingError, match="pipe or forward"):
        await words(YieldingCalls(), "open:a", "forward,a")


async def test_step_waiting_after_a_response_ends_with_its_stream() -> None:
    closed.clear()
    radio.may_go_on.clear()
    streams = YieldingCalls()
    await words(streams, "open:a", "a,,b")
    await words(streams, "close:a")

    assert [-1] == closed


async def test_unary_call_of_a_streaming_action_gets_a_hint() -> None:
    with pytest.raises(BindingError, match="answers with a stream"):
        YieldingCalls().step(route(), "", b"", None)


async def test_a_handler_that_reads_its_requests_goes_on_with_each() -> None:
    streams, where = YieldingCalls(), route("desk", "add", Desk())

    item, _ = await turn(streams, where, "open:a", 2)
    assert (True, True, False) == (item.reads_requests, item.wants_request, item.is_end)
    # A response that was requested too early changes nothing.
    assert (await turn(streams, where, "next:a"))[0].wants_request
    assert (await turn(streams, where, "send:a", 3))[0].wants_request
    item, _ = await turn(streams, where, "done:a")
    assert (5, True) == (payloads.decode(item.value.type_url, item.value.value), item.is_end)

    # Neither does a step that is called before a request has arrived.
    assert (await turn(streams, where, "open:c"))[0].wants_request
    assert (await turn(streams, where, "send:c", 3))[0].wants_request
    assert (await turn(streams, where, "done:c"))[0].is_end

    await turn(streams, where, "open:b", 2)
    closed.clear()
    with pytest.raises(BindingError, match="expected an integer"):
        await turn(streams, where, "send:b", "three")
    await asyncio.sleep(0.01)
    assert [2] == closed


async def test_a_call_without_a_stream_is_one_request() -> None:
    where = route("desk", "add", Desk())
    call, arguments = YieldingCalls().step(where, *payloads.encode(7), None)

    assert 7 == await call(where.record.user, Context(None), *arguments)


def test_a_timer_has_no_reader_for_a_stream() -> None:
    with pytest.raises(DefinitionError, match="can't yield"):

        @shop.actor("clock")
        class Clock:
            @timer(every=1.0)
            async def tick(self, ctx: Context) -> AsyncIterator[int]:
                yield 1
