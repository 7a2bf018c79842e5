"""Cancelling, replacing and dropping durable calls by the id that their caller assigned."""

import pytest

from crdtmesh.common.call_metadata import CALL_ID_METADATA, CANCEL_ACTION
from crdtmesh.runtime.messages import Call, CallExtra, TurnEffects
from tests.unit.crdtmesh.runtime.durable.control.call_commands_helpers import asked, listed
from tests.unit.crdtmesh.runtime.durable.helpers import restart
from tests.unit.crdtmesh.runtime.durable.schedules.cron_schedules_helpers import after, agreeing
from tests.unit.crdtmesh.runtime.effects.workflow_runner_helpers import answer, effect, one, workflow
from tests.unit.crdtmesh.runtime.mesh import CALLER, ECHO, STOCK, TYPE_URL, Node, definition

NAMED = {CALL_ID_METADATA: "remind-7"}


def later(node: Node, delay_ms: int) -> CallExtra:
    return CallExtra(NAMED, None, scheduled_ms=node.wall_ms + delay_ms)


def reminding(node: Node, payload: bytes = b"", action: str = "echo"):
    return workflow(effects=(effect(ECHO, payload, action=action, metadata=NAMED, scheduled_ms=node.wall_ms + 1_000),))


def test_call_replaces_a_call_that_arrived_in_the_same_batch():
    node = agreeing()
    host = node.connect()
    calls = [Call(number, ECHO, "echo", TYPE_URL, b"%d" % number, 0, later(node, 1_000)) for number in (1, 2, 3)]
    node.runtime.at(node.now_ns, node.wall_ms).invoke(CALLER, calls)
    node.flush()
    after(node, 1_000)
    assert [b"3"] == [turn.payload for turn in host.take()]


@pytest.mark.parametrize("source", [STOCK, ECHO])
@pytest.mark.parametrize(("action", "expected"), [("echo", [b"second"]), (CANCEL_ACTION, [])])
def test_turn_replaces_or_cancels_the_call_of_a_turn_in_the_same_batch(source, action, expected):
    node = agreeing()
    host = node.connect()
    for _ in range(2):
        node.call(source, "echo")
    requests = reminding(node, b"first"), reminding(node, b"second", action)
    turns = zip(host.take(), requests, strict=True)
    host.answer([(turn.number, TYPE_URL, b"", TurnEffects((), None, request)) for turn, request in turns], [])
    after(node, 1)
    after(node, 1_000)
    assert expected == [turn.payload for turn in host.take()]


@pytest.mark.parametrize("is_writer", [True, False])
def test_cancellation_that_was_stored_during_a_shutdown_precedes_the_overdue_call(is_writer):
    node = agreeing()
    host = node.connect()
    node.call(ECHO, "echo", extra=later(node, 1_000))
    node.call(STOCK, "echo")
    node.runtime.shutdown.drain()
    answer(host, one(host), after=reminding(node, action=CANCEL_ACTION))
    earlier_run = node.replica.replica_id
    node.replica.renew_replica_id(b"second run".ljust(16))
    restart(node)
    node.runtime.startup.remember_runs([earlier_run] if is_writer else [])
    host = node.connect()
    after(node, 2_000)
    assert [] == host.take()


def test_dropping_a_dead_letter_keeps_a_later_call_with_the_same_id():
    node = agreeing()
    host = node.connect()
    node.call(ECHO, "fail", extra=later(node, 1))
    after(node, 1)
    host.run()
    node.call(ECHO, "echo", extra=later(node, 1_000))
    dead, _ = listed(node)
    node.reply(asked(node, "drop", dead.id))
    assert [("waiting", "remind-7")] == [(row.phase, row.id) for row in listed(node)]


def test_dropping_a_call_keeps_the_call_with_the_same_id_in_another_system():
    node, other = agreeing(), ECHO._replace(system="bank")
    node.connect(definition(ECHO), definition(other))
    for actor in (ECHO, other):
        node.call(actor, "echo", extra=later(node, 1_000))
    first, second = listed(node)
    assert "2 calls" in node.failure(asked(node, "drop", "remind-7")).message
    node.reply(asked(node, "drop", first.id))
    assert [second.system] == [row.system for row in listed(node)]
