"""Every duration of the Python API takes seconds, a text and a `timedelta`."""

import math
import re
import time
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from pathlib import Path

import pytest

import crdtmesh
from crdtmesh.common.durations import duration_ms, duration_text, milliseconds, seconds
from crdtmesh.sdk import Client, Context, DefinitionError, Retry, RetryAfter, System, action, timer
from crdtmesh.testing import ActorTestKit
from crdtmesh.wire.tags import HISTORY_TAG, TTL_TAG

every_format = pytest.mark.parametrize("minute", [60, "1m", timedelta(minutes=1)], ids=str)


@pytest.mark.parametrize(
    ("value", "expected"),
    [(1.5, 1.5), (Decimal("1.5"), 1.5), (" 1.5 ", 1.5), ("0", 0), ("0m", 0), ("1h30m", 5_400), (math.inf, math.inf)],
)
def test_duration_is_converted_to_seconds(value, expected):
    assert expected == seconds("ttl", value)


@pytest.mark.parametrize("value", [-90, "-90", " -1m30s", timedelta(seconds=-90)], ids=str)
def test_negative_duration_keeps_its_sign_in_every_format(value):
    assert -90 == seconds("ahead", value)


def test_error_names_the_argument_and_the_formats():
    with pytest.raises(ValueError, match="ttl: expected a length of time such as 90s"):
        seconds("ttl", "soon")
    with pytest.raises(TypeError, match="ttl: expected a number of seconds, a text such as '1m' or a timedelta"):
        seconds("ttl", datetime.now(UTC))


@pytest.mark.parametrize("value", [250, "250", "250ms", timedelta(seconds=0.25)])
def test_number_of_milliseconds_keeps_its_unit(value):
    assert 250 == milliseconds("interval_ms", value)


@pytest.mark.parametrize("length_ms", [1, 60_000, 86_400_000, 100 * 365 * 86_400_000 + 1])
def test_text_of_a_duration_is_parsed_back(length_ms):
    assert length_ms == duration_ms(duration_text(length_ms))


@every_format
def test_declarations_take_every_format(minute):
    class Log:
        @timer(every=minute)
        def flush(self, ctx: Context) -> None: ...

    system = System("clinic")
    system.actor("log", state=dict, history=minute, idle_timeout=minute)(Log)
    system.actor("visit", state=dict, unnamed=True, ttl=minute)(Log)
    log, visit = system.actors.values()
    assert 60_000 == log.actions["flush"].timer_ms
    assert 60_000 == log.idle_timeout_ms
    assert 60_000 == duration_ms(log.settings[HISTORY_TAG])
    assert 60_000 == duration_ms(visit.settings[TTL_TAG])
    assert 60_000 == Retry(backoff=minute).policy.backoff_ms
    assert 60 == Client("127.0.0.1:1", timeout=minute).timeout


@pytest.mark.parametrize("option", ["history", "idle_timeout"])
@pytest.mark.parametrize("value", ["soon", "0s", timedelta(days=-1), math.inf, [1]], ids=str)
def test_declaration_refuses_what_is_no_positive_duration(option, value):
    with pytest.raises(DefinitionError, match=option):
        System("clinic").actor("log", state=dict, **{option: value})


def test_settings_of_an_embedded_node_take_every_format(tmp_path):
    durations = {"drain_timeout_s": "1m", "ttl_wait_s": timedelta(minutes=1), "push_interval_ms": "0.1s"}
    config = crdtmesh.embedded(data_dir=tmp_path, timeout="1m", **durations)._config
    assert [60, 60, 100] == [getattr(config, name) for name in durations]


@pytest.mark.slow
@every_format
async def test_calls_and_handles_take_every_format(minute):
    system, sent = System("clinic"), []

    @system.actor("sms")
    class Sms:
        @action
        def send(self, ctx: Context) -> None:
            sent.append(ctx.now)

        @action
        async def remind(self, ctx: Context) -> None:
            ctx.effect("sms", "send", delay=minute)
            ctx.submit("sms", "send", delay=minute, timeout=minute, result_ttl=minute)
            await ctx.actor("clinic", "clock", timeout=minute).get()

    system.actor("clock", state=dict)(Sms)
    async with ActorTestKit.running(system, timeout=minute) as kit:
        due = kit.now + timedelta(minutes=1)
        await kit.actor("clinic", "sms", timeout=minute).remind()
        await kit.send("clinic", "sms", "send", delay=minute, timeout=minute)
        job = await kit.submit("clinic", "sms", "send", delay=minute, timeout=minute, result_ttl=minute)
        visits = kit.counter("clinic", "visits", ttl=minute, timeout=minute)
        await visits.increment()
        await kit.register("clinic", "seat").swap("ann", ttl=minute)
        async with kit.lock("clinic", "door", ttl=minute, wait=minute):
            await anext(watch := kit.watch("clinic", interval_ms=minute, patience=minute))
            await watch.aclose()
        await kit.advance(59)
        assert ([], 1) == (sent, await visits.get())
        await kit.advance(2)
        await job.result(minute)
        assert [0] * 4 == [round((at - due).total_seconds()) for at in sent]
        assert 0 == await visits.get()


def test_no_signature_of_the_reference_has_a_duration_that_takes_only_numbers():
    reference = (Path(__file__).parents[4] / "docs/reference/python.md").read_text()
    assert [] == re.findall(r"\b\w*(?:timeout|ttl|delay|wait|patience|every|backoff)\w*: float[^\n]*=", reference)
    assert "float | timedelta" not in reference


@pytest.mark.parametrize(
    ("header", "expected_ms"),
    [
        *((text, 120_000) for text in (" 120 ", "000000000120", "120.0000", "60, 120", "60,120", b"120")),
        *((text, 0) for text in ("00", "0.0", "-1", "Sunday, 06-Nov-94 08:49:37 GMT", "Sun Nov  6 08:49:37 1994")),
        ("1994-11-06T08:49:37Z", 0),
        pytest.param("9" * 5_000, 10**15, id="endless"),
    ],
)
def test_retry_after_takes_what_servers_send(header, expected_ms):
    assert expected_ms == RetryAfter(header).values["delay_ms"]


def test_date_without_a_zone_is_in_utc(monkeypatch):
    monkeypatch.setattr(time, "time", lambda: datetime(2030, 1, 1, tzinfo=UTC).timestamp())
    for header in ("Tue Jan  1 00:02:00 2030", "2030-01-01T00:02:00"):
        assert 120_000 == RetryAfter(header).values["delay_ms"]


@pytest.mark.parametrize("delay", ["soon", "nan", None, True])
def test_retry_after_refuses_what_is_no_delay(delay):
    with pytest.raises(ValueError, match="RetryAfter: delay"):
        RetryAfter(delay)
