"""Calls and messages that fail for the last time at a node without a majority."""

import asyncio

import pytest

from crdtmesh.sdk import Context, Retry, System, action, listens
from crdtmesh.testing.cluster.runs import play

pytestmark = pytest.mark.slow


class Till:
    """The node n1. Only it hosts the printer, so no other node finishes the printer's work."""

    def __init__(self, kind):
        self.kind = kind
        self.runs = runs = []
        self.system = System("shop")

        @self.system.actor("printer")
        class Printer:
            @listens("receipts", in_order=True)
            @action(retry=Retry(attempts=2, backoff=6, max_backoff=6))
            def show(self, ctx: Context, text: str) -> None:
                runs.append(text)
                if text.startswith("bad"):
                    raise ValueError("cannot print this")

    def simulate(self, scenario, count=3):
        async def test(cluster):
            self.client = cluster.client("n1")
            for name in cluster.names[1:]:
                cluster.stop(f"{name}.host")
            await pass_time(2)
            await scenario(cluster)

        if (error := play(test, [self.system], 1, count=count).error) is not None:
            raise error

    async def send(self, text):
        if self.kind == "message":
            await self.client.publish("shop", "receipts", text, keep=True)
        else:
            await self.client.send("shop", "printer", "show", text, delay=0.2 if self.kind == "delayed call" else 0)
        await pass_time(1)

    async def dead_letters(self):
        return sorted(row.argument for row in await self.client.kept_calls() if row.phase == "given up")


async def pass_time(duration_s):
    for _ in range(duration_s):  # short sleeps are not skipped
        await asyncio.sleep(1)


@pytest.fixture(params=["call", "delayed call", "message"])
def till(request):
    return Till(request.param)


@pytest.mark.long
def test_dead_letter_of_shared_work_waits_for_a_majority_and_blocks_nothing(till):
    async def scenario(cluster):
        await till.send("bad")
        cluster.partition("n1")
        await pass_time(15)
        await till.send("good")
        assert ["bad", "bad", "good"] == till.runs
        assert [] == await till.dead_letters()

        cluster.heal()
        await pass_time(20)
        assert ["bad"] == await till.dead_letters()
        assert ["bad", "bad", "good"] == till.runs

    till.simulate(scenario)


@pytest.mark.long
def test_work_that_was_accepted_offline_becomes_a_dead_letter_offline_after_a_restart(till):
    async def scenario(cluster):
        await till.send("bad, shared")
        cluster.partition("n1")
        await pass_time(5)
        await till.send("bad, offline")
        cluster.restart("n1")
        await pass_time(35)
        assert ["bad, offline"] == await till.dead_letters()

    till.simulate(scenario)


def test_one_of_two_voters_does_not_postpone_a_dead_letter():
    till = Till("call")

    async def scenario(cluster):
        await till.send("bad")
        cluster.partition("n1")
        await pass_time(15)
        assert ["bad"] == await till.dead_letters()

    till.simulate(scenario, count=2)
