"""The work of each case, in terms of the operations that a client module passes in. Every result is checked."""

from __future__ import annotations

import asyncio
import dataclasses
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Final, TypeVar

from benchmarks.load import ACTORS, Job, drive, drive_blocking, payload, verify
from benchmarks.measures import Sample

T = TypeVar("T")

KEYS: Final = tuple(f"counter-{number:04}" for number in range(ACTORS))

# Below the 100 connections of redis-py's pool.
_SETUP_IN_FLIGHT: Final = 64


def key_of(number: int) -> str:
    """Returns the key of a call. The calls rotate over all keys."""
    return KEYS[number % len(KEYS)]


async def increments(increment: Callable[[str], Awaitable[int]], job: Job) -> Sample:
    """Increments the counters, and checks their sum. `increment` returns the new count."""
    before = sum(await _for_each_key(increment))
    done = 0

    async def call(number: int) -> None:
        nonlocal done
        await increment(key_of(number))
        done += 1

    sample = await drive(call, job)
    verify(before + done + len(KEYS), sum(await _for_each_key(increment)))
    return sample


async def in_batches(call: Callable[[int], Awaitable[None]], job: Job) -> Sample:
    """Sends one batch of `job.concurrency` at a time. Rate and CPU time are per operation, and latencies per batch."""
    batches, size = await drive(call, dataclasses.replace(job, concurrency=1)), job.concurrency
    assert batches.cpu_us is not None
    return dataclasses.replace(batches, rate=batches.rate * size, cpu_us=batches.cpu_us / size)


async def reads(
    increment: Callable[[str], Awaitable[int]], read: Callable[[str], Awaitable[int | bytes]], job: Job
) -> Sample:
    """Increments each counter once, and then measures reads."""
    counts = dict(zip(KEYS, await _for_each_key(increment), strict=True))

    async def call(number: int) -> None:
        key = key_of(number)
        verify(counts[key], int(await read(key)))

    return await drive(call, job)


def blocking_reads(increment: Callable[[str], int], read: Callable[[str], int | bytes], job: Job) -> Sample:
    """Increments each counter once, and then measures the reads of a blocking client."""
    counts = {key: increment(key) for key in KEYS}

    def call(number: int) -> None:
        key = key_of(number)
        verify(counts[key], int(read(key)))

    return drive_blocking(call, job)


async def compare_and_set(
    put: Callable[[str, bytes], Awaitable[object]], replace: Callable[[str, bytes, bytes], Awaitable[bool]], job: Job
) -> Sample:
    """Replaces values conditionally. No key has two writes in flight, so each comparison must succeed."""
    await _for_each_key(lambda key: put(key, b"first"))
    idle = deque((key, b"first") for key in KEYS)

    async def call(number: int) -> None:
        key, expected = idle.popleft()
        value = payload(number)
        verify(True, await replace(key, expected, value))
        idle.append((key, value))

    return await drive(call, job)


async def locks(workers: Sequence[Callable[[], AbstractAsyncContextManager[object]]], job: Job) -> Sample:
    """Has workers compete for one lock, and hold it for a millisecond. Each worker has a client of its own."""
    idle = list(workers)
    holders = 0

    async def call(_number: int) -> None:
        nonlocal holders
        lock = idle.pop()
        async with lock():
            holders += 1
            await asyncio.sleep(0.001)
            verify(1, holders)
            holders -= 1
        idle.append(lock)

    return await drive(call, job)


async def _for_each_key(request: Callable[[str], Awaitable[T]]) -> list[T]:
    results: list[T] = []
    for first in range(0, len(KEYS), _SETUP_IN_FLIGHT):
        results += await asyncio.gather(*map(request, KEYS[first : first + _SETUP_IN_FLIGHT]))
    return results
