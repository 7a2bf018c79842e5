"""Actors with streaming actions. Their contract is `test_contract_streams.PROTO`."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

from google.protobuf.wrappers_pb2 import BytesValue, Int32Value, StringValue

from crdtmesh.sdk import Context, PNCounter, StatusError, System, action

system = System("hello")
FAILS = 13


@system.actor("Counter", state=PNCounter)
class Counter:
    @action
    async def Count(self, ctx: Context, to: Int32Value) -> AsyncIterator[int]:  # noqa: N802
        for _ in range(to.value % FAILS or 2):
            ctx.state.increment()
            yield int(ctx.state)
            await asyncio.sleep(0)
        if to.value == FAILS:
            ctx.state.increment(1_000)
            raise ValueError("no more numbers")

    @action
    def Add(self, ctx: Context, by: Int32Value) -> int:  # noqa: N802
        ctx.state.increment(by.value)
        return int(ctx.state)

    @action
    async def Sleep(self, ctx: Context, to: Int32Value) -> int:  # noqa: N802
        await asyncio.sleep(to.value / 1_000)
        return to.value


@system.actor("Clock")
class Clock:
    @action
    def Count(self, ctx: Context, to: Int32Value) -> Iterator[Int32Value]:  # noqa: N802
        yield from (Int32Value(value=number) for number in range(to.value))

    @action
    async def Wait(self, ctx: Context, path: StringValue) -> AsyncIterator[int]:  # noqa: N802
        """Yields once, and again when a file appears. Writes another file when the stream is closed."""
        try:
            yield 1
            while not Path(path.value).exists():  # noqa: ASYNC110 - another process makes it
                await asyncio.sleep(0.01)
            yield 2
        finally:
            Path(f"{path.value}.closed").touch()

    @action
    async def Fill(self, ctx: Context, path: StringValue) -> AsyncIterator[BytesValue]:  # noqa: N802
        """Yields endlessly. When the stream is closed, writes the number of responses to a file."""
        count = 0
        try:
            while True:
                count += 1
                yield BytesValue(value=bytes(64 * 1024))
        finally:
            Path(path.value).write_text(str(count))


@system.actor("Desk", state=PNCounter)
class Desk:
    @action
    async def Sum(self, ctx: Context, numbers: AsyncIterator[Int32Value]) -> int:  # noqa: N802
        """Adds each number as it arrives, and rejects negative numbers."""
        async for number in numbers:
            ctx.state.increment(abs(number.value))
            if number.value < 0:
                raise StatusError("out_of_range", f"{number.value} is below zero")
        return int(ctx.state)
