"""Rates, requested retries, pauses and drops, on the test kit's node."""

import asyncio
import time
from datetime import timedelta
from email.utils import formatdate

import pytest

from crdtmesh.cli.actors.dead_letters import Selection
from crdtmesh.cli.actors.queues import SelectedWork
from crdtmesh.common.rates import parse_rate
from crdtmesh.edge.grpc_api.durable import queues
from crdtmesh.sdk import (
    Context,
    DefinitionError,
    InvalidRequest,
    PNCounter,
    Refused,
    Retry,
    RetryAfter,
    System,
    action,
    listens,
)
from crdtmesh.sdk.client.queues import work_pages
from crdtmesh.testing import ActorTestKit
from crdtmesh.wire.gen.crdtmesh.v1.kept_calls_pb2 import WorkRequest, WorkSelector

SUBMIT = {
    "job": lambda kit, delay_s: kit.submit("post", "mail", "send", delay_s),
    "call": lambda kit, delay_s: kit.send("post", "mail", "send", delay_s, delay=0),
    "message": lambda kit, delay_s: kit.publish("post", "orders", delay_s, keep=True),
}


@pytest.fixture
async def kit():
    system, attempts, gate = System("post"), [], asyncio.Event()

    @system.actor("mail")
    class Mail:
        @action(rate="5/s", retry=Retry(attempts=1, on=ConnectionError))
        @listens("orders")
        async def send(self, ctx: Context, delay_s: float) -> None:
            attempts.append(ctx.attempt)
            if delay_s:
                raise RetryAfter(delay_s)

    system.actor("branch", unnamed=True)(Mail)

    @system.actor("till", state=PNCounter)
    class Till:
        @action
        async def add(self, ctx: Context) -> None:
            attempts.append(ctx.attempt)
            await gate.wait()

    async with ActorTestKit.running(system) as kit:
        kit.attempts, kit.gate = attempts, gate
        yield kit


async def drop(kit, phase, actor="mail"):
    request = WorkRequest(selector=WorkSelector(actor=actor), phase=phase)
    return sorted([call.kind async for page in work_pages(kit, request, drops=True) for call in page.calls])


async def test_rate_counts_retries(kit):
    for _ in range(3):
        await SUBMIT["job"](kit, 0.1)
    await kit.advance(3)
    assert 14 == len(kit.attempts)


async def test_instances_share_the_pause_and_the_rate_of_their_template(kit):
    await kit.pause_calls("post", "branch")
    for number in range(8):
        await kit.submit("post", f"b{number}", "send", 0, parent="branch")
    await kit.advance("2d")
    assert [] == kit.attempts
    await kit.resume_calls("post", "branch")
    await kit.advance(1)
    assert 5 == len(kit.attempts)


@pytest.mark.parametrize("kind", SUBMIT)
async def test_requested_retries_use_no_attempt_and_end_after_a_day(kit, kind):
    await SUBMIT[kind](kit, 10 * 3_600)
    await kit.advance("19h")
    assert [1, 1] == kit.attempts
    assert [] == await kit.dead_letters()
    await kit.advance("2h")
    (letter,) = await kit.dead_letters()
    await kit.retry_calls(letter.id)
    assert [] == await kit.dead_letters()


@pytest.mark.slow
async def test_target_of_a_forward_may_postpone_a_single_writers_task_for_hours():
    system, turns = System("post"), []

    @system.actor("desk", state=dict)
    class Desk:
        @action
        async def take(self, ctx: Context) -> None:
            turns.append("desk")
            ctx.forward("ledger", "book")

    @system.actor("ledger", state=dict)
    class Ledger:
        @action
        async def book(self, ctx: Context) -> None:
            turns.append("ledger")
            if len(turns) < 4:
                raise RetryAfter("1h")

    async with ActorTestKit.running(system) as kit:
        await kit.send("post", "desk", "take", delay=0)
        await kit.advance("3h")
        assert ["desk", "ledger", "ledger", "ledger"] == turns
        assert [] == await kit.dead_letters()


