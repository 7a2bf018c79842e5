"""Writes at a consistency level: which voters are asked and counted, and which outcome the caller gets."""

from __future__ import annotations

from collections.abc import Iterable

import pytest

from crdtmesh.replication import messages as wire
from crdtmesh.replication.levels import MAJORITY, voters_key
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import LevelTimeout, SendTo
from crdtmesh.replication.quorum import voter
from tests.unit.crdtmesh.replication.mesh import LIST, STOCK, Mesh, add, increment, kind_of, remove
from tests.unit.crdtmesh.replication.quorum.coordinator.writes_helpers import cut, told, voting


def asked(messages: Iterable[SendTo]) -> list[str]:
    """Returns the peers that these messages ask for a confirmation."""
    return [message.peer for message in messages if kind_of(message) is wire.Kind.CONFIRM]


def test_majority_is_acknowledged_when_one_of_two_others_has_it_on_disk() -> None:
    mesh = voting("abc")
    mesh.acknowledge("a", LIST, add("milk"), level="majority", ticket="write")
    mesh["a"].sync()
    sent = mesh.take_sent("a")
    assert [] == mesh["a"].committed

    for message in sent:
        mesh.deliver("a", message)
    mesh["b"].flush()
    for message in mesh.take_sent("b"):
        mesh.deliver("b", message)
    mesh["a"].flush()
    assert [] == mesh["a"].committed, "b has applied it, and not synced yet"

    mesh.drain()
    assert ["write"] == mesh["a"].committed


def test_write_asks_only_as_many_voters_as_its_level_needs() -> None:
    mesh = voting("abcde")
    mesh.acknowledge("a", LIST, add("milk"), level="majority", ticket="write")
    mesh["a"].sync()
    assert 2 == len(asked(mesh.take_sent("a")))


def test_writes_of_one_flush_share_one_request_to_each_voter() -> None:
    mesh = voting("abc")
    for number in range(10):
        mesh.acknowledge("a", LIST, add(number), level="all", ticket=f"write {number}")
    mesh["a"].sync()
    sent = mesh.take_sent("a")
    assert ["b", "c"] == sorted(asked(sent))
    for message in sent:
        mesh.deliver("a", message)
    mesh.drain()
    assert [f"write {number}" for number in range(10)] == mesh["a"].committed


def test_minority_times_out_as_unknown_and_the_update_stays() -> None:
    mesh = voting("abcde")
    cut(mesh, "ab", "cde")
    mesh.acknowledge("a", LIST, add("milk"), level="majority", ticket="minority")
    mesh.acknowledge("c", LIST, add("eggs"), level="majority", ticket="majority")
    mesh.drain()
    mesh.advance(5)
    mesh.drain()

    assert [LevelTimeout("minority", 2, 3)] == told(mesh, "a", "minority")
    assert ["majority"] == mesh["c"].committed
    for a in "ab":
        for b in "cde":
            mesh.connect(a, b)
    mesh.settle()
    assert [("eggs", "milk")] * 5 == mesh.values(LIST)


def test_level_all_needs_every_voter_even_if_one_is_unreachable() -> None:
    mesh = voting("abc")
    cut(mesh, "ab", "c")
    mesh.acknowledge("a", LIST, add("milk"), level="all", ticket="write")
    mesh.drain()
    mesh.advance(5)
    mesh["a"].flush()
    assert [LevelTimeout("write", 2, 3)] == told(mesh, "a", "write")


def test_waiting_write_is_acknowledged_when_the_link_comes_back_in_time() -> None:
    mesh = voting("abc")
    cut(mesh, "a", "bc")
    mesh.acknowledge("a", LIST, add("milk"), level="majority", ticket="write")
    mesh.drain()
    mesh.advance(4)
    assert [] == told(mesh, "a", "write")
    mesh.connect("a", "b")
    mesh.settle()
    mesh["a"].flush()
    assert ["write"] == mesh["a"].committed


def test_after_a_fifth_of_the_time_further_peers_are_asked() -> None:
    mesh = voting("abc")
    mesh.acknowledge("a", LIST, add("milk"), level="majority", ticket="write")
    mesh["a"].sync()
    (first,) = asked(mesh.take_sent("a"))  # all of it is lost
    (other,) = {"b", "c"} - {first}

    mesh.advance(1)
    mesh["a"].flush()
    sent = [message for message in mesh.take_sent("a") if message.peer == other]
    assert [other] == asked(sent)
    for message in sent:
        mesh.deliver("a", message)
    mesh.drain()
    assert ["write"] == mesh["a"].committed, "the second peer lacked the events, so it was sent the entry"


