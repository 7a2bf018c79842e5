"""The timers, schedules and subscriptions of each kind of actor after a restart, a release, a stop or a deletion."""

from typing import NamedTuple

import pytest

from tests.kinds.actors import PERIOD_S, RUNS, SYSTEM, Called, Subject, release, simulate, triggered
from tests.kinds.table import KINDS, Kind

RELEASES = {
    "usual": lambda: release(triggered()),
    "renamed": lambda: release(triggered(suffix="_renamed"), suffix="-renamed"),
    "faster": lambda: release(triggered(PERIOD_S // 2)),
    "bare": lambda: release(Called),
}


class Life(NamedTuple):
    """The first release, the further releases and requests, and how often a timer then runs in one period."""

    first: str
    steps: list[str]
    occurrences: int = 1


LIVES = {
    "spawn": Life("usual", ["spawn"]),
    "restart": Life("usual", ["call", "schedule", "usual"]),
    "rename": Life("usual", ["call", "schedule", "renamed"]),
    "rollback": Life("usual", ["call", "schedule", "renamed", "usual"]),
    "new triggers": Life("bare", ["call", "usual", "call"]),
    "removed triggers": Life("usual", ["call", "bare"], occurrences=0),
    "shorter period": Life("usual", ["call", "faster"], occurrences=2),
    "stop and call": Life("usual", ["call", "stop", "call"]),
    "delete": Life("usual", ["call", "delete"]),
    "delete and call": Life("usual", ["call", "delete", "call"]),
    "delete and spawn": Life("usual", ["call", "delete", "spawn"]),
}


async def take_step(cluster, actors, step):
    if step in RELEASES:
        for node in cluster.names:
            cluster.restart(node, RELEASES[step]())
            await cluster.recover()
        return
    for actor in actors:
        if step == "call":
            await actor.invoke("add")
        elif step == "schedule":
            await actor.request("schedule", "note", "schedule", cron=f"@every {PERIOD_S}s")
        else:
            await actor.request(step)


@pytest.mark.parametrize("nodes", [pytest.param(1, marks=pytest.mark.slow), pytest.param(3, marks=pytest.mark.long)])
@pytest.mark.parametrize("life", LIVES.values(), ids=LIVES)
def test_triggers_follow_the_life_of_each_kind(life, nodes):
    async def scenario(cluster):
        client = cluster.client()
        actors = [Subject(client, kind) for kind in KINDS]
        await cluster.advance(1)
        for step in life.steps:
            await take_step(cluster, actors, step)
        await cluster.advance(10)
        RUNS.clear()
        await cluster.advance(PERIOD_S)
        await client.publish(SYSTEM, "news", "message")
        await client.publish(SYSTEM, "news", "durable message", keep=True)
        assert [] == await cluster.dead_letters()

    simulate(scenario, RELEASES[life.first](), nodes)

    counts = dict.fromkeys(("timer", "cron"), life.occurrences)
    counts |= dict.fromkeys(("message", "durable message"), min(1, life.occurrences))
    counts["schedule"] = life.steps.count("schedule")
    existing = [kind for kind in KINDS if not (kind.is_instance and life.steps[-1] == "delete")]
    assert {(kind.name, trigger): count for kind in existing for trigger, count in counts.items() if count} == dict(
        RUNS
    )


@pytest.mark.slow
def test_status_shows_a_schedule_until_it_is_stored():
    kind = Kind("single-writer", is_instance=True)

    async def warnings(client):
        return [each for each in (await client.status()).warnings if "cron schedules" in each]

    async def scenario(cluster):
        actor = Subject(cluster.client("n1"), kind)
        cluster.stop("n2")
        cluster.stop("n3")
        await cluster.advance(10)
        await actor.request("spawn")
        await cluster.advance(20)
        (warning,) = await warnings(actor.client)
        assert f"{SYSTEM}/{kind.name} on_cron" in warning
        await cluster.recover()
        await cluster.advance(20)
        assert [] == await warnings(actor.client)
        await cluster.advance(PERIOD_S)
        assert 1 == actor.runs("cron")

    simulate(scenario, release(triggered(), [kind]), nodes=3)
