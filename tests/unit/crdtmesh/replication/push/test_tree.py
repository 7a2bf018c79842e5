"""Updates forwarded from neighbour to neighbour cross each link once, and reach every node."""

from __future__ import annotations

from collections import Counter
from itertools import pairwise
from operator import itemgetter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from crdtmesh.crdts.core.codec import Reader
from crdtmesh.replication import messages
from crdtmesh.replication.levels import MESH_SYSTEM, NON_VOTERS_KEY, voters_key
from crdtmesh.replication.options import SECOND_NS, ReplicationOptions
from crdtmesh.replication.outputs import Committed, EntryKey, ReadAt
from crdtmesh.replication.push import tree as relay
from crdtmesh.replication.push.tree import tree_neighbours
from tests.unit.crdtmesh.replication.mesh import LIST, STOCK, Mesh, add, connected, increment, kind_of

TREE = ReplicationOptions(push_interval_ns=SECOND_NS, shards=1)
LINKS = ReplicationOptions(push_interval_ns=SECOND_NS, push_tree=False, shards=1)

OTHER = EntryKey("shop", "other", "PNCounter")


def quiet(names: str, options: ReplicationOptions) -> Mesh:
    """Returns a linked mesh whose initial anti-entropy rounds have finished."""
    mesh = connected(names, options)
    for _ in range(10):
        mesh.advance()
        mesh.drain()
    return mesh


def chain(*names: str) -> Mesh:
    """Nodes of which each is linked to the next."""
    mesh = Mesh("".join(names), options=LINKS)
    for first, second in pairwise(names):
        mesh.connect(first, second)
    for _ in range(10):
        mesh.drain()
        mesh.advance()
    return mesh


def passed(mesh: Mesh) -> Counter[tuple[str, str]]:
    """Delivers messages until the mesh is quiet, and counts the pushes per link."""
    return Counter((name, message.peer) for name, message in mesh.drain() if kind_of(message) is messages.Kind.PUSH)


@pytest.mark.slow
@given(st.sets(st.text(max_size=3), min_size=1, max_size=40))
def test_neighbours_form_a_tree(names: set[str]) -> None:
    links = {name: tree_neighbours(name, names - {name}) for name in names}
    assert all(name in links[other] for name, others in links.items() for other in others)
    assert 2 * (len(names) - 1) == sum(map(len, links.values()))
    reached = {min(names)}
    for _ in names:
        reached |= {other for name in reached for other in links[name]}
    assert names == reached


def test_an_update_crosses_each_link_of_the_tree_once() -> None:
    mesh = quiet("abcdefg", TREE)
    mesh.update("d", STOCK, increment())
    assert {("d", "b"): 1, ("b", "a"): 1, ("b", "e"): 1, ("a", "c"): 1, ("c", "f"): 1, ("c", "g"): 1} == passed(mesh)
    assert [1] * 7 == mesh.values(STOCK)


@pytest.mark.parametrize("key", [voters_key(MESH_SYSTEM), NON_VOTERS_KEY], ids=["voters", "non-voters"])
def test_change_of_the_voters_does_not_wait_for_the_interval(key: EntryKey) -> None:
    mesh = quiet("abcdefg", TREE)
    mesh.update("d", STOCK, increment())
    mesh.drain()

    mesh.update("d", key, add("h"))
    mesh.drain()

    assert all(names and "h" in names for names in mesh.values(key))


def test_updates_after_the_first_are_batched() -> None:
    mesh = quiet("ab", TREE)
    mesh.update("a", STOCK, increment())
    assert 1 == passed(mesh).total()
    for _ in range(50):
        mesh.update("a", STOCK, increment())
        mesh["a"].sync()
    assert not passed(mesh)
    assert [51, 1] == mesh.values(STOCK)
    mesh.advance(1)
    assert 1 == passed(mesh).total()
    assert [51, 51] == mesh.values(STOCK)


def test_large_batch_is_forwarded_immediately() -> None:
    mesh = quiet("ab", TREE)
    for number in range(5):
        mesh.update("a", LIST, add(f"{number}" + "x" * 100_000))
    passed(mesh)
    assert mesh.value("a", LIST) == mesh.value("b", LIST)


def test_event_that_first_arrived_by_repair_is_still_forwarded() -> None:
    mesh = chain("a", "b", "c")
    mesh.update("a", STOCK, increment())
    mesh["a"].sync()
    (push,) = mesh.take_sent("a")
    mesh["b"].replica.peer_down("a", now_ns=mesh.now_ns)
    mesh["b"].replica.peer_up("a", now_ns=mesh.now_ns)
    mesh.connect("a", "b")
    while mesh.value("b", STOCK) != 1:
        for name in "ab":
            mesh[name].sync()
            for message in mesh.take_sent(name):
                mesh.deliver(name, message)
    mesh.take_sent("b")
    mesh.deliver("a", push)
    passed(mesh)
    assert [1, 1, 1] == mesh.values(STOCK)


