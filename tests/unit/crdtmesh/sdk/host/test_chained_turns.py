"""Turns that may start only after a certain turn has succeeded."""

import asyncio

import pytest

from crdtmesh.sdk import Context, System, action
from crdtmesh.sdk.host.calls import HostCalls
from crdtmesh.sdk.host.turns import Turns
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2 as pb
from crdtmesh.wire.gen.spawn.actors import actor_pb2
from tests.waits import HANG_S


@pytest.mark.parametrize("suspends", [False, True])
async def test_turns_that_are_chained_to_a_failed_turn_are_given_back_and_others_run(suspends):
    system, runs = System("shop"), []

    @system.actor("sales")
    class Sales:
        @action
        async def add(self, ctx: Context) -> None:
            runs.append(ctx)
            if suspends:
                await asyncio.sleep(0)
            if len(runs) == 2:
                raise ValueError("no such item")

    answered = asyncio.Event()
    turns = Turns(system, {"sales": Sales()}, HostCalls("127.0.0.1:1"), answered=answered.set)
    sales = actor_pb2.ActorId(system="shop", name="sales")
    bindings = [pb.Binding(handle=1, actor=sales), pb.Binding(handle=1, action="add")]
    extras = [pb.TurnExtra(turn=turn, after_turn=turn - 1) for turn in (2, 3, 4, 6)]
    turns.accept(pb.TurnBatch(bindings=bindings, turn=range(1, 7), actor=[1] * 6, action=[1] * 6, extras=extras))
    while turns.has_more:
        if (waiting := turns.run()) is not None:
            turns.spawn(turns.finish(waiting))
    async with asyncio.timeout(HANG_S):
        while len(turns.answers) < 6:
            await answered.wait()
            answered.clear()

    (batch,) = turns.answers.take_batches()
    assert [1, 5, 6] == batch.turn
    assert [(2, False), (3, True), (4, True)] == [(failure.turn, failure.is_returned) for failure in batch.failures]
    assert 4 == len(runs)
