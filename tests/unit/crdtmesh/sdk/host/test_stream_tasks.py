"""A streaming handler can use its current task and its context variables like any other coroutine."""

import asyncio
import contextvars
import sys
from collections.abc import AsyncIterator

import pytest

from crdtmesh.sdk import Context, PNCounter, System, action
from crdtmesh.sdk.host.calls import HostCalls
from crdtmesh.sdk.host.turns import Turns
from crdtmesh.wire import payloads
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2 as pb
from crdtmesh.wire.gen.spawn.actors import actor_pb2

variable = contextvars.ContextVar("variable", default="unset")
log = []


class Feed:
    @action
    async def heartbeat(self, ctx: Context):
        yield "first"
        try:
            async with asyncio.timeout(0.01):
                await asyncio.Event().wait()
        except TimeoutError:
            yield "timed out"

    @action
    async def limited(self, ctx: Context):
        try:
            async with asyncio.timeout(0.01):
                while True:
                    yield "first"
                    await asyncio.Event().wait()
        except TimeoutError:
            yield "timed out"

    @action
    async def traced(self, ctx: Context):
        token = variable.set("set")
        yield "first"
        await asyncio.sleep(0.001)
        yield variable.get()
        variable.reset(token)

    @action
    async def changing(self, ctx: Context):
        numbers = []
        for number in range(3):
            numbers.append(number)
            yield numbers

    @action
    async def exiting(self, ctx: Context):
        yield sys.exit("usage: feed")

    @action
    async def exiting_reader(self, ctx: Context, requests: AsyncIterator[int]):
        sys.exit("usage: feed")

    @action
    async def hanging(self, ctx: Context):
        try:
            await asyncio.Event().wait()
            yield "never"
        finally:
            await asyncio.sleep(0.001)
            log.append("cleaned up")


class Reader:
    """Drives one stream as a node does. Each turn starts in a new task, as it may in a host."""

    def __init__(self, state, name):
        system = System("s")
        system.actor("feed", state=state)(type("Declared", (Feed,), {}))
        self.turns = Turns(system, {"feed": Feed()}, HostCalls("unused:1"), answered=lambda: None)
        feed = actor_pb2.ActorId(system="s", name="feed")
        self.turns.accept(pb.TurnBatch(bindings=[pb.Binding(handle=1, actor=feed), pb.Binding(handle=1, action=name)]))
        self.number = 0

    async def _turn(self):
        self.number += 1
        extra = pb.TurnExtra(turn=self.number, metadata={"crdtmesh.stream": "next:a" if self.number > 1 else "open:a"})
        self.turns.accept(pb.TurnBatch(turn=[self.number], actor=[1], action=[1], extras=[extra]))
        if (waiting := self.turns.run()) is not None:
            await self.turns.finish(waiting)
        (batch,) = self.turns.answers.take_batches()
        return batch.failures[0].message if batch.failures else pb.StreamItem.FromString(batch.payload[0])

    def turn(self):
        return asyncio.create_task(self._turn())

    async def read_all(self, pause_s=0.0):
        found = []
        # Shielded, because the handler would take this test's timeout for its own.
        while not isinstance(item := await asyncio.wait_for(asyncio.shield(self.turn()), 2), str):
            values = (item.value, *item.more) if item.HasField("value") else ()
            found += [payloads.decode(value.type_url, value.value) for value in values]
            if item.is_end:
                return found
            await asyncio.sleep(pause_s)
        return [*found, item]


states = pytest.mark.parametrize("state", [None, PNCounter])


@states
@pytest.mark.parametrize("pause_s", [0.0, 0.03])
@pytest.mark.parametrize("name", ["heartbeat", "limited"])
async def test_timeout_in_a_streaming_handler_fires_in_that_handler(state, name, pause_s):
    assert ["first", "timed out"] == await Reader(state, name).read_all(pause_s)


@states
async def test_context_variable_keeps_its_value_across_steps(state):
    assert ["first", "set"] == await Reader(state, "traced").read_all()


@states
async def test_answer_is_encoded_before_the_handler_changes_it(state):
    assert [[0], [0, 1], [0, 1, 2]] == await Reader(state, "changing").read_all()


@states
async def test_cancelled_step_is_answered_after_its_handler_has_ended(state):
    log.clear()
    reader = Reader(state, "hanging")
    turn = reader.turn()
    await asyncio.sleep(0.001)
    reader.turns.accept(pb.TurnBatch(cancelled=[1]))

    assert ("the caller stopped waiting", ["cleaned up"]) == (await turn, log)


@pytest.mark.parametrize("name", ["exiting", "exiting_reader"])
async def test_sys_exit_in_a_streaming_handler_fails_only_its_call(name):
    (message,) = await Reader(None, name).read_all()

    assert "SystemExit" in message