def test_write_with_a_long_timeout_is_requested_until_a_voter_answers() -> None:
    mesh = voting("abc")
    event = mesh.update("a", LIST, add("milk")).event
    mesh["a"].replica.acknowledge("write", LIST, event, level=MAJORITY, timeout_ns=600 * 10**9, now_ns=mesh.now_ns)
    for _ in range(3):
        mesh["a"].sync()
        mesh.take_sent("a")  # all of it is lost
        mesh.advance(11)
    mesh.drain()
    assert ["write"] == mesh["a"].committed


def test_peer_that_was_slow_is_asked_last() -> None:
    mesh = voting("abc")
    mesh.acknowledge("a", LIST, add("milk"), level="majority", ticket="first")
    mesh["a"].sync()
    (slow,) = asked(mesh.take_sent("a"))
    mesh.advance(1)
    mesh["a"].flush()
    mesh.take_sent("a")
    mesh.acknowledge("a", LIST, add("eggs"), level="majority", ticket="second")
    mesh["a"].sync()
    assert [slow] != asked(mesh.take_sent("a"))


def test_voter_that_needs_the_whole_shard_does_not_delay_writes() -> None:
    mesh = voting("abc", options=ReplicationOptions(shards=1, push_interval_ns=1, index_age_ns=10**9, trim_runs_min=1))
    cut(mesh, "b", "ac")
    mesh.update("a", LIST, add("missed"))
    for _ in range(3):
        mesh.drain()
        mesh.advance(20)
    mesh.disconnect("a", "c")
    mesh.connect("a", "b")  # voters are asked in the order of their links
    mesh.connect("a", "c")

    mesh.acknowledge("a", LIST, add("milk"), level="majority", ticket="first")
    mesh["a"].sync()
    (request,) = [message for message in mesh.take_sent("a") if kind_of(message) is wire.Kind.CONFIRM]
    mesh.deliver("a", request)
    mesh["b"].flush()
    (lacks,) = [message for message in mesh.take_sent("b") if kind_of(message) is wire.Kind.LACKS]
    mesh.deliver("b", lacks)
    mesh["a"].flush()
    assert ["c"] == asked(mesh.take_sent("a"))

    mesh.acknowledge("a", LIST, add("eggs"), level="majority", ticket="second")
    mesh["a"].sync()
    assert ["c"] == asked(mesh.take_sent("a"))


def test_peer_that_confirms_twice_counts_once() -> None:
    mesh = voting("abcde")
    mesh.acknowledge("a", LIST, add("milk"), level="majority", ticket="write")
    mesh["a"].sync()
    sent = mesh.take_sent("a")
    first = asked(sent)[0]
    for message in sent:
        if message.peer == first:
            mesh.deliver("a", message)
    mesh[first].sync()
    answers = mesh.take_sent(first)
    for message in answers * 3:
        mesh.deliver(first, message)
    mesh["a"].flush()
    assert [] == mesh["a"].committed


def test_confirmation_of_a_peer_that_was_not_asked_is_not_counted() -> None:
    mesh = voting("abcde")
    mesh.acknowledge("a", LIST, add("milk"), level="majority", ticket="write")
    mesh["a"].sync()
    sent = mesh.take_sent("a")
    strangers = sorted({"b", "c", "d", "e"} - set(asked(sent)))
    (question, *_) = [message for message in sent if kind_of(message) is wire.Kind.CONFIRM]
    for stranger in strangers:
        # Another node responds to a request that was not meant for it. The link identifies the responder.
        mesh[stranger].replica.receive(question.payload, "a", now_ns=0, wall_ms=0)
        for message in sent:
            if message.peer == stranger:
                mesh.deliver("a", message)
        mesh[stranger].sync()
        for message in mesh.take_sent(stranger):
            mesh.deliver(stranger, message)
    mesh["a"].flush()
    assert [] == mesh["a"].committed


