"""Opaque actors with two concurrent activations: only one takes effect, and both callers get the true outcome."""

from dataclasses import replace

import pytest

from crdtmesh.replication.update import Update
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.state import opaque_state as opaque
from tests.unit.crdtmesh.runtime.cluster import DEFINITION, TILL, TILL_KEY, Cluster, answer
from tests.unit.crdtmesh.runtime.mesh import CALLER, Node


def test_write_of_an_activation_preempted_during_a_partition_is_not_applied() -> None:
    mesh = Cluster()
    assert mesh.nodes["a"].reply(mesh.add("a", "1"))
    mesh.cut("ab", "ac")
    lost = mesh.add("a", "x")
    assert mesh.nodes["a"].outcome(lost) is None
    assert b"12" == mesh.nodes["b"].reply(mesh.add("b", "2")).payload
    mesh.join("ab", "ac")
    mesh.advance(1_000)
    assert (ErrorCode.PEER_LOST, Outcome.NOT_APPLIED) == mesh.nodes["a"].failure(lost)[1:3]
    assert ["12", "12", "12"] == [mesh.seen(name) for name in "abc"]


def look(mesh: Cluster, name: str) -> int:
    """Makes the empty update that a quorum read issues if the value that it found is unconfirmed."""
    node = mesh.nodes[name]
    node.calls += 1
    node.runtime.at(node.now_ns, node.wall_ms).update(CALLER, node.calls, Update(TILL_KEY, ()))
    mesh.deliver()
    return node.calls


def test_reader_at_another_node_waits_for_the_first_call_of_an_activation_and_does_not_end_it() -> None:
    mesh = Cluster()
    mesh.leave_to("a")
    mesh.add("a", "1")
    mesh.nodes["a"].lose(mesh.hosts["a"])
    mesh.hosts["a"] = mesh.nodes["a"].connect(DEFINITION)
    call = mesh.call("a")
    read = look(mesh, "b")
    mesh.advance(3_000)
    answer(mesh.hosts["a"], "2")
    mesh.advance(1_000)
    assert b"12" == mesh.nodes["a"].reply(call).payload
    assert b"b'12'" in mesh.nodes["b"].reply(read).payload


def test_reader_confirms_a_state_itself_if_the_owner_lacks_it() -> None:
    mesh = Cluster()
    mesh.cut("ab", "ac")
    mesh.add("b", "1")
    mesh.leave_to("a")
    assert b"b'1'" in mesh.nodes["b"].reply(look(mesh, "b")).payload


def test_write_reported_as_not_applied_is_not_passed_to_resolve() -> None:
    mesh = Cluster(replace(DEFINITION, actions=frozenset({"echo", "resolve"})))
    mesh.add("a", "1")
    mesh.cut("ab", "ac")
    lost = mesh.add("a", "x")
    mesh.add("b", "2")
    mesh.join("ab", "ac")
    mesh.call("b")
    assert ["echo"] == [turn.action for turn in mesh.hosts["b"].take()]
    mesh.advance(1_000)
    assert Outcome.NOT_APPLIED == mesh.nodes["a"].failure(lost).outcome


def test_read_only_call_never_shows_an_older_state_than_another_caller_saw() -> None:
    mesh = Cluster()
    mesh.add("a", "1")
    mesh.cut("ab")
    mesh.hold("ca")
    mesh.advance(250)
    assert b"12" == mesh.nodes["b"].reply(mesh.add("b", "2")).payload
    shown = mesh.call("a")
    answer(mesh.hosts["a"], "", ())
    mesh.deliver()
    assert mesh.nodes["a"].outcome(shown) is None
    mesh.release("ca")
    mesh.join("ab")
    mesh.advance(1_000)
    assert (ErrorCode.PEER_LOST, Outcome.NOT_APPLIED) == mesh.nodes["a"].failure(shown)[1:3]


