"""Outbox calls are stored atomically with their turn's state, run under an operation id, and never run without it."""

import pytest

from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.durable.calls.scheduled_calls import RECHECK_NS
from crdtmesh.runtime.durable.delivery.completions import CLEAR_BATCH_NS
from crdtmesh.runtime.durable.tasks.retry import UPGRADE_MS_MAX
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.events import OneWayCallFailed
from crdtmesh.runtime.messages import TurnEffects
from crdtmesh.runtime.state.opaque_state import OpaqueState
from tests.unit.crdtmesh.runtime.durable.calls.kept_calls_helpers import asks, keeping
from tests.unit.crdtmesh.runtime.effects.workflow_runner_helpers import answer, effect, one, workflow
from tests.unit.crdtmesh.runtime.mesh import ECHO, MS_NS, STOCK, STOCK_KEY, SYSTEM, TYPE_URL, Node, definition

TILL = ActorAddress(SYSTEM, "till")
TILL_KEY = EntryKey(SYSTEM, "till", "LWWRegister")


def test_outbox_call_is_stored_with_the_state_of_its_turn() -> None:
    node, host = keeping()
    call = node.call(STOCK, "increment")
    node.is_disk_held = True
    answer(host, one(host), after=asks(node, ECHO), did=(Operation("increment", (1,)),))
    assert 1 == len(list(node.replica.outbox_calls()))
    assert node.outcome(call) is None
    node.sync()
    assert node.outcome(call) is not None
    assert 1 == node.value(STOCK_KEY)


def test_refused_turn_stores_no_outbox_call() -> None:
    node, host = keeping()
    node.call(STOCK, "increment")
    answer(host, one(host), after=asks(node, ECHO), did=(Operation("increment", ("x",)),))
    assert [] == list(node.replica.outbox_calls())


def test_outbox_calls_stay_embedded_until_a_majority_confirms_the_state() -> None:
    node, host = keeping(definition(TILL, is_stateful=True), definition(ECHO))
    node.enlist("a")
    call = node.call(TILL, "echo")
    turn = one(host)
    node.is_disk_held = True
    host.answer([(turn.number, TYPE_URL, b"", TurnEffects((), OpaqueState("t", b"1"), asks(node, ECHO)))], [])
    assert (1, 0) == (len(node.history(TILL_KEY).calls), len(list(node.replica.outbox_calls())))
    node.sync()
    assert (0, 1) == (len(node.history(TILL_KEY).calls), len(list(node.replica.outbox_calls())))
    assert node.outcome(call) is None, "the reply waits until the relayed outbox call is on disk"
    node.sync()
    assert node.outcome(call) is not None


@pytest.mark.slow
def test_turn_may_request_more_calls_than_fit_into_one_event() -> None:
    node, host = keeping(definition(TILL, is_stateful=True), definition(STOCK, "PNCounter"), definition(ECHO))
    node.enlist("a")
    asked = workflow(effects=tuple(effect(ECHO, b"asked", scheduled_ms=node.wall_ms) for _ in range(200)), route=None)
    did = {
        STOCK: TurnEffects((Operation("increment", (1,)),), None, asked),
        TILL: TurnEffects((), OpaqueState("t", b"1"), asked),
    }
    for target, effects in did.items():
        call = node.call(target, "echo")
        host.answer([(one(host).number, TYPE_URL, b"", effects)], [])
        node.sync()
        assert node.outcome(call) is not None
    assert 400 == len(set(node.replica.outbox_calls()))


def test_call_that_its_host_started_too_late_is_retried() -> None:
    node, host = keeping()
    node.call(STOCK, "increment")
    answer(host, one(host), after=asks(node, ECHO))
    node.advance(1)
    turn = one(host)
    node.now_ns += turn.timeout_ms * MS_NS - MS_NS // 2
    host.answer([], [(turn.number, "the caller stopped waiting before the turn started", ErrorCode.HANDLER_ERROR)])
    node.advance(RECHECK_NS // MS_NS + 1)
    assert b"asked" == one(host).payload


def test_stateless_actor_gets_the_operation_id_of_a_durable_call() -> None:
    node, host = keeping()
    node.call(STOCK, "increment")
    answer(host, one(host), after=asks(node, ECHO))
    node.advance(1)
    ((columns,),) = node.turns.values()
    ((_, extra),) = columns.extras
    assert extra.metadata[OPERATION_METADATA]
    answer(host, one(host))
    node.advance(RECHECK_NS // MS_NS)
    assert [] == host.take()


def test_a_call_whose_action_its_owner_does_not_have_yet_waits_for_the_upgrade() -> None:
    node, host = keeping()
    node.call(STOCK, "increment")
    answer(host, one(host), after=asks(node, ECHO, action="new"))
    node.advance(UPGRADE_MS_MAX // 2)
    assert [] == [event for event in node.events if isinstance(event, OneWayCallFailed)]
    node.connect(definition(ECHO, actions=frozenset({"new"})))
    node.lose(host)
    node.advance(RECHECK_NS // MS_NS)
    assert ["new"] == [action for each in node.turns.values() for columns in each for action in columns.actions]


def test_call_to_a_missing_action_becomes_a_dead_letter_after_a_day() -> None:
    node, host = keeping()
    node.call(STOCK, "increment")
    answer(host, one(host), after=asks(node, ECHO, action="new"))
    node.advance(1)
    node.advance(UPGRADE_MS_MAX)
    (failure,) = [event for event in node.events if isinstance(event, OneWayCallFailed)]
    assert ErrorCode.UNKNOWN_ACTION == failure.failure.code


def test_calls_that_end_close_together_are_removed_by_one_event() -> None:
    def waiting() -> int:
        return sum(node.replica.read(key) is not None for key in node.replica.outbox_calls())

    node, host = keeping()
    for _ in range(3):
        node.call(STOCK, "increment")
        answer(host, one(host), after=asks(node, ECHO))
    node.advance(1)
    turns = host.take()
    for turn in turns[:2]:
        answer(host, turn)
    assert 3 == waiting()
    node.advance(CLEAR_BATCH_NS // MS_NS)
    assert 1 == waiting(), "the removal of finished calls does not wait for a slow call"
    answer(host, turns[2])
    assert 0 == waiting()
    node.advance(RECHECK_NS // MS_NS)
    assert [] == host.take()


def test_turn_whose_call_would_exceed_a_remote_backlog_fails_and_changes_nothing() -> None:
    node = Node(remote_systems=("office",), remote_backlog_max=1)
    host = node.connect()
    for _ in range(2):
        call = node.call(STOCK, "increment")
        after = asks(node, ActorAddress("office", "ledger"))
        answer(host, one(host), after=after, did=(Operation("increment", (1,)),))

    assert "remote_backlog_max" in node.failure(call).message
    assert 1 == node.value(STOCK_KEY)
    assert 1 == len(list(node.runtime.reports.pending_work()))
