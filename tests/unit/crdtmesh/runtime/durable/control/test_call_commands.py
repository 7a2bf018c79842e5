"""The operator commands that list and manage durable calls."""

import hashlib
from unittest import mock

import pytest

from crdtmesh.common.cron_times import parse_cron
from crdtmesh.crdts.core import values
from crdtmesh.runtime.durable.delivery import call_index
from crdtmesh.runtime.durable.listing.call_list import LocalCallReport, read_report
from crdtmesh.runtime.durable.schedules.cron_schedule import CronSchedule
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import STATE_CHANGED, STATE_UNCHANGED, CallExtra
from tests.unit.crdtmesh.runtime.durable.control.call_commands_helpers import asked, listed, rows_of
from tests.unit.crdtmesh.runtime.durable.schedules.cron_schedules_helpers import (
    MINUTE_MS,
    REPORT,
    after,
    agreeing,
    reporting,
    ticks,
)
from tests.unit.crdtmesh.runtime.mesh import ECHO, Node, definition, deliver, link


def test_list_shows_waiting_calls_running_calls_and_dead_letters() -> None:
    node = agreeing()
    host = node.connect(reporting("0 6 * * *"), definition(ECHO))
    for action, delay_ms in (("fail", 10), ("echo", 20), ("echo", 5_000)):
        extra = CallExtra({}, None, scheduled_ms=node.wall_ms + delay_ms)
        node.call(ECHO, action, action.encode(), extra=extra)
    after(node, 10)
    host.run()
    after(node, 10)
    rows = listed(node)
    assert [
        ("call", "given up", "fail", "handler_error: it broke", b"fail"),
        ("call", "running", "echo", "", b"echo"),
        ("call", "waiting", "echo", "", b"echo"),
        ("schedule", "waiting", "echo", "", b""),
    ] == [(row.kind, row.phase, row.action, row.reason, row.payload) for row in rows]
    assert "0 6 * * * UTC" == rows[-1].times
    assert 2 == len(listed(node, 2))


def test_call_awaiting_a_retry_is_listed_with_its_next_time() -> None:
    node = Node()
    host = node.connect()
    node.call(ECHO, "echo", extra=CallExtra({}, None, scheduled_ms=node.wall_ms + 1))
    after(node, 1)
    host.take()
    node.lose(host)
    (row,) = listed(node)
    assert ("waiting", "host_lost") == (row.phase, row.reason.partition(":")[0])
    assert node.wall_ms < row.at_ms


def test_large_arguments_do_not_make_the_list_fail() -> None:
    node = Node()
    node.connect()
    for size in (5, *[200_000] * 20):
        node.call(ECHO, "echo", b"x" * size, extra=CallExtra({}, None, scheduled_ms=node.wall_ms + 1_000))
    assert [(5, 0), *[(0, 200_000)] * 20] == [(len(row.payload), row.argument_bytes) for row in listed(node)]


@pytest.mark.parametrize("is_moving", [False, True])
def test_list_includes_what_only_another_node_knows(is_moving: bool) -> None:
    a, b = Node("a"), Node("b")
    for node in (a, b) if is_moving else (b,):
        host = node.connect(definition(ECHO, timers=(("echo", 500),)))
        node.call(ECHO, "echo")
        host.run()
    link(a, b)
    call = asked(a, "list", 10)
    assert a.outcome(call) is None
    deliver(a, b)
    ((kind, times),) = [(row.kind, row.times) for row in rows_of(a, call)]
    assert ("timer", "0.5 s") == (kind, times)


@pytest.mark.parametrize(
    "payload", [b"", b"\xff", values.encode([[1], {}]), values.encode([[], [1]]), values.encode(1)]
)
def test_unreadable_report_of_a_newer_node_is_ignored(payload: bytes) -> None:
    assert LocalCallReport([], {}) == read_report(payload)


