"""Each kind of actor has each feature, or gets the refusal in `table.py`. It runs on the simulated cluster."""

import asyncio
import contextlib
import re
import time
from datetime import UTC, datetime

import pytest

from crdtmesh.common.entry_keys import entry_key
from crdtmesh.crdts import Operation
from crdtmesh.sdk import Host
from crdtmesh.sdk.state import EntryUpdate
from crdtmesh.wire.gen.crdtmesh.v1.actors_pb2 import RebuildRequest
from tests.kinds.actors import (
    INITIAL_COUNT,
    PERIOD_S,
    RETRIED_ERRORS,
    SYSTEM,
    Projection,
    Subject,
    release,
    simulate,
    triggered,
)
from tests.kinds.table import KINDS, PER_NODE, REFUSALS, Feature, works

ALL_KINDS = [*KINDS, PER_NODE]
TTL_S = 2.5 * PERIOD_S

DECLARATIONS = {
    Feature.SELF_DELETION: {},
    Feature.TTL: {"ttl": TTL_S},
    Feature.REVISIONS: {"revisions": 4},
    Feature.HISTORY: {"history": "9d"},
    Feature.PROJECTION: {"actor_class": Projection},
}
"""The features that get a cluster of their own, with their options. All other features are used together."""

CHECKS = {}


def checks(feature):
    return lambda check: CHECKS.setdefault(feature, check)


async def expect_runs(actor, trigger, count=1, after_s=3):
    await asyncio.sleep(after_s)
    assert 0 == actor.runs("before init")
    assert count == actor.runs(trigger)


@checks(Feature.CALL)
async def call(actor):
    await actor.invoke("note", "call")
    await expect_runs(actor, "call")


@checks(Feature.ONE_WAY_CALL)
async def one_way_call(actor):
    await actor.request("send", "note", "one-way")
    await expect_runs(actor, "one-way")


@checks(Feature.DELAYED_CALL)
async def delayed_call(actor):
    await actor.request("send", "note", "delayed", delay=2)
    await expect_runs(actor, "delayed", 0, after_s=1)
    await expect_runs(actor, "delayed")


@checks(Feature.OUTBOX_CALL)
async def outbox_call(actor):
    await actor.invoke("remind")
    await expect_runs(actor, "reminder")

    await actor.invoke("remind")
    await actor.invoke("cancel_reminder")
    await expect_runs(actor, "reminder")

    await actor.request("send", "set_deadline", time.time() + 2, delay=0)
    await expect_runs(actor, "deadline")


@checks(Feature.ROUTE)
async def route(actor):
    assert "TEA" == await actor.invoke("pipe", "tea")
    assert "tea" == await actor.invoke("forward", "tea")
    await actor.client.invoke(SYSTEM, "worker", "pipe_to", {"name": actor.kind.name, "parent": actor.kind.parent})
    await expect_runs(actor, "piped")


@checks(Feature.RETRY)
async def retry(actor):
    for error in RETRIED_ERRORS:
        await actor.request("send", "fail_once", error, delay=0)
    past_years = (1970, 1971)  # on the wire, 0 means a plain call, and a small time means a delay
    for year in past_years:
        await actor.request("send", "fail_once", "named", at=datetime(year, 1, 1, tzinfo=UTC))
        await actor.invoke("fail_in_year", year)
    calls = len(RETRIED_ERRORS) + 2 * len(past_years)
    await expect_runs(actor, "attempt", 2 * calls)


@checks(Feature.TIMER)
async def interval_timer(actor):
    await expect_runs(actor, "timer", 2, after_s=2 * PERIOD_S + 3)


@checks(Feature.CRON)
async def cron(actor):
    await expect_runs(actor, "cron", 2, after_s=2 * PERIOD_S + 3)


@checks(Feature.SCHEDULE)
async def schedule(actor):
    await actor.request("schedule", "note", "schedule", cron=f"@every {PERIOD_S}s")
    await expect_runs(actor, "schedule", 2, after_s=2 * PERIOD_S + 3)


@checks(Feature.MESSAGE)
async def message(actor):
    await actor.client.publish(SYSTEM, "news", f"for {actor.kind.name}")
    await expect_runs(actor, f"for {actor.kind.name}")


@checks(Feature.DURABLE_MESSAGE)
async def durable_message(actor):
    await actor.client.publish(SYSTEM, "news", f"stored for {actor.kind.name}", keep=True)
    await expect_runs(actor, f"stored for {actor.kind.name}")


@checks(Feature.MESSAGE_REPLY)
async def message_reply(actor):
    await actor.invoke("ask")
    await expect_runs(actor, "message reply")


@checks(Feature.JOB_REPLY)
async def job_reply(actor):
    await actor.invoke("submit")
    await expect_runs(actor, "job reply")
    await expect_runs(actor, "forwarded outcome")


@checks(Feature.JOB)
async def job(actor):
    submitted = await actor.request("submit", "note", "job")
    await submitted.result()
    await expect_runs(actor, "job")


@checks(Feature.ANSWERS)
async def answers(actor):
    async with asyncio.timeout(3), contextlib.aclosing(actor.request("answers", "count")) as results:
        before = await anext(results)
        assert before == await actor.invoke("count")
        if actor.kind.state is not None:  # only a change of a state causes another result
            await actor.invoke("add")
            assert before + 1 == await anext(results)


@checks(Feature.CHOSEN_NODE)
async def chosen_node(actor):
    for member in await actor.client.members():
        name = actor.kind.parent if actor.kind == PER_NODE else actor.kind.name
        parent = "" if actor.kind == PER_NODE else actor.kind.parent
        ran_at = await actor.client.invoke(SYSTEM, name, "note", "at a node", parent=parent, node=member.name)
        assert member.name == ran_at


