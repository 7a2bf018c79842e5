"""A stream of numbered readings on the simulated cluster."""

import asyncio
import contextlib
from dataclasses import dataclass

from crdtmesh.sdk import Context, System, action

idle = System("farm")


@idle.actor("idle")
class Idle:
    @action
    def nothing(self, ctx: Context) -> None:
        pass


@dataclass
class Reading:
    number: int


def at(cluster, node, **options):
    return cluster.client(node).stream("farm", "soil", of=Reading, **options)


async def append(soil, numbers):
    for number in numbers:
        await soil.append(Reading(number), key=f"s{number % 2}")


async def stored(soil, **selection):
    return sorted([record.value.number async for record in soil.read(**selection)])


async def follow(soil, cursor="", seconds=30):
    """Follows for a while. Returns the numbers, the last cursor, and how many records were reported as removed."""
    numbers, missing = [], 0
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            async for batch in soil.follow(cursor):
                numbers += [record.value.number for record in batch.records]
                cursor, missing = batch.cursor, missing + batch.missing
    return numbers, cursor, missing


async def restarted(cluster, node, **options):
    cluster.restart(node)
    await cluster.recover()
    return at(cluster, node, **options)