def test_read_only_call_needs_no_round_trip_right_after_a_confirmation() -> None:
    mesh = Cluster()
    mesh.add("a", "1")
    mesh.hold("ba", "ca")
    for shown in (mesh.call("a"), mesh.call("a")):
        answer(mesh.hosts["a"], "", ())
        mesh.advance(90)
        assert b"1" == mesh.nodes["a"].reply(shown).payload
    late = mesh.call("a")
    mesh.advance(30)
    answer(mesh.hosts["a"], "", ())
    mesh.deliver()
    assert mesh.nodes["a"].outcome(late) is None
    mesh.release("ba")
    assert b"1" == mesh.nodes["a"].reply(late).payload


@pytest.mark.parametrize("in_flight", [(), ("ba", "ca")])
def test_confirmation_from_before_a_suspend_does_not_let_a_turn_run(in_flight) -> None:
    mesh = Cluster()
    mesh.add("a", "1")
    mesh.hold(*in_flight)
    mesh.add("a", "2")
    mesh.advance(10)
    node = mesh.nodes["a"]
    node.runtime.at(node.now_ns, node.wall_ms).slept(3_600 * 10**9)
    mesh.hold("ab", "ac")
    for way in in_flight:
        mesh.release(way)
    call = mesh.call("a")
    assert [] == mesh.hosts["a"].take()
    mesh.release("ab")
    mesh.advance(500)
    answer(mesh.hosts["a"], "3")
    mesh.deliver()
    assert b"123" == node.reply(call).payload


def test_no_turn_is_pipelined_behind_one_that_ran_through_a_suspend() -> None:
    mesh = Cluster()
    mesh.add("a", "1")
    mesh.call("a")
    node = mesh.nodes["a"]
    node.runtime.at(node.now_ns, node.wall_ms).slept(3_600 * 10**9)
    mesh.call("a")
    assert 1 == len(mesh.hosts["a"].take())


def test_in_doubt_write_that_the_next_activation_adopts_takes_effect() -> None:
    mesh = Cluster()
    mesh.add("a", "1")
    mesh.cut("ab")
    mesh.nodes["c"].is_disk_held = True  # c has the write but cannot confirm it yet
    refused = mesh.add("a", "x")
    following = mesh.call("b")
    mesh.join("ab")
    mesh.advance(1_000)
    answer(mesh.hosts["b"], "2")
    mesh.deliver()
    mesh.nodes["c"].sync()
    mesh.deliver()
    assert b"1x2" == mesh.nodes["b"].reply(following).payload
    assert b"1x" == mesh.nodes["a"].reply(refused).payload


def test_write_under_an_older_ballot_does_not_undo_the_first_turn_of_the_next_activation() -> None:
    mesh = Cluster()
    mesh.add("a", "1")
    mesh.cut("ab")
    running = mesh.call("b")  # c promises the ballot of b
    late = mesh.add("a", "x")
    mesh.join("ab")
    answer(mesh.hosts["b"], "2")
    mesh.advance(1_000)
    assert b"12" == mesh.nodes["b"].reply(running).payload
    assert Outcome.NOT_APPLIED == mesh.nodes["a"].failure(late).outcome
    assert ["12", "12", "12"] == [mesh.seen(name) for name in "abc"]


def time_out(mesh: Cluster, name: str) -> None:
    """Ends a node's running turn without a write, so that its next turn adopts the latest state."""
    (turn,) = mesh.hosts[name].take()
    mesh.hosts[name].answer([], [(turn.number, "too slow", ErrorCode.TIMEOUT)])


def test_reply_that_shows_an_in_doubt_write_shares_its_outcome_after_an_oversized_state() -> None:
    mesh = Cluster()
    mesh.add("a", "1")
    mesh.cut("ab")
    mesh.call("b")  # c promises the ballot of b
    mesh.add("a", "x")
    large = mesh.add("a", "y" * 4_000_000)
    assert ErrorCode.INVALID_OPERATION == mesh.nodes["a"].failure(large).code
    shown = mesh.call("a")
    answer(mesh.hosts["a"], "", ())
    mesh.join("ab")
    time_out(mesh, "b")
    mesh.add("b", "2")
    mesh.advance(1_000)
    assert "1x2" == mesh.seen("a")
    assert b"1x" == mesh.nodes["a"].reply(shown).payload


