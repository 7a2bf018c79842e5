"""Turns of an opaque actor that are in flight or queued when its activation must reload the state from a majority."""

from dataclasses import replace

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.update import Update
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import STATE_REPEATED, TurnEffects
from crdtmesh.runtime.state.opaque_state import OpaqueState, to_plain
from crdtmesh.runtime.state.state_lineage import WRITES_MAX
from tests.unit.crdtmesh.runtime.cluster import DEFINITION, TILL, TILL_KEY, Cluster, answer
from tests.unit.crdtmesh.runtime.mesh import CALLER, TYPE_URL


def finish(host, turn, state):
    host.answer([(turn.number, TYPE_URL, state, TurnEffects(state=OpaqueState("t", state)))], [])


def test_result_does_not_overtake_an_earlier_result_that_waits_for_a_reload():
    mesh = Cluster()
    node, host = mesh.nodes["a"], mesh.hosts["a"]
    mesh.add("a", "1")
    calls = [mesh.call("a") for _ in range(3)]
    first, second, third = host.take()
    mesh.advance(1_990)
    mesh.hold("ba", "ca")
    finish(host, first, b"1x")
    mesh.advance(20)  # the majority confirmation expires
    mesh.hold("ab", "ac")
    finish(host, second, b"1xy")
    mesh.release("ba")  # the first write is confirmed, which renews the confirmation
    mesh.release("ca")
    finish(host, third, b"1xyz")
    mesh.release("ab")
    mesh.release("ac")
    assert [b"1x", b"1xy", b"1xyz"] == [node.reply(call).payload for call in calls]
    assert "1xyz" == mesh.seen("b")


def test_read_after_a_preempted_turn_does_not_write_the_outdated_state_back():
    mesh = Cluster()
    node = mesh.nodes["a"]
    mesh.add("a", "1")
    mesh.call("a")
    read = node.call(TILL, "get")
    mesh.cut("ab", "ac")
    assert b"12" == mesh.nodes["b"].reply(mesh.add("b", "2")).payload
    mesh.advance(3_000)
    answer(mesh.hosts["a"], "x")
    mesh.join("ab", "ac")
    mesh.advance(1_000)
    assert ["12"] * 3 == [mesh.seen(name) for name in "abc"]
    assert b"12" == node.reply(read).payload


def test_call_runs_after_an_update_that_used_the_last_write_of_a_ballot():
    mesh = Cluster()
    node = mesh.nodes["a"]
    mesh.add("a", "1")
    mesh.call("a")
    node.runtime._lifecycle.by_key[TILL_KEY].claim.write_count = WRITES_MAX - 2
    node.update_all([(TILL_KEY, [Operation("set", (to_plain(OpaqueState("t", b"u")),))])])
    queued = mesh.call("a")
    for text in "xy":
        answer(mesh.hosts["a"], text)
        mesh.deliver()
    assert b"uy" == node.reply(queued).payload


@pytest.mark.parametrize(("partition_ms", "code"), [(100, ErrorCode.HANDLER_ERROR), (6_000, ErrorCode.UNDONE)])
def test_handler_error_does_not_reveal_an_earlier_result_that_waits_for_a_reload(partition_ms, code):
    mesh = Cluster()
    node, host = mesh.nodes["a"], mesh.hosts["a"]
    mesh.add("a", "1")
    _, call = mesh.call("a"), mesh.call("a")
    first, second = host.take()
    mesh.cut("ab", "ac")
    mesh.advance(3_000)
    finish(host, first, b"1x")
    host.answer([], [(second.number, "the state is 1x", ErrorCode.HANDLER_ERROR)])
    for _ in range(partition_ms // 100):  # after five seconds the reload fails, and the first result is refused
        mesh.advance(100)
    mesh.join("ab", "ac")
    mesh.advance(1_000)
    assert (code, Outcome.NOT_APPLIED) == node.failure(call)[1:3]


def test_retried_update_does_not_confirm_the_history_events_of_its_lost_write():
    mesh = Cluster(replace(DEFINITION, history_ms=3_600_000))
    node = mesh.nodes["a"]
    mesh.add("a", "1")
    mesh.cut("ab", "ac")
    operations = [Operation("set", (to_plain(OpaqueState("t", b"u")),))]
    node.cancel(node.update_all([(TILL_KEY, operations)]))
    for name in "ab":
        mesh.nodes[name].runtime.update(CALLER, 99, Update(TILL_KEY, operations, operation_id="once"))
        mesh.deliver()
    mesh.join("ab", "ac")
    for _ in range(3):
        mesh.advance(1_000)
    assert STATE_REPEATED == node.reply(99).type_url
    # Otherwise event 3 could be archived before a majority has it.
    assert 2 == node.history(TILL_KEY).events.last
    assert node.runtime._lifecycle.by_key[TILL_KEY].archive.confirmed <= 2