def test_node_that_is_no_voter_is_not_counted() -> None:
    mesh = Mesh("abc")
    mesh.connect_all()
    mesh.drain()
    mesh.enlist("a", "b")
    mesh.acknowledge("c", LIST, add("milk"), level="to(2)", ticket="write")
    mesh.disconnect("c", "b")
    mesh.drain()
    mesh.advance(5)
    mesh["c"].flush()
    assert [LevelTimeout("write", 1, 2)] == told(mesh, "c", "write"), "a is the only reachable voter"


def test_majority_write_is_not_acknowledged_without_voters() -> None:
    mesh = Mesh("a")
    mesh.acknowledge("a", LIST, add("milk"), level="majority", ticket="write")
    mesh["a"].sync()
    mesh.advance(5)
    mesh["a"].flush()
    assert [LevelTimeout("write", 0, 1)] == told(mesh, "a", "write")


def test_node_that_is_the_only_voter_is_a_majority() -> None:
    mesh = voting("a")
    mesh.acknowledge("a", LIST, add("milk"), level="majority", ticket="write")
    assert [] == mesh["a"].committed
    mesh["a"].sync()
    assert ["write"] == mesh["a"].committed


def test_expected_nodes_keep_a_fresh_node_from_being_a_majority_of_one() -> None:
    mesh = voting("a", options=ReplicationOptions(expected_nodes=3))
    mesh.acknowledge("a", LIST, add("milk"), level="majority", ticket="write")
    mesh["a"].sync()
    mesh.advance(5)
    mesh["a"].flush()
    assert [LevelTimeout("write", 1, 2)] == told(mesh, "a", "write")


def test_link_that_is_down_does_not_make_the_majority_smaller() -> None:
    """The failure detector does not affect the quorum size."""
    mesh = voting("abc")
    cut(mesh, "a", "bc")
    cut(mesh, "b", "c")
    mesh.advance(60)
    mesh.acknowledge("a", LIST, add("milk"), level="majority", ticket="write")
    mesh["a"].sync()
    mesh.advance(5)
    mesh["a"].flush()
    assert [LevelTimeout("write", 1, 2)] == told(mesh, "a", "write")


def test_removal_of_a_voter_lets_a_waiting_write_through() -> None:
    mesh = voting("abc")
    cut(mesh, "ab", "c")
    mesh.acknowledge("a", LIST, add("milk"), level="all", ticket="write")
    mesh.drain()
    assert [] == mesh["a"].committed
    mesh.update("b", voters_key("_mesh"), remove("c"))
    mesh.drain()
    assert ["write"] == mesh["a"].committed


def test_new_system_asks_for_as_many_as_the_mesh_has() -> None:
    mesh = voting("abc")
    cut(mesh, "a", "bc")
    mesh.update("a", voters_key("shop"), add("a"))
    mesh.acknowledge("a", LIST, add("milk"), level="majority", ticket="write")
    mesh["a"].sync()
    mesh.advance(5)
    mesh["a"].flush()
    assert [LevelTimeout("write", 1, 2)] == told(mesh, "a", "write")


def test_update_without_effect_waits_until_the_state_that_it_saw_reaches_the_level() -> None:
    mesh = voting("abc")
    cut(mesh, "a", "bc")
    mesh.update("a", LIST, add("milk"))
    mesh["a"].sync()
    mesh.acknowledge("a", LIST, remove("eggs"), level="majority", ticket="nothing")
    mesh["a"].sync()
    assert [] == mesh["a"].committed
    mesh.connect("a", "b")
    mesh.take_sent("a")  # the anti-entropy round and the request are both lost
    mesh.advance(1)
    mesh.drain()
    assert ["nothing"] == mesh["a"].committed
    assert ("milk",) == mesh.value("b", LIST)


def test_level_local_waits_only_for_the_local_disk() -> None:
    mesh = voting("abc")
    cut(mesh, "a", "bc")
    for level in ("local", "to(1)"):
        mesh.acknowledge("a", LIST, add(level), level=level, ticket=level)
    assert [] == mesh["a"].committed
    mesh["a"].sync()
    assert ["local", "to(1)"] == mesh["a"].committed