def test_in_doubt_write_is_not_resolved_by_an_earlier_value_of_its_own_activation() -> None:
    mesh = Cluster()
    mesh.add("a", "1")
    mesh.hold("ba", "ca")
    mesh.add("a", "x", timeout_ms=100)
    mesh.advance(100)  # c is asked to confirm "1x", and its response is in flight
    mesh.release("ba")
    mesh.cut("bc")
    mesh.call("b")  # a promises the ballot of b
    refused = mesh.add("a", "y", timeout_ms=1_000)
    mesh.advance(250)
    mesh.release("ca")
    assert mesh.nodes["a"].outcome(refused) is None
    mesh.join("bc")
    time_out(mesh, "b")
    mesh.add("b", "2")
    assert "1xy2" == mesh.seen("c")
    assert b"1xy" == mesh.nodes["a"].reply(refused).payload


@pytest.mark.parametrize(("wrong", "error_ms"), [("b", 3_600_000), ("a", -3_600_000)])
def test_retry_is_deduplicated_although_one_of_three_clocks_is_wrong(wrong: str, error_ms: int) -> None:
    mesh = Cluster()
    mesh.nodes[wrong].wall_ms += error_ms
    for _ in range(3):
        mesh.advance(500)
    assert mesh.nodes["a"].reply(mesh.add("a", "x", operation="order-7"))
    assert mesh.nodes["b"].reply(mesh.add("b", "y", operation="order-8"))
    assert mesh.nodes["b"].reply(mesh.add("b", "x", operation="order-7"))
    assert "xy" == mesh.seen("b")


def test_lost_operation_is_applied_when_it_is_retried() -> None:
    mesh = Cluster()
    mesh.add("a", "1")
    mesh.cut("ab", "ac")
    mesh.add("a", "x", operation="order-7")
    mesh.add("b", "2")
    mesh.join("ab", "ac")
    mesh.advance(1_000)
    again = mesh.call("a", operation="order-7")
    mesh.advance(10)  # its activation was preempted, and pauses before it takes the next ballot
    answer(mesh.hosts["a"], "x")
    mesh.deliver()
    assert b"12x" == mesh.nodes["a"].reply(again).payload
    assert "12x" == mesh.seen("b")


def test_late_result_of_a_leaving_host_takes_effect_after_its_activation_was_preempted() -> None:
    mesh = Cluster()
    mesh.add("a", "1")
    mesh.cut("ab", "ac")
    mesh.add("a", "x")
    mesh.add("b", "2")
    mesh.join("ab", "ac")
    mesh.advance(1_000)
    call = mesh.call("a")
    mesh.advance(10)
    mesh.nodes["a"].runtime.host_leaving(mesh.hosts["a"].id)
    mesh.advance(3_000)  # the majority confirmation has expired by now
    answer(mesh.hosts["a"], "3")
    mesh.advance(10)
    assert b"123" == mesh.nodes["a"].reply(call).payload


def test_applied_operation_is_not_applied_again_at_another_node() -> None:
    mesh = Cluster()
    mesh.add("a", "1", operation="order-7")
    mesh.add("a", "2")
    again = mesh.add("b", "x", operation="order-7")
    assert b"1" == mesh.nodes["b"].reply(again).payload
    assert "12" == mesh.seen("c")