def test_events_that_a_dead_neighbour_did_not_forward_are_repaired() -> None:
    mesh = quiet("abc", TREE)
    mesh.update("b", STOCK, increment())
    mesh["b"].sync()
    (push,) = mesh.take_sent("b")
    assert "a" == push.peer
    for name in "bc":
        mesh.disconnect("a", name)
    for _ in range(6):
        mesh.advance(1)
        passed(mesh)
    assert [None, 1, 1] == mesh.values(STOCK)


def test_updates_that_return_coalesced_raise_no_forgery_alarm() -> None:
    """The updates travel around a ring, because one of the two neighbours did not get them from their origin."""
    mesh = chain("a", "b", "c", "d")
    mesh.connect("d", "a")
    passed(mesh)
    mesh.update("a", STOCK, increment())
    passed(mesh)
    for _ in range(3):
        mesh.update("a", STOCK, increment())
        mesh["a"].sync()
    mesh.advance(1)
    mesh["a"].sync()
    for push in mesh.take_sent("a"):
        if push.peer != "d":
            mesh.deliver("a", push)
    record_restored = 0
    for _ in range(4):
        mesh.advance(1)
        record_restored += passed(mesh)["d", "a"]
    assert record_restored
    assert [4] * 4 == mesh.values(STOCK)
    assert not any(mesh.alarms(name) for name in "abcd")


def test_duplicate_updates_are_compared_in_a_single_pass(monkeypatch: pytest.MonkeyPatch) -> None:
    mesh = quiet("abc", LINKS)
    for number in range(100):
        mesh.update("a", EntryKey("shop", f"{number}", "PNCounter"), increment())
    reads = 0
    read_push = messages.read_push

    def counted(reader: Reader) -> messages.Push:
        nonlocal reads
        reads += 1
        return read_push(reader)

    monkeypatch.setattr(messages, "read_push", counted)
    assert 3 == passed(mesh).total()
    assert reads <= 10


@pytest.mark.slow
def test_new_update_is_not_mistaken_for_a_duplicate_after_many_replica_ids() -> None:
    mesh = quiet("ab", TREE)
    for _ in range(1100):
        mesh["a"].replica.renew_replica_id(mesh.rng.randbytes(16))
        mesh.update("a", STOCK, increment())
        mesh["a"].sync()
    for key in (STOCK, OTHER, STOCK):  # the updates of one key are coalesced, so they are checked first
        mesh.update("a", key, increment())
    mesh.advance(1)
    passed(mesh)
    assert [1, 1] == mesh.values(OTHER)


def test_updates_of_many_systems_are_scanned_once(monkeypatch: pytest.MonkeyPatch) -> None:
    mesh = quiet("ab", TREE)
    for number in range(100):
        mesh.update("a", EntryKey(f"{number}", "stock", "PNCounter"), increment())
    looked_at = 0
    first = itemgetter(0)

    def counted(item: tuple[object, object]) -> object:
        nonlocal looked_at
        looked_at += 1
        return first(item)

    monkeypatch.setattr(relay, "itemgetter", lambda _: counted)
    assert 100 == passed(mesh).total()
    assert looked_at <= 1000


def test_quorum_write_does_not_wait_for_the_push_interval() -> None:
    mesh = quiet("abcde", TREE)
    mesh.enlist(*"abcde")
    mesh.update("e", STOCK, increment())
    mesh.drain()
    mesh.acknowledge("e", STOCK, increment(), level="all", ticket="all")
    mesh.drain()
    assert Committed("all") in mesh["e"].events
    assert [2] * 5 == mesh.values(STOCK)


@pytest.mark.slow
def test_quorum_operations_do_not_reset_the_backoff_of_rounds() -> None:
    mesh = quiet("abc", TREE)
    mesh.enlist(*"abc")
    for _ in range(40):
        for _ in range(2):
            mesh.acknowledge("c", STOCK, increment(), level="all", ticket="all")
            mesh.drain()
        mesh.advance(1)
    assert all(mesh[name].replica._repairer._rounds > 20 for name in "abc")


def test_stopping_node_forwards_its_batch_immediately() -> None:
    mesh = quiet("abc", TREE)
    for _ in range(2):
        mesh.update("b", STOCK, increment())
        passed(mesh)
    assert [1, 2, 1] == mesh.values(STOCK)
    mesh["b"].replica.retire()
    passed(mesh)
    assert 2 == mesh.value("a", STOCK)


