"""Each log line of a turn names its call, and a frequent failure hides no rare one."""

import asyncio
import contextlib
import io
import json
import logging
from collections.abc import Iterator
from typing import Any

import pytest

from crdtmesh.observability import logs
from crdtmesh.sdk import CallError, Context, Retry, System, action
from crdtmesh.sdk.host.turn_logs import FailureLog
from crdtmesh.sdk.values.mismatch import mismatch
from crdtmesh.testing import ActorTestKit

log = logging.getLogger("bakery")
system = System("town")
TRACE = {"traceparent": f"00-{'a' * 32}-{'b' * 16}-01"}


@system.actor("oven", unnamed=True, state=dict)
class Oven:
    @action
    async def bake(self, ctx: Context, recipe: str) -> None:
        await asyncio.sleep(0)
        log.warning("baking", extra={"tray": ctx.ref.name, "action": "mine"})
        raise KeyError("flour")


@system.actor("mill")
class Mill:
    @action(retry=Retry(attempts=2))
    def grind(self, ctx: Context) -> None:
        log.warning("grinding")
        raise OSError("no wind")


@contextlib.contextmanager
def json_log() -> Iterator[list[dict[str, Any]]]:
    """Yields a list that has the log's lines once the block has ended."""
    stream, lines = io.StringIO(), []
    stop = logs.configure("warning", as_json=True, stream=stream)
    try:
        yield lines
    finally:
        stop()
    lines += map(json.loads, stream.getvalue().splitlines())


async def test_lines_of_interleaved_turns_name_their_own_calls() -> None:
    with json_log() as lines:
        async with ActorTestKit.running(system) as kit:
            calls = [
                kit.invoke("town", name, "bake", "secret", parent="oven", operation_id=name, metadata=TRACE)
                for name in ("left", "right")
            ]
            await asyncio.gather(*calls, return_exceptions=True)
            log.warning("closed")

    call = {"system": "town", "actor": "oven", "action": "bake", "attempt": 1, "trace_id": "a" * 32}
    *of_turns, closed = lines
    assert ["baking", "baking", "turn.failed"] == sorted(line["event"] for line in of_turns)
    for line in of_turns:
        assert call.items() <= line.items()
        assert line["instance"] == line["operation_id"]
        if line["event"] == "baking":
            assert {"logger": "bakery", "tray": line["instance"], "extra.action": "mine"}.items() <= line.items()
    assert {"time", "level", "event"} == closed.keys()
    assert "secret" not in str(lines)


async def test_lines_of_a_jobs_thread_name_the_job_and_the_attempt() -> None:
    with json_log() as lines:
        async with ActorTestKit.running(system) as kit:
            job = await kit.submit("town", "mill", "grind")
            await kit.advance("1m")

    named = [(line["event"], line["job_id"], line["attempt"]) for line in lines if line["event"] != "turn.failed"]
    assert [("grinding", job.id, 1), ("grinding", job.id, 2), ("call.failed", job.id, 2)] == named


async def test_failed_one_way_call_is_named_without_its_unfit_argument() -> None:
    with json_log() as lines:
        async with ActorTestKit.running(system) as kit:
            await kit.send("town", "left", "bake", ["secret"], parent="oven", operation_id="7")
            with pytest.raises(CallError, match="secret"):
                await kit.invoke("town", "left", "bake", ["secret"], parent="oven")

    (line,) = lines
    assert {"event": "call.failed", "instance": "left", "action": "bake", "operation_id": "7"}.items() <= line.items()
    assert line["detail"].endswith("got list")


def test_traceback_of_an_unfit_state_has_no_value() -> None:
    with json_log() as lines:
        FailureLog(lambda: 0.0).add(mismatch("int", "top (str) secret" * 9))

    assert "expected int, got str" in str(lines)
    assert "secret" not in str(lines)


async def test_program_with_its_own_logging_sees_the_call(caplog: Any) -> None:
    async with ActorTestKit.running(system) as kit:
        with pytest.raises(CallError):
            await kit.invoke("town", "left", "bake", "rye", parent="oven")

    assert "left" == caplog.records[0].crdtmesh_call["instance"]
    assert "in the call system=town actor=oven instance=left action=bake" in caplog.text


def test_frequent_failure_does_not_hide_the_same_class_from_another_line(caplog: Any) -> None:
    def fail(*, is_rare: bool) -> None:
        if is_rare:
            raise KeyError("rare")
        raise KeyError("frequent")

    clock_s = [0.0]
    failures = FailureLog(lambda: clock_s[0])
    for now_s, is_rare in ((0, False), (0, False), (0, True), (0, False), (1, False)):
        clock_s[0] = now_s
        try:
            fail(is_rare=is_rare)
        except KeyError as error:
            failures.add(error)

    logged = [(record.exc_info[1].args[0], record.fields.get("suppressed")) for record in caplog.records]
    assert [("frequent", None), ("rare", None), ("frequent", 2)] == logged


def test_extra_fields_that_json_cannot_hold_do_not_lose_the_line() -> None:
    with json_log() as lines:
        log.warning("odd", extra={"keys": {(1, 2): 3}, "ratio": float("nan"), "fields": 7, "level": "mine"})

    expected = {"keys": "{(1, 2): 3}", "ratio": "nan", "fields": 7, "level": "warning", "extra.level": "mine"}
    assert expected.items() <= lines[0].items()
