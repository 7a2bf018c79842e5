"""The state and the calls of each kind of actor when a node sleeps, crashes or returns alone."""

import asyncio

import pytest

from crdtmesh.sdk import NoHost
from tests.kinds.actors import Called, Subject, release, simulate
from tests.kinds.table import KINDS, PER_NODE, Feature, works

pytestmark = pytest.mark.slow

STATEFUL = [kind for kind in KINDS if kind.state is not None]
AT_MAJORITY = [kind for kind in KINDS if works(Feature.HISTORY, kind)]


async def invoke(actor, action, **options):
    """Calls an actor as soon as a returning node has a host for it."""
    async with asyncio.timeout(20):
        while True:
            try:
                return await actor.invoke(action, **options)
            except NoHost:
                await asyncio.sleep(0.01)


async def invoke_all(client, kinds, action, **options):
    results = await asyncio.gather(*[invoke(Subject(client, kind), action, **options) for kind in kinds])
    return dict(zip(kinds, results, strict=True))


@pytest.mark.long
@pytest.mark.parametrize("absence", ["sleep", "crash"])
def test_returning_node_keeps_what_was_written_in_its_absence(absence):
    async def scenario(cluster):
        for absent, other in (("n1", "n2"), ("n2", "n3"), ("n3", "n1")):
            await invoke_all(cluster.client(absent), STATEFUL, "add")
            await asyncio.sleep(5)
            if absence == "sleep":
                cluster.pause(absent, 20)
            else:
                cluster.crash(absent)
            await asyncio.sleep(18)
            await invoke_all(cluster.client(other), STATEFUL, "add")
            if absence == "crash":
                cluster.restart(absent)
            await invoke_all(cluster.client(absent), STATEFUL, "add")
            await asyncio.sleep(15)
        assert dict.fromkeys(STATEFUL, 9) == await invoke_all(cluster.client("n1"), STATEFUL, "count")

    simulate(scenario, release(Called, STATEFUL), nodes=3)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("timeout_s", [0.25, 1])
def test_kind_that_needs_no_majority_meets_a_short_timeout_at_a_node_that_returns_alone(timeout_s):
    kinds = [kind for kind in KINDS if kind.state is not dict or kind.family == "local"] + [PER_NODE]

    async def scenario(cluster):
        await invoke_all(cluster.client("n1"), kinds, "add")
        await asyncio.sleep(1)
        for node in cluster.names:
            cluster.crash(node)
        cluster.restart("n1")
        await asyncio.sleep(0.5)
        await invoke_all(cluster.client("n1"), kinds, "add", timeout=timeout_s)
        expected = {kind: 0 if kind.state is None else 2 for kind in kinds}
        assert expected == await invoke_all(cluster.client("n1"), kinds, "count")

    simulate(scenario, release(Called, kinds), nodes=3)


@pytest.mark.long
@pytest.mark.parametrize("kind", AT_MAJORITY, ids=lambda kind: kind.name)
def test_cancelled_call_does_not_run_if_its_node_crashes_after_the_reply(kind):
    async def scenario(cluster):
        await Subject(cluster.client(), kind).invoke("add")
        await cluster.advance(3)
        owner = await Subject(cluster.client(), kind).invoke("note", "call")
        actor = Subject(cluster.client(owner), kind)
        await actor.invoke("remind")
        await asyncio.sleep(0.5)
        await actor.invoke("cancel_reminder")
        cluster.crash(owner)
        await asyncio.sleep(30)
        assert 0 == actor.runs("reminder")

    simulate(scenario, release(Called, [kind]), nodes=3)
