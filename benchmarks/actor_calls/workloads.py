"""The work of each case, in terms of the calls that a client module passes in. Every result is checked."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final

from benchmarks.key_value.workloads import increments, key_of
from benchmarks.load import Job, drive, payload, verify
from benchmarks.measures import Sample

PRODUCTS: Final = 10_000

PUTS: Final = ("put", "synced_put")
"""The kinds of work that change prices. A system that can skip its sync must not do so for the second."""

# A prime, so that consecutive calls change keys that are far apart, and all keys are reached.
_STRIDE: Final = 7_919


def product_key(number: int) -> str:
    """Returns the key of a product."""
    return f"product-{number:05}"


async def price_changes(put: Callable[[str, int], Awaitable[int]], job: Job, products: int = PRODUCTS) -> Sample:
    """Changes one product in each call. `put` takes the key and the new price, and returns that price."""

    async def call(number: int) -> None:
        verify(number, await put(product_key(number * _STRIDE % products), number))

    return await drive(call, job)


async def measure(
    job: Job, *, echo: Callable[[str, str], Awaitable[str]], increment: Callable[[str], Awaitable[int]]
) -> Sample:
    """Runs the work of `job.case`. Both functions take an actor's name, and `increment` returns the new count."""
    if job.case == "increment":
        return await increments(increment, job)

    async def call(number: int) -> None:
        text = payload(number).decode()
        verify(text, await echo(key_of(number), text))

    return await drive(call, job)