def test_failed_disk_is_reported_differently_from_a_timeout() -> None:
    mesh = voting("abc")
    mesh.acknowledge("a", LIST, add("milk"), level="majority", ticket="write")
    mesh["a"].flush()
    mesh["a"].replica.persist_failed(mesh["a"].unsynced[-1].seq, "disk full")
    mesh["a"].flush()
    assert ["write"] == mesh["a"].failed
    mesh["a"].replica.acknowledge("later", LIST, None, level=MAJORITY, timeout_ns=10, now_ns=mesh.now_ns)
    mesh.advance(5)
    mesh["a"].flush()
    assert 1 == len(told(mesh, "a", "later"))


def test_waiting_write_wakes_the_driver_to_hedge_to_widen_and_to_time_out() -> None:
    mesh = voting("a", options=ReplicationOptions(expected_nodes=3))
    assert mesh["a"].replica.next_deadline_ns() is None
    mesh.acknowledge("a", STOCK, increment(), level="majority", ticket="write")
    mesh["a"].sync()
    start_ns = mesh.now_ns
    assert start_ns + 100_000_000 == mesh["a"].replica.next_deadline_ns()
    mesh.advance(0.5)
    assert start_ns + 1_000_000_000 == mesh["a"].replica.next_deadline_ns()
    mesh.advance(0.5)
    assert start_ns + 5_000_000_000 == mesh["a"].replica.next_deadline_ns()
    mesh.advance(4)
    assert mesh["a"].replica.next_deadline_ns() is None


@pytest.mark.parametrize("body", [b"", b"\x00", b"\xc1" * 20])
@pytest.mark.parametrize("kind", [kind for kind in wire.Kind if kind >= wire.Kind.CONFIRM])
def test_malformed_request_or_response_is_rejected_and_changes_nothing(kind: wire.Kind, body: bytes) -> None:
    mesh = voting("ab")
    payload = b"\x00" + wire.header(kind, 16, "shop") + body
    mesh["a"].replica.receive(payload, "b", now_ns=0, wall_ms=0)
    mesh["a"].flush()
    assert ["undecodable"] == mesh.rejections("a")


def test_write_times_out_if_its_deadline_passes_before_the_first_flush() -> None:
    mesh = voting("abc")
    cut(mesh, "a", "bc")
    replica = mesh["a"].replica
    run = mesh.update("a", STOCK, increment()).event
    replica.acknowledge("write", STOCK, run, level=MAJORITY, timeout_ns=1_000, now_ns=mesh.now_ns)
    mesh.now_ns += 2_000
    replica.tick(now_ns=mesh.now_ns, wall_ms=mesh.wall_ms)
    mesh["a"].sync()
    mesh.advance()
    mesh["a"].sync()
    assert [LevelTimeout("write", 1, 2)] == told(mesh, "a", "write")


def test_lost_request_is_repeated_after_the_voter_list_changed() -> None:
    mesh = voting("abc")
    event = mesh.update("a", LIST, add("milk")).event
    mesh["a"].replica.acknowledge("write", LIST, event, level=MAJORITY, timeout_ns=600 * 10**9, now_ns=mesh.now_ns)
    mesh["a"].sync()
    mesh.update("a", voters_key("_mesh"), remove("c"))
    mesh["a"].sync()
    assert "b" in asked(mesh.take_sent("a"))

    for _ in range(15):
        mesh.advance()
        mesh.drain()

    assert ["write"] == mesh["a"].committed


def test_voter_drops_queued_requests_once_their_requester_has_a_new_list(monkeypatch: pytest.MonkeyPatch) -> None:
    # The voter would never answer them, and they would fill the requester's queue for as long as the link is up.
    monkeypatch.setattr(voter, "REQUESTS_PER_PEER_MAX", 3)
    mesh = voting("ab")
    mesh.update("b", voters_key("_mesh"), add("b"))  # a new registration, as after the loss of a disk
    for number in range(3):
        mesh.acknowledge("a", LIST, add(number), level="all", ticket=number)
        mesh["a"].sync()
    mesh.drain()
    assert [0, 1, 2] == mesh["a"].committed

    mesh.acknowledge("a", LIST, add("milk"), level="all", ticket="write")
    mesh["a"].sync()
    for message in sorted(mesh.take_sent("a"), key=lambda message: kind_of(message) is not wire.Kind.CONFIRM):
        mesh.deliver("a", message)  # the request overtakes its push, so it must be queued
    mesh.drain()
    assert ([], "write") == (mesh.rejections("b"), mesh["a"].committed[-1])
