"""A durable call that takes down its whole node."""

import asyncio

import pytest

from crdtmesh.sdk import Context, System, action
from crdtmesh.testing import simulated

pytestmark = pytest.mark.slow


def test_call_becomes_a_dead_letter_at_the_seventh_crash_and_the_others_finish():
    system, running, done = System("shop"), [], set()

    @system.actor("importer", concurrent=True)
    class Importer:
        @action
        async def load(self, ctx: Context, name: str) -> None:
            if name == "huge":
                running.append(name)
            await asyncio.sleep(8 if name == "huge" else 0.5)
            done.add(name)

    @simulated(system, seeds=[1], count=1)
    async def run(cluster):
        for name in ("huge", "small"):
            await cluster.client().send("shop", "importer", "load", name, delay=2)
        crashes = 0
        for _ in range(400):
            await asyncio.sleep(0.1)
            if running:
                crashes += 1
                cluster.crash("n1")
                running.clear()
                await cluster.recover()
        assert (7, {"small"}) == (crashes, done)
        assert ["huge"] == [letter.argument for letter in await cluster.dead_letters()]

    run()
