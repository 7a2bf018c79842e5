"""`expires=` for durable calls, messages and occurrences, on the simulated cluster."""

import contextlib

import pytest

from crdtmesh.sdk import CallError, System, action, timer
from crdtmesh.sdk.errors import DefinitionError, InvalidRequest
from crdtmesh.testing import simulated
from tests.kinds.farm import DAILY, RAN, SYSTEM, farm, on_farm, ran_at, stop_hosts

pytestmark = pytest.mark.slow


@pytest.mark.long
@on_farm()
async def test_expired_call_is_a_dead_letter_that_only_a_forced_retry_runs(cluster):
    stop_hosts(cluster)
    client = cluster.client("n1")
    await client.send(SYSTEM, "gateway", "open", "stale", expires="5m")
    await client.send(SYSTEM, "gateway", "open", "counts from its due time", delay="8m", expires="5m")
    await cluster.advance("10m")
    await cluster.recover()
    (letter,) = await cluster.dead_letters()
    assert "expired; an earlier attempt may have run" in letter.reason

    with pytest.raises(InvalidRequest, match="has expired, and was not retried; --force"):
        await client.retry_calls(letter.id)
    assert 1 == len(await cluster.dead_letters())
    assert ["counts from its due time"] == ran_at()

    await client.retry_calls(letter.id, force=True)
    assert [] == await cluster.dead_letters()
    assert ["counts from its due time", "stale"] == ran_at()


@pytest.mark.long
@on_farm(DAILY | {"expires": "2m"})
async def test_occurrence_expires_while_there_is_no_majority(cluster):
    cluster.stop("n2")
    cluster.stop("n3")
    await cluster.advance("13m")
    await cluster.recover()
    await cluster.advance("1m")
    assert [] == RAN
    assert 1 == len(await cluster.dead_letters())


@on_farm(DAILY, count=1)
async def test_release_adds_an_expiry_to_a_stored_schedule(cluster):
    client = cluster.client("n1")
    cluster.restart("n1.host", farm(DAILY | {"expires": "2m"}))
    await client.schedule(SYSTEM, "gateway", "open", "scheduled", expires="2m", **DAILY)
    await client.pause_calls(SYSTEM, "gateway")
    await cluster.advance("13m")
    await client.resume_calls(SYSTEM, "gateway")
    assert ["irrigate", "open"] == sorted(letter.action for letter in await cluster.dead_letters())
    assert [] == RAN


@on_farm(count=1)
async def test_ordered_subscriber_goes_on_after_expired_messages(cluster):
    client = cluster.client("n1")
    await client.pause_calls(SYSTEM, "gateway")
    await client.publish(SYSTEM, "orders", "stale", expires="5m")
    await client.invoke(SYSTEM, "gateway", "announce", "stale too")
    await cluster.advance("4m")
    await client.publish(SYSTEM, "orders", "fresh", expires="5m")  # it shares the block of the first
    await client.publish(SYSTEM, "orders", "unlimited", keep=True)
    await cluster.advance("2m")
    await client.resume_calls(SYSTEM, "gateway")
    letters = await cluster.dead_letters()
    assert ["stale", "stale too"] == sorted(letter.argument for letter in letters)
    assert ["fresh", "unlimited"] == ran_at()

    await client.retry_calls(letters[0].id, force=True)
    await cluster.settle()
    assert letters[0].argument == ran_at()[-1]


@on_farm(count=1)
async def test_effect_has_its_own_expiry_and_does_not_inherit_one(cluster):
    client = cluster.client("n1")
    await client.pause_calls(SYSTEM, "gateway", "open")
    await client.send(SYSTEM, "gateway", "request", {"what": "kept", "terms": {"keep": True}}, expires="1m")
    await client.send(SYSTEM, "gateway", "request", {"what": "stale", "terms": {"expires": "1m"}}, delay=0)
    await cluster.advance("2m")
    await client.resume_calls(SYSTEM, "gateway")
    assert ["stale"] == [letter.argument for letter in await cluster.dead_letters()]
    assert ["kept"] == ran_at()


@pytest.mark.long
@on_farm()
async def test_forward_expires_with_its_call(cluster):
    pumps = System(SYSTEM)

    @pumps.actor("valve", state=dict)
    class Pump:
        @action
        def open(self, ctx):
            RAN.append((ctx.node_name, "stale"))

    cluster.restart("n3.host", pumps)
    await cluster.advance("1m")
    cluster.stop("n3.host")
    await cluster.client("n1").send(SYSTEM, "gateway", "pass_on", expires="5m")
    await cluster.advance("10m")
    await cluster.recover()
    assert 1 == len(await cluster.dead_letters())
    assert [] == RAN


@on_farm(count=1)
async def test_work_that_cannot_expire_is_refused(cluster):
    client, limit = cluster.client("n1"), {"crdtmesh.expires": "1000"}
    with pytest.raises(InvalidRequest, match="a job cannot expire"):
        await client.submit(SYSTEM, "gateway", "open", "job", metadata=limit)
    with pytest.raises(InvalidRequest, match="only a durable call"):
        await client.invoke(SYSTEM, "gateway", "open", "plain", metadata=limit)
    with pytest.raises(InvalidRequest, match="milliseconds, got '10m'"):
        await client.send(SYSTEM, "gateway", "open", "text", metadata={"crdtmesh.expires": "10m"})
    with pytest.raises(ValueError, match="expires: expected more than 0 s"):
        await client.send(SYSTEM, "gateway", "open", "never", expires=0)
    with pytest.raises(DefinitionError, match="needs cron"):
        timer(every=1, expires=1)
    assert [] == RAN


@pytest.mark.long
def test_call_that_was_applied_before_a_crash_is_no_dead_letter():
    system = System(SYSTEM)

    @system.actor("log", state=dict)
    class Log:
        @action
        def add(self, ctx, number: int):
            ctx.state[str(number)] = ctx.state.get(str(number), 0) + 1

    @simulated(system, seeds=3)
    async def run(cluster):
        client, sent = cluster.client(), set()
        async with cluster.faults("crash", "partition"):
            for number in range(30):
                with contextlib.suppress(CallError):
                    await client.send(SYSTEM, "log", "add", number, expires=1)
                    sent.add(number)
                await cluster.advance(0.5)
        dead = {letter.argument for letter in await cluster.dead_letters()}
        counts = await client.invoke(SYSTEM, "log", "get") or {}
        applied = set(map(int, counts))
        assert set(counts.values()) <= {1}
        assert set() == dead & applied
        assert sent <= dead | applied

    run()
