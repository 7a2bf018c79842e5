"""Matches the messages that a consumer receives with the publishers that wait for them."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from benchmarks.load import Job, drive, payload
from benchmarks.measures import Sample

Received = Callable[[bytes], None]

_PROBE: Final = b"probe"
"""Published until the consumer gets it, because a message that precedes the subscription is stored for nobody."""


async def drive_messages(
    publish: Callable[[bytes], Awaitable[object]], consume: Callable[[Received], Awaitable[None]], job: Job
) -> Sample:
    """Keeps `job.concurrency` messages between their publisher and one consumer.

    `consume` runs until it is cancelled, and reports each message after acknowledging it. A repeated or altered
    message fails the run.
    """
    waiting: dict[bytes, asyncio.Future[None]] = {}
    is_subscribed = asyncio.Event()

    async def call(number: int) -> None:
        message = payload(number)
        waiting[message] = arrival = asyncio.get_running_loop().create_future()
        await publish(message)
        await arrival

    def received(message: bytes) -> None:
        if message == _PROBE:
            is_subscribed.set()
        else:
            waiting.pop(message).set_result(None)

    async def consumer() -> None:
        await consume(received)

    async with asyncio.TaskGroup() as group:
        reader = group.create_task(consumer())
        while not is_subscribed.is_set():
            await publish(_PROBE)
            await asyncio.sleep(0.05)
        sample = await drive(call, job)
        reader.cancel()
    return sample