def test_a_call_is_retried_and_dropped_by_its_id() -> None:
    node = Node()
    host = node.connect()
    node.call(ECHO, "fail", extra=CallExtra({}, None, scheduled_ms=node.wall_ms + 1))
    after(node, 1)
    host.run()
    (gone,) = listed(node)
    assert STATE_CHANGED == node.reply(asked(node, "retry", gone.id)).type_url
    after(node, 1)
    (again,) = listed(node)
    assert "running" == again.phase
    host.run()
    assert STATE_CHANGED == node.reply(asked(node, "drop", gone.id)).type_url
    assert [] == listed(node)
    for command in ("retry", "drop"):
        assert STATE_UNCHANGED == node.reply(asked(node, command, gone.id)).type_url


def test_waiting_call_can_be_dropped_before_it_is_due() -> None:
    node = Node()
    host = node.connect()
    node.call(ECHO, "echo", extra=CallExtra({}, None, scheduled_ms=node.wall_ms + 1_000))
    asked(node, "drop", listed(node)[0].id)
    after(node, 1_000)
    assert [] == host.take()


def test_schedule_created_by_a_client_stays_until_it_is_dropped() -> None:
    node = agreeing()
    host = node.connect(reporting(""))
    cron = CronSchedule(REPORT, "echo", parse_cron("* * * * *"), by="operator/anna")
    for payload in (b"one", b"two"):
        node.reply(asked(node, "schedule", cron._replace(payload=payload)))
    after(node, MINUTE_MS)
    assert [b"two"] == [turn.payload for turn in host.take()]
    found = next(row for row in listed(node) if row.times)
    assert "operator/anna" == found.by
    node.reply(asked(node, "drop", found.id))
    after(node, MINUTE_MS)
    assert [] == host.take()


def test_declared_schedule_cannot_be_dropped() -> None:
    node = agreeing()
    host = node.connect(reporting())
    after(node, 1)
    failure = node.failure(asked(node, "drop", listed(node)[0].id))
    assert "declares" in failure.message
    after(node, MINUTE_MS)
    assert 1 == ticks(host)


def test_schedules_are_refused_for_unknown_actors() -> None:
    node = agreeing()
    cron = CronSchedule(REPORT, "echo", parse_cron("* * * * *"), by="local")
    assert ErrorCode.UNKNOWN_ACTOR == node.failure(asked(node, "schedule", cron)).code


def test_dead_letter_that_lost_its_argument_is_not_retried():
    node = Node()
    host = node.connect()
    payload = bytes(values.VALUE_SIZE_BYTES_MAX - 500)
    node.call(ECHO, "echo", payload, extra=CallExtra({}, None, scheduled_ms=node.wall_ms + 1))
    after(node, 1)
    host.answer([], [(turn.number, "x" * 1_000, ErrorCode.HANDLER_ERROR) for turn in host.take()])
    (dead,) = listed(node)
    assert "too large" in node.failure(asked(node, "retry", dead.id)).message
    assert [dead] == listed(node)


@pytest.mark.parametrize("excess", [-300, 1])
def test_schedule_whose_calls_could_not_be_stored_is_refused(excess):
    node = agreeing()
    node.connect(reporting(""))
    cron = CronSchedule(REPORT, "echo", parse_cron("@daily"), payload=bytes(values.VALUE_SIZE_BYTES_MAX + excess))
    assert ErrorCode.INVALID_REQUEST == node.failure(asked(node, "schedule", cron)).code


def test_dropping_a_schedule_does_not_hash_the_keys_of_all_others() -> None:
    node = agreeing()
    node.connect(reporting(""))
    for minute in range(40):
        cron = CronSchedule(REPORT, "echo", parse_cron(f"{minute} 6 * * *"), by="operator/anna")
        node.reply(asked(node, "schedule", cron))
    last = call_index.id_of(cron.key)
    with mock.patch.object(call_index, "blake2b", wraps=hashlib.blake2b) as hashes:
        assert STATE_CHANGED == node.reply(asked(node, "drop", last)).type_url
        assert STATE_UNCHANGED == node.reply(asked(node, "drop", last)).type_url
    assert hashes.call_count < 10
    assert 39 == len(listed(node))