async def expect_ended(actor):
    """Checks that an instance is gone with its timers, and that its next call starts a new one."""
    before = actor.runs("timer"), actor.runs("cron")
    await asyncio.sleep(PERIOD_S + 3)
    assert before == (actor.runs("timer"), actor.runs("cron"))
    assert not await actor.is_listed()
    assert [] == [each for each in await actor.client.kept_calls() if actor.kind.name in str(each.actor)]
    await actor.invoke("add")
    assert 1 == await actor.invoke("count")
    await expect_runs(actor, "cron", actor.runs("cron") + 1, after_s=PERIOD_S)


@checks(Feature.SELF_DELETION)
async def self_deletion(actor):
    await actor.invoke("end")
    await expect_ended(actor)


@checks(Feature.TTL)
async def ttl(actor):
    await asyncio.sleep(PERIOD_S)
    await actor.invoke("add")
    await expect_runs(actor, "cron", 3, after_s=TTL_S - 10)
    assert await actor.is_listed()
    await asyncio.sleep(20)
    await expect_ended(actor)


@checks(Feature.REVISIONS)
async def revisions(actor):
    for _ in range(2):
        await asyncio.sleep(3)
        await actor.invoke("add")
    await actor.request("spawn", revision=2)
    assert 2 == await actor.invoke("count")


@checks(Feature.HISTORY)
async def history(actor):
    async def actions():
        return [event.action async for event in actor.request("history")]

    async def update_alone(operation):
        await actor.client.state.update(SYSTEM, key, "LWWRegister", operation)

    async def update_in_batch(operation):
        neighbour = EntryUpdate(f"{{{key}}}edits", "PNCounter", Operation("increment", (1,)))
        await actor.client.state.update_together(SYSTEM, [EntryUpdate(key, "LWWRegister", operation), neighbour])

    key = entry_key(actor.kind.name, actor.kind.parent)
    for update in (update_alone, update_in_batch):
        await actor.invoke("add")
        assert ["add", "add"] == await actions()
        await update(Operation("set", ({"count": 7},)))
        assert 7 == await actor.invoke("count")
        assert ["add", "add", "crdtmesh.update"] == await actions()
        await update(Operation("clear"))
        await actor.invoke("add")
        assert ["add"] == await actions()


@checks(Feature.PROJECTION)
async def projection(actor):
    await expect_runs(actor, "event")
    request = RebuildRequest(actor={"system": SYSTEM, "name": actor.kind.name}, force=True)
    for idle_s in (0, 30):  # active, and passivated
        await asyncio.sleep(idle_s)
        before = actor.runs("event")
        await actor.client.unary("Actors.RebuildProjection", request, None)
        await expect_runs(actor, "event", before + 1)
        if actor.kind.state is not None:
            assert INITIAL_COUNT == await actor.invoke("count")


async def outcome_of(check):
    """Returns "works", or the error."""
    try:
        await check
    except Exception as error:
        return f"{type(error).__name__}: {error}"
    return "works"


def outcomes(declared, nodes):
    """Returns the outcome of each cell of one of `DECLARATIONS`, or with None, of all other features."""
    features = [declared] if declared else [each for each in Feature if each not in DECLARATIONS]
    options = {"actor_class": triggered(), **DECLARATIONS.get(declared, {})}
    kinds = [kind for kind in ALL_KINDS if not DECLARATIONS.get(declared) or works(declared, kind)]
    found = {}

    async def declare(cluster, kind):
        await asyncio.wait_for(Host(release(kinds=[kind], **options), cluster.address("n1")).run(), 3)

    async def scenario(cluster):
        client = cluster.client()
        await cluster.advance(1)
        for kind in kinds:
            await Subject(client, kind).invoke("add")
        await client.invoke(SYSTEM, "ledger", "add")
        await cluster.advance(1)
        cells = {(each, kind): CHECKS[each](Subject(client, kind)) for each in features for kind in kinds}
        cells |= {(declared, kind): declare(cluster, kind) for kind in ALL_KINDS if kind not in kinds}
        found.update(zip(cells, await asyncio.gather(*map(outcome_of, cells.values())), strict=True))
        assert [] == await cluster.dead_letters()

    simulate(scenario, release(kinds=kinds, **options), nodes)
    return found


@pytest.mark.parametrize("nodes", [1, pytest.param(3, marks=pytest.mark.slow)])
@pytest.mark.parametrize("declared", [None, *DECLARATIONS], ids=lambda each: each.name if each else "TOGETHER")
def test_each_kind_has_a_feature_or_gets_its_documented_refusal(declared, nodes):
    wrong = [
        f"{feature.name} of {kind.name}: {outcome}"
        for (feature, kind), outcome in outcomes(declared, nodes).items()
        if not re.search("^works$" if works(feature, kind) else REFUSALS[feature].pattern, outcome)
    ]
    assert not wrong, "\n".join(wrong)


@pytest.mark.slow
def test_init_runs_first_whichever_feature_activates_an_actor():
    async def scenario(cluster):
        client = cluster.client()
        actors = [Subject(client, kind) for kind in ALL_KINDS]
        await asyncio.gather(*(actor.invoke("add") for actor in actors))
        for feature in (
            Feature.CALL,
            Feature.ONE_WAY_CALL,
            Feature.DELAYED_CALL,
            Feature.MESSAGE,
            Feature.DURABLE_MESSAGE,
            Feature.JOB,
        ):
            await cluster.advance(30)  # all actors are passivated
            await asyncio.gather(*(CHECKS[feature](actor) for actor in actors if works(feature, actor.kind)))

    simulate(scenario, release(triggered(), ALL_KINDS), nodes=1)