def test_events_of_a_failed_commit_are_not_forwarded() -> None:
    """They are not waited for either. Seed 10 hung because their forwarding deadline had passed."""
    mesh = quiet("ab", TREE)
    replica = mesh["a"].replica
    for _ in range(2):
        mesh.update("a", STOCK, increment())
        mesh["a"].flush()
    replica.persist_failed(mesh["a"].unsynced[0].seq, "no space left")
    mesh.take_sent("a")
    mesh.advance(1)
    mesh["a"].flush()
    assert not mesh.take_sent("a")
    due_ns = replica.next_deadline_ns()
    assert due_ns is None or due_ns > mesh.now_ns


def test_rounds_back_off_while_no_events_are_missing() -> None:
    mesh = quiet("ab", TREE)
    digests = 0
    for _ in range(64):
        mesh.advance(1)
        for name in "ab":
            mesh[name].flush()
            digests += sum(kind_of(message) is messages.Kind.DIGEST for message in mesh.take_sent(name))
    assert 2 <= digests <= 8


def backed_off_with_a_lost_push() -> Mesh:
    """Returns voters "a" and "b", whose next rounds are over 20 s away. Node "b" lacks an update of "a"."""
    mesh = quiet("ab", TREE)
    mesh.enlist(*"ab")
    mesh.update("a", STOCK, increment())
    for _ in range(5):
        mesh.drain()
        mesh.advance()
    mesh.drain()
    mesh.update("a", STOCK, increment())
    mesh["a"].sync()
    assert mesh.take_sent("a")
    for name in "ab":
        mesh[name].replica._repairer._rounds = 36
    return mesh


def run_for(mesh: Mesh, seconds: int, *, lost: messages.Kind | None = None) -> None:
    """Lets time pass, and delivers all messages except those of the `lost` kind."""
    for _ in range(10 * seconds):
        mesh.advance(0.1)
        for name in mesh.nodes:
            mesh[name].sync(now_ns=mesh.now_ns)
            for message in mesh.take_sent(name):
                if kind_of(message) is not lost:
                    mesh.deliver(name, message)


@pytest.mark.parametrize(("asker", "peer", "lost"), [("a", "b", "OFFER"), ("b", "a", "OFFER"), ("b", "a", "REPAIR")])
def test_rounds_continue_after_a_failed_attempt_to_send_missing_events(asker: str, peer: str, lost: str) -> None:
    mesh = backed_off_with_a_lost_push()
    mesh.forget_all("a")
    mesh[asker].replica._repairer.ask(peer)
    run_for(mesh, 4, lost=messages.Kind[lost])
    assert [2, 1] == mesh.values(STOCK)
    run_for(mesh, 12)  # an unanswered offer expires after 10 s
    assert [2, 2] == mesh.values(STOCK)


def test_catch_up_for_durable_work_does_not_wait_for_backed_off_rounds() -> None:
    mesh = backed_off_with_a_lost_push()
    lease = mesh["b"].replica.lease
    lease.want(mesh.now_ns)
    number = lease.begin_catch_up()
    run_for(mesh, 6)
    assert lease.has_caught_up_with(number, ["a"])


def test_catch_up_before_a_removal_does_not_wait_for_backed_off_rounds() -> None:
    mesh = backed_off_with_a_lost_push()
    mesh["b"].replica.take_over("handoff", timeout_ns=10 * SECOND_NS, now_ns=mesh.now_ns)
    run_for(mesh, 6)
    assert ["handoff"] == [event.ticket for event in mesh["b"].of(ReadAt)]


@pytest.mark.parametrize("writer", ["a", "f"], ids=["neighbour", "three hops away"])
def test_catch_up_before_a_removal_does_not_wait_for_the_interval(writer) -> None:
    mesh = quiet("abcdef", TREE)
    mesh.enlist("b", writer)
    for _ in range(2):  # the second update waits in a batch
        mesh.update(writer, STOCK, increment())
        mesh.drain()

    mesh["b"].replica.take_over("handoff", timeout_ns=10 * SECOND_NS, now_ns=mesh.now_ns)
    mesh.drain()
    mesh.advance(0)
    mesh.drain()

    assert ["handoff"] == [event.ticket for event in mesh["b"].of(ReadAt)]


def test_recovery_of_a_voter_does_not_wait_for_backed_off_rounds() -> None:
    mesh = backed_off_with_a_lost_push()
    mesh["b"].replica._quorum.recovery.begin_again()
    run_for(mesh, 6)
    assert mesh["b"].replica.is_reconciled


def test_a_negative_interval_is_refused() -> None:
    with pytest.raises(ValueError, match="push_interval_ns"):
        ReplicationOptions(push_interval_ns=-1)