async def test_drop_takes_due_work_and_retries_but_no_delayed_work_or_schedule(kit, monkeypatch):
    monkeypatch.setattr(queues, "RECALL_S", 0)
    job, *_ = [await submit(kit, 3_600) for submit in SUBMIT.values()]
    await kit.settle()
    await kit.pause_calls("post", "mail")
    for submit in SUBMIT.values():
        await submit(kit, 0)
    await kit.submit("post", "mail", "send", 0, delay=600)
    await kit.send("post", "mail", "send", 0, delay=600)
    await kit.schedule("post", "mail", "send", 0, cron="@every 60s")
    await kit.advance(61)
    assert sorted([*SUBMIT] * 2) == await drop(kit, "waiting")
    with pytest.raises(Refused, match="cancelled"):
        await job.result()
    assert ["call", "job"] == await drop(kit, "delayed")
    assert ["schedule"] * 2 == [call.kind for call in await kit.kept_calls()]  # itself, and one occurrence


async def test_interrupted_drop_says_that_its_count_may_be_low(kit, capsys):
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0):
            await SelectedWork(kit, Selection(actor="post/mail", phase="waiting"), "text").drop()
    assert "may have dropped more" in capsys.readouterr().err


async def test_drop_cancels_few_jobs_in_one_loop_iteration(kit, monkeypatch):
    monkeypatch.setattr(queues, "RECALL_S", 0)
    await kit.pause_calls("post", "mail")
    await asyncio.gather(*[SUBMIT["job"](kit, 0) for _ in range(40)])
    request = WorkRequest(selector=WorkSelector(actor="mail"), phase="waiting")
    steps = [len(page.calls) async for page in work_pages(kit, request, drops=True)]
    assert 40 == sum(steps)
    assert max(steps) <= 32


@pytest.mark.slow
async def test_drop_takes_prefetched_calls_and_lets_the_running_one_finish(kit):
    for _ in range(100):
        await kit.send("post", "till", "add", delay=0)
    assert ["call"] * 99 == await drop(kit, "waiting", "till")
    kit.gate.set()
    await kit.advance(60)
    assert [1] == kit.attempts


@pytest.mark.parametrize(("phase", "actor"), [("running", "mail"), ("", "mail"), ("waiting", "")])
async def test_drop_needs_a_selector_and_a_phase_that_is_not_running(kit, phase, actor):
    with pytest.raises(InvalidRequest):
        await drop(kit, phase, actor)


async def test_pause_warns_about_a_mistyped_name_and_resume_about_a_wider_pause(kit):
    assert "no host declares" in (await kit.pause_calls("post", "mial")).warnings[0]
    assert "has no action" in (await kit.pause_calls("post", "mail", "sned")).warnings[0]
    assert () == (await kit.pause_calls("post", "mail")).warnings
    assert "still holds" in (await kit.resume_calls("post", "mail", "send")).warnings[0]
    with pytest.raises(InvalidRequest):
        await kit.pause_calls("post", "")


@pytest.mark.parametrize("rate", ["", "5", "0/s", "-1/s", "1.5/s", "5/ms", "5/0s", "5/week", 5])
def test_malformed_rate_is_refused_at_the_declaration(rate):
    with pytest.raises(DefinitionError, match="expected a rate"):
        action(rate=rate)


def test_rate_may_have_spaces_words_and_a_longer_period():
    assert {(9, 60_000)} == {parse_rate(text) for text in ("9/m", " 9 / minute", "9/60s", "9/60 seconds")}


def test_retry_after_takes_both_formats_of_the_header():
    assert {120_000} == {RetryAfter(delay).values["delay_ms"] for delay in (120, "120", "2m", timedelta(minutes=2))}
    assert 60_000 < RetryAfter(formatdate(time.time() + 120, usegmt=True)).values["delay_ms"] <= 120_000
    assert 0 == RetryAfter("Wed, 21 Oct 2015 07:28:00 GMT").values["delay_ms"]


@pytest.mark.slow
async def test_jobs_that_are_submitted_together_start_by_their_priorities():
    system, started = System("post"), []

    @system.actor("printer")
    class Printer:
        @action(limit=1)
        async def print_page(self, ctx: Context, page: int) -> None:
            started.append(page)

    async with ActorTestKit.running(system) as kit:
        await asyncio.gather(*[kit.submit("post", "printer", "print_page", page, priority=page) for page in range(5)])
        await kit.advance("1s")

    assert [4, 3, 2, 1, 0] == started
