"""Updates of entries without an activation: they have no turn, yet follow the rules of turns."""

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.levels import MAJORITY
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.update import Update
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import STATE_CHANGED, STATE_UNCHANGED
from crdtmesh.runtime.turns.writes.results import Cause
from tests.unit.crdtmesh.runtime.mesh import CALLER, MS_NS, SYSTEM, Node

KEY = EntryKey(SYSTEM, "visits", "PNCounter")
INCREMENT = (Operation("increment", (1,)),)


def held_node(**options: int) -> Node:
    node = Node(**options)
    node.is_disk_held = True
    return node


def test_update_has_no_turn_and_its_reply_waits_for_the_disk() -> None:
    node = held_node()
    call = node.update(KEY, "increment", 5)

    assert 1 == len(node.runtime.turnless.waiting)
    assert node.outcome(call) is None

    node.sync()

    assert STATE_CHANGED == node.reply(call).type_url
    assert 0 == node.runtime.reports.call_count


def test_repeated_operation_id_changes_nothing_and_waits_for_the_first_write() -> None:
    node = held_node()
    for call in (1, 2):
        node.runtime.update(CALLER, call, Update(KEY, INCREMENT, operation_id="once"))
        node.flush()

    assert node.outcome(2) is None

    node.sync()

    assert [STATE_CHANGED, STATE_UNCHANGED] == [node.reply(call).type_url for call in (1, 2)]
    assert 1 == node.value(KEY)


def test_change_history_names_the_call() -> None:
    node = Node()
    call = node.update(KEY, "increment", 5)
    (change,) = node.replica.changes(KEY, 1)

    assert isinstance(change.cause, Cause)
    assert (CALLER, call) == (change.cause.caller.id, change.cause.call)


def test_invalid_operation_is_refused() -> None:
    node = Node()
    failure = node.failure(node.update(KEY, "shuffle"))

    assert ErrorCode.INVALID_OPERATION == failure.code
    assert Outcome.NOT_APPLIED == failure.outcome


def test_update_times_out_with_an_unknown_outcome_if_the_disk_hangs() -> None:
    node = held_node()
    node.runtime.at(node.now_ns, node.wall_ms).update(CALLER, 1, Update(KEY, INCREMENT, timeout_ms=7))
    node.flush()

    assert node.now_ns + 7 * MS_NS == node.runtime.next_deadline_ns()

    node.advance(7)
    node.sync()

    assert ErrorCode.TIMEOUT == node.failure(1).code
    assert Outcome.UNKNOWN == node.failure(1).outcome


@pytest.mark.parametrize("is_refusing", [False, True])
def test_update_fails_with_an_unknown_outcome_if_the_store_stops_working(is_refusing: bool) -> None:
    node = held_node()
    call = node.update(KEY, "increment", 5)
    if is_refusing:
        node.runtime.store_changed("the disk hangs", is_aside=True)
        node.flush()
    else:
        node.break_disk()
    later = node.update(KEY, "increment", 5)

    assert ErrorCode.STORAGE_FAILED == node.failure(call).code
    assert Outcome.UNKNOWN == node.failure(call).outcome
    assert ErrorCode.STORAGE_FAILED == node.failure(later).code
    assert Outcome.NOT_APPLIED == node.failure(later).outcome


def test_cancelled_update_gets_no_reply_and_the_others_do() -> None:
    node = held_node()
    cancelled, other = node.update(KEY, "increment", 1), node.update(KEY, "increment", 1)
    node.cancel(cancelled)
    node.sync()

    assert node.outcome(cancelled) is None
    assert STATE_CHANGED == node.reply(other).type_url
    assert 0 == node.runtime.reports.call_count


def test_updates_count_toward_the_limit_of_calls() -> None:
    node = held_node(calls_max=2)
    *accepted, refused = [node.update(KEY, "increment", 1) for _ in range(3)]
    node.sync()

    assert ErrorCode.MAILBOX_FULL == node.failure(refused).code
    assert [STATE_CHANGED] * 2 == [node.reply(call).type_url for call in accepted]
    assert 2 == node.value(KEY)


def test_call_id_of_a_waiting_update_is_refused() -> None:
    node = held_node()
    for _ in range(2):
        node.runtime.update(CALLER, 1, Update(KEY, INCREMENT))
    node.flush()

    assert ErrorCode.INVALID_REQUEST == node.failure(1).code
    assert 1 == node.value(KEY)


def test_draining_node_waits_for_an_update_and_refuses_the_next() -> None:
    node = held_node()
    call = node.update(KEY, "increment", 1)
    node.runtime.shutdown.drain()

    assert not node.runtime.shutdown.is_drained
    assert ErrorCode.DRAINING == node.failure(node.update(KEY, "increment", 1)).code

    node.sync()

    assert STATE_CHANGED == node.reply(call).type_url
    assert node.runtime.shutdown.is_drained


def test_waiting_update_is_listed_as_an_open_call() -> None:
    node = held_node()
    node.update(KEY, "increment", 1)
    calls, _ = node.runtime.reports.open_calls(10)

    assert [("visits", "confirming")] == [(each.actor.name, each.phase) for each in calls]


def test_update_at_a_higher_level_waits_for_the_voters() -> None:
    node = Node()
    node.enlist("b", "c")

    assert node.outcome(node.update(KEY, "increment", 1, level=MAJORITY)) is None
