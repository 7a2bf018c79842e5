"""Serves sdks/conformance/lab.proto. The test generates `lab_pb2` beside a copy of this file."""
# ruff: noqa: N802 - actions have the names of the methods

import asyncio
from collections.abc import AsyncIterator, Iterator

from google.protobuf.wrappers_pb2 import BytesValue
from lab_pb2 import Level, Reading, Step, Total

from crdtmesh.sdk import Context, PNCounter, Refused, StatusError, System, action

system = System("lab")


@system.actor("Tools")
class Tools:
    holders = 0

    @action
    def Echo(self, ctx: Context[None], reading: Reading) -> Reading:
        reading.degrees += 1
        reading.notes.append(Level.Name(reading.level))
        return reading

    @action
    def Reverse(self, ctx: Context[None], data: BytesValue) -> BytesValue:
        return BytesValue(value=data.value[::-1])

    @action
    async def Hold(self, ctx: Context[None], _: Step) -> AsyncIterator[Total]:
        Tools.holders += 1
        try:
            yield Total(total=Tools.holders)
            await asyncio.Event().wait()
        finally:
            Tools.holders -= 1

    @action
    def Holders(self, ctx: Context[None], _: Step) -> Total:
        return Total(total=Tools.holders)


@system.actor("Sensors", state=PNCounter, unnamed=True)
class Sensors:
    @action
    def Add(self, ctx: Context[PNCounter], step: Step) -> Total:
        if step.amount < 0:
            raise Refused("negative", "an amount must not be negative")
        ctx.state.increment(step.amount)
        return Total(total=ctx.state.value, node=ctx.node_name)

    @action
    def AddEach(self, ctx: Context[PNCounter], step: Step) -> Total:
        return self.Add(ctx, step)

    @action
    def Find(self, ctx: Context[PNCounter], step: Step) -> Total:
        ctx.state.increment(100)
        raise StatusError("not_found", step.sensor)

    @action
    def Count(self, ctx: Context[PNCounter], step: Step) -> Iterator[Total]:
        for _ in range(abs(step.amount)):
            ctx.state.increment()
            yield Total(total=ctx.state.value)
        if step.amount < 0:
            ctx.state.increment(100)
            raise StatusError("out_of_range", "no more")

    @action
    async def Sum(self, ctx: Context[PNCounter], steps: AsyncIterator[Step]) -> Total:
        return Total(total=sum([step.amount async for step in steps]))

    @action
    async def Track(self, ctx: Context[PNCounter], steps: AsyncIterator[Step]) -> AsyncIterator[Total]:
        async for step in steps:
            ctx.state.increment(step.amount)
            yield Total(total=ctx.state.value)