def test_retry_that_is_preempted_during_its_turn_has_an_unknown_outcome() -> None:
    mesh = Cluster()
    mesh.add("a", "1")
    mesh.hold("ab", "ac")
    first = mesh.add("a", "x", operation="order-7")
    again = mesh.call("b", operation="order-7")
    mesh.advance(1_000)  # b asks c, too
    mesh.call("c", timeout_ms=4_000)
    mesh.advance(1_000)
    answer(mesh.hosts["c"], "2")
    mesh.advance(1_000)
    answer(mesh.hosts["b"], "x")
    mesh.deliver()
    assert Outcome.UNKNOWN == mesh.nodes["b"].failure(again).outcome
    mesh.release("ab")
    mesh.release("ac")
    mesh.advance(1_000)
    assert Outcome.UNKNOWN == mesh.nodes["a"].failure(first).outcome
    assert b"12x" == mesh.nodes["b"].reply(mesh.add("b", "x", operation="order-7")).payload


def test_retry_at_a_preempted_activation_reports_that_the_operation_was_applied() -> None:
    mesh = Cluster()
    mesh.add("a", "1", operation="order-7")
    mesh.cut("bc")
    mesh.call("b")
    mesh.hold("ba")
    again = mesh.call("b", operation="order-7")
    # B rewrites the adopted value under its ballot, but the write reaches no voter in time.
    answer(mesh.hosts["b"], "", ())
    mesh.add("c", "2")
    mesh.release("ba")
    mesh.join("bc")
    mesh.advance(1_000)
    assert b"1" == mesh.nodes["b"].reply(again).payload
    assert "12" == mesh.seen("b")


def test_adopted_state_is_shown_only_after_a_majority_confirms_it_under_the_new_ballot() -> None:
    mesh = Cluster()
    mesh.add("a", "1")
    call = mesh.call("b")
    mesh.cut("ab", "bc")
    answer(mesh.hosts["b"], "", ())
    assert mesh.nodes["b"].outcome(call) is None
    mesh.join("bc")
    assert mesh.nodes["b"].reply(call)


def test_read_only_call_sends_no_request_while_the_confirmation_is_recent() -> None:
    mesh = Cluster()
    mesh.add("a", "1")
    mesh.cut("ab", "ac")
    assert b"1" == mesh.nodes["a"].reply(mesh.nodes["a"].call(TILL, "get")).payload
    mesh.advance(3_000)
    late = mesh.nodes["a"].call(TILL, "get")
    assert mesh.nodes["a"].outcome(late) is None


def test_turn_that_ran_while_the_actor_moved_elsewhere_has_no_effect() -> None:
    mesh = Cluster()
    mesh.add("a", "1")
    call = mesh.call("a")
    mesh.add("b", "2")
    answer(mesh.hosts["a"], "x")
    mesh.deliver()
    assert (ErrorCode.PEER_LOST, Outcome.NOT_APPLIED) == mesh.nodes["a"].failure(call)[1:3]
    assert b"12y" == mesh.nodes["a"].reply(mesh.add("a", "y")).payload


def test_handler_failure_does_not_reveal_an_unconfirmed_state() -> None:
    mesh = Cluster()
    mesh.add("a", "1")
    mesh.cut("ab", "ac")
    mesh.add("a", "x")
    call = mesh.call("a")
    (turn,) = mesh.hosts["a"].take()
    mesh.hosts["a"].answer([], [(turn.number, "the state is 1x", ErrorCode.HANDLER_ERROR)])
    assert mesh.nodes["a"].outcome(call) is None


def test_state_that_was_stored_without_a_ballot_continues_under_one() -> None:
    mesh = Cluster()
    mesh.nodes["a"].update(TILL_KEY, "set", ["t", b"1", {}])
    mesh.deliver()
    assert opaque.NO_LINEAGE == mesh.nodes["a"].history(TILL_KEY)
    mesh.add("a", "2")
    assert "12" == mesh.seen("c")
    assert mesh.nodes["c"].history(TILL_KEY).stamps


def test_single_node_stores_no_promises() -> None:
    node = Node()
    host = node.connect(DEFINITION)
    node.enlist("a")
    node.is_disk_held = True
    node.call(TILL, "echo")
    assert 1 == len(host.take())
