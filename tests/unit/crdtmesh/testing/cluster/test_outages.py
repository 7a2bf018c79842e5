"""Long outages, the option `thorough`, and the starting time."""

import contextlib
from datetime import datetime, timedelta
from zoneinfo import ZoneInfo

import pytest

from crdtmesh.sdk import CallError, Refused
from crdtmesh.testing import simulated
from crdtmesh.testing.cluster import faults
from crdtmesh.testing.cluster.runs import Run, simulating
from tests.unit.crdtmesh.testing.cluster.scenarios import Log, fault_lines, passes, running, work

pytestmark = pytest.mark.slow

FIRST_FAULT = {"count": 3, "is_thorough": True, "faults": [1]}


def time_s(run: Run, text: str) -> float:
    return next(line.at_ns for line in run.story.lines if text in line.text) / 1e9


@pytest.mark.long
@pytest.mark.parametrize(("count", "block_s", "outage_s"), [(2, 3_600, 3_600), (3, 50_000, 43_200)])
def test_outage_outlasts_a_refusal_and_ends_by_itself_or_with_its_block(count, block_s, outage_s) -> None:
    def refuse(ctx) -> None:
        raise Refused("no")

    async def test(cluster) -> None:
        async with cluster.faults():
            with pytest.raises(Refused):
                await work(cluster)
            await cluster.advance(block_s)

    run = passes(test, running(refuse), **FIRST_FAULT | {"count": count})

    assert pytest.approx(outage_s, abs=1) == time_s(run, "heals")


@pytest.mark.long
def test_outage_ends_25_seconds_after_a_failed_call() -> None:
    async def test(cluster) -> None:
        async with cluster.faults():
            with contextlib.suppress(CallError):
                await cluster.client().actor(Log, "log").add("a")
            await cluster.advance("1m")

    run = passes(test, **FIRST_FAULT)

    assert pytest.approx(25) == time_s(run, "heals") - time_s(run, "which raises")


def test_outage_ends_for_a_test_that_polls_for_the_other_side(monkeypatch) -> None:
    monkeypatch.setattr(faults, "_OUTAGE_BUSY_NS_MAX", 40 * 10**9)

    async def test(cluster) -> None:
        near, far = (cluster.client().counter("app", "sales") for _ in range(2))
        async with cluster.faults():
            await near.increment()
            while not await far.get():
                await cluster.advance(1)

    assert pytest.approx(40) == time_s(passes(test, **FIRST_FAULT), "heals")


@pytest.mark.long
def test_every_fourth_thorough_seed_begins_with_another_wrong_clock() -> None:
    async def test(cluster) -> None:
        async with cluster.faults():
            pass

    with simulating():
        lines = {fault_lines(passes(test, seed=seed, **FIRST_FAULT))[0] for seed in range(1, 24, 4)}

    assert {f"the clock of n{number} is 300 s {way}" for number in "123" for way in ("ahead", "behind")} == lines


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("is_thorough", "nodes"), [(False, "n1 n1 n1 n1"), (True, "n1 n2 n3 n1")])
def test_default_clients_are_spread_only_if_thorough(is_thorough: bool, nodes: str) -> None:
    async def test(cluster) -> None:
        assert nodes.split() == [await work(cluster) for _ in range(4)]

    passes(test, running(lambda ctx: ctx.node_name, concurrent=True), count=3, is_thorough=is_thorough)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("ending", "stays_open"), [("crash", False), ("crash", True), ("stop", True)])
def test_night_with_all_nodes_off_passes(ending: str, stays_open: bool) -> None:
    async def test(cluster) -> None:
        client = cluster.client()
        await client.actor(Log, "log").add("evening")
        if not stays_open:
            await client.close()
        for node in cluster.names:
            getattr(cluster, ending)(node)
        await cluster.advance("10h")
        await cluster.recover()
        assert ["evening", "morning"] == await cluster.client().actor(Log, "log").add("morning")

    passes(test, count=3)


SPRING = datetime(2021, 3, 28, 1, 59, tzinfo=ZoneInfo("Europe/Berlin"))


@simulated(running(lambda ctx: ctx.now.isoformat(), state=dict), seeds=1, now=SPRING)
async def test_cluster_starts_at_the_given_time(cluster) -> None:
    for now in (cluster.now, datetime.fromisoformat(await work(cluster))):
        assert timedelta(0) <= now - SPRING < timedelta(seconds=5)
