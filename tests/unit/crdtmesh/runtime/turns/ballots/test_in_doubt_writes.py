"""In-doubt writes are resolved even if the actor gets no further call."""

from dataclasses import replace

import pytest

from crdtmesh.replication.state.entries.operation_ids import OPERATION_ID_MS
from crdtmesh.runtime.durable.calls.outbox_relay import OutboxRelay
from crdtmesh.runtime.errors import Outcome
from crdtmesh.runtime.messages import TurnEffects
from crdtmesh.runtime.state.opaque_state import OpaqueState
from tests.unit.crdtmesh.runtime.cluster import DEFINITION, TILL_KEY, Cluster, answer
from tests.unit.crdtmesh.runtime.durable.calls.kept_calls_helpers import asks
from tests.unit.crdtmesh.runtime.mesh import ECHO


def wait(mesh, seconds):
    for _ in range(seconds * 4):
        mesh.advance(250)


def test_write_is_resolved_if_its_successor_was_preempted_by_a_ballot_that_never_writes():
    mesh = Cluster()
    mesh.add("a", "1")
    mesh.cut("ab", "ac")
    call = mesh.add("a", "x")
    mesh.call("b")
    mesh.call("c")  # takes the highest ballot, and its host never answers
    answer(mesh.hosts["b"], "y")
    mesh.join("ab", "ac")
    del mesh.nodes["b"]  # b stops before it can confirm its own write
    mesh.links -= {frozenset("ab"), frozenset("bc")}
    assert "1y" == mesh.seen("a")
    wait(mesh, 8)
    assert Outcome.NOT_APPLIED == mesh.nodes["a"].failure(call).outcome


@pytest.mark.slow
def test_outbox_calls_are_relayed_if_the_preempted_activation_has_ended():
    mesh = Cluster(replace(DEFINITION, deactivation_timeout_ms=1_000))
    writer = mesh.nodes["a"]
    mesh.add("a", "1")
    mesh.cut("ab", "ac")
    call = mesh.call("a")
    answer(mesh.hosts["a"], "x", TurnEffects((), OpaqueState("t", b"1x"), asks(writer, ECHO)))
    mesh.call("b")  # takes a higher ballot, and its host never answers
    wait(mesh, 3)
    assert 0 == writer.runtime.reports.active
    mesh.join("ab", "ac")
    wait(mesh, 8)
    assert b"1x" == writer.reply(call).payload
    assert (0, 1) == (len(writer.history(TILL_KEY).calls), len(list(writer.replica.outbox_calls())))


@pytest.mark.slow
def test_confirmed_turn_succeeds_if_only_the_relay_of_its_outbox_calls_is_lost(monkeypatch):
    mesh = Cluster()
    writer = mesh.nodes["a"]
    mesh.add("a", "1")
    move = OutboxRelay._move

    def move_in_a_partition(relay, *arguments):
        monkeypatch.undo()
        mesh.hold("ab", "ac")
        return move(relay, *arguments)

    monkeypatch.setattr(OutboxRelay, "_move", move_in_a_partition)
    call = mesh.call("a")
    answer(mesh.hosts["a"], "x", TurnEffects((), OpaqueState("t", b"1x"), asks(writer, ECHO)))
    mesh.advance(1)
    mesh.late.clear()  # the messages that carry the move are lost
    mesh.cut("ab", "ac")
    mesh.add("b", "y")
    mesh.join("ab", "ac")
    wait(mesh, 8)
    assert ("1xy", b"1x") == (mesh.seen("a"), writer.reply(call).payload)


def with_outbox():
    mesh = Cluster()
    mesh.add("a", "1")
    return mesh, mesh.nodes["a"]


def test_turn_that_wrote_is_not_taken_for_a_read_if_a_later_turn_relayed_its_outbox_calls():
    mesh, writer = with_outbox()
    mesh.hold("ba", "ca")
    call = mesh.call("a")
    answer(mesh.hosts["a"], "x", TurnEffects((), OpaqueState("t", b"1x"), asks(writer, ECHO)))
    mesh.advance(300)
    confirmation, mesh.late = mesh.late, {}
    for _ in range(2):  # the first turn moves the outbox calls, and the second has the move confirmed
        assert writer.reply(mesh.add("a", "y"))
    mesh.hold("ab", "ac")
    mesh.advance(300)
    mesh.late.update(confirmation)
    mesh.release("ba")
    mesh.release("ca")
    mesh.call("b")
    mesh.advance(1_000)
    answer(mesh.hosts["b"], "z")
    mesh.advance(1_000)
    mesh.release("ab")
    mesh.release("ac")
    wait(mesh, 8)
    assert ("1xyyz", b"1x") == (mesh.seen("a"), writer.reply(call).payload)


def test_outbox_calls_are_relayed_after_a_partition_that_outlasted_the_caller():
    mesh, writer = with_outbox()
    mesh.cut("ab", "ac")
    call = mesh.call("a", timeout_ms=1_000)
    answer(mesh.hosts["a"], "x", TurnEffects((), OpaqueState("t", b"1x"), asks(writer, ECHO)))
    wait(mesh, 4)
    assert Outcome.UNKNOWN == writer.failure(call).outcome
    mesh.join("ab", "ac")
    wait(mesh, 8)
    assert "1x" == mesh.seen("b")
    assert (0, 1) == (len(writer.history(TILL_KEY).calls), len(list(writer.replica.outbox_calls())))


def test_lost_write_is_not_acknowledged_because_of_an_expired_use_of_its_id():
    mesh = Cluster()
    mesh.add("a", "1", operation="daily")
    mesh.advance(2 * OPERATION_ID_MS)
    mesh.add("a", "2")
    mesh.cut("ab", "ac")
    call = mesh.add("a", "x", operation="daily")
    mesh.add("b", "y")
    mesh.join("ab", "ac")
    wait(mesh, 8)
    assert "12y" == mesh.seen("a")
    assert "without this call's write" in mesh.nodes["a"].failure(call).message
