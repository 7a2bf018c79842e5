"""Reads at a consistency level, and which nodes count toward quorum after a start."""

from __future__ import annotations

import itertools

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication import messages
from crdtmesh.replication.anti_entropy import read_repair
from crdtmesh.replication.errors import LimitExceeded
from crdtmesh.replication.levels import parse_level, voters_key
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import Committed, EntryKey, Event, LevelTimeout, ReadAt, Reconciled, SendTo
from crdtmesh.replication.state.shards.shard import Shard
from crdtmesh.replication.state.shards.untouched_entries import UNTOUCHED_MAX
from crdtmesh.replication.update import Update
from tests.unit.crdtmesh.replication.mesh import (
    LEVEL_TIMEOUT_NS,
    LIST,
    STOCK,
    Mesh,
    add,
    connected,
    increment,
    kind_of,
    remove,
)
from tests.unit.crdtmesh.replication.quorum.coordinator.reads_helpers import read_of
from tests.unit.crdtmesh.replication.quorum.coordinator.writes_helpers import cut, told, voting


def lose_pushes(mesh: Mesh, name: str) -> None:
    """Syncs a node and drops its outgoing messages."""
    mesh[name].sync()
    mesh.take_sent(name)


def test_read_joins_what_another_voter_has() -> None:
    mesh = voting("ab")
    mesh.update("a", LIST, add("milk"))
    lose_pushes(mesh, "a")
    mesh.read_at("b", LIST, level="all", ticket="read")
    mesh.drain()
    event = read_of(mesh, "b", "read")
    assert (True, ("milk",)) == (event.found, event.view.value())
    assert ("milk",) == mesh.value("b", LIST)


def test_request_dropped_while_the_voter_list_grew_is_repeated(monkeypatch: pytest.MonkeyPatch) -> None:
    mesh = connected("abc")
    mesh.enlist("a", "b")
    deliver = mesh.deliver

    def drop_questions(source: str, message: SendTo) -> None:
        """Drops read requests, as voters that know neither the system nor the list do."""
        if kind_of(message) != messages.Kind.READ:
            deliver(source, message)

    with monkeypatch.context() as patch:
        patch.setattr(mesh, "deliver", drop_questions)
        mesh.read_at("a", LIST, level="majority", ticket="read")
        mesh.update("c", voters_key("_mesh"), add("c"))
        mesh.drain()
    assert [] == told(mesh, "a", "read")
    mesh.advance(0.2)
    mesh.drain()
    assert not read_of(mesh, "a", "read").found


def test_stale_voter_is_repaired_before_the_answer() -> None:
    mesh = voting("abc")
    mesh.update("a", LIST, add("milk"))
    lose_pushes(mesh, "a")
    mesh.read_at("a", LIST, level="all", ticket="read")
    for name in "abc":  # the request, and the voters' responses
        mesh[name].sync()
        for message in mesh.take_sent(name):
            mesh.deliver(name, message)
    mesh["a"].sync()
    assert [] == told(mesh, "a", "read")
    mesh.drain()
    assert ("milk",) == read_of(mesh, "a", "read").view.value()
    assert [("milk",)] * 3 == mesh.values(LIST)


def test_read_of_a_majority_sees_every_write_of_a_majority() -> None:
    mesh = voting("abcde")
    cut(mesh, "ab", "de")
    mesh.acknowledge("a", LIST, add("milk"), level="majority", ticket="write")
    mesh.drain()
    assert ["write"] == mesh["a"].committed
    cut(mesh, "ab", "c")
    mesh.read_at("e", LIST, level="majority", ticket="read")
    mesh.drain()
    assert ("milk",) == read_of(mesh, "e", "read").view.value()


def test_majority_read_shows_an_entry_whose_ttl_a_majority_extended() -> None:
    mesh = voting("abc")

    def live_for(seconds: int, *operations: Operation) -> None:
        replica = mesh["a"].replica
        done = replica.apply(Update(LIST, operations, ttl_ms=seconds * 1_000), wall_ms=mesh.wall_ms)
        replica.acknowledge(
            seconds, LIST, done.event, level=parse_level("majority"), timeout_ns=LEVEL_TIMEOUT_NS, now_ns=mesh.now_ns
        )
        mesh.drain()
        assert seconds in mesh["a"].committed

    live_for(10, add("milk"))
    cut(mesh, "a", "c")
    live_for(60)
    mesh.advance(11)
    for name in "abc":  # no anti-entropy
        lose_pushes(mesh, name)
    cut(mesh, "a", "b")
    assert mesh.value("c", LIST) is None
    mesh.read_at("c", LIST, level="majority", ticket="read")
    mesh.drain()
    assert ("milk",) == read_of(mesh, "c", "read").view.value()


def test_minority_reads_locally_and_times_out_otherwise() -> None:
    mesh = voting("abcde")
    mesh.update("a", LIST, add("milk"))
    mesh.settle()
    cut(mesh, "ab", "cde")
    mesh.read_at("a", LIST, level="local", ticket="local")
    mesh.read_at("a", LIST, level="majority", ticket="majority")
    mesh.drain()
    mesh.advance(5)
    mesh["a"].flush()
    assert ("milk",) == read_of(mesh, "a", "local").view.value()
    assert [LevelTimeout("majority", 2, 3)] == told(mesh, "a", "majority")


def test_read_of_a_missing_entry_returns_no_value() -> None:
    mesh = voting("abc")
    for key in (LIST, EntryKey("elsewhere", "x", "ORSet")):
        mesh.read_at("a", key, level="majority", ticket=key.system)
        mesh.drain()
        assert ReadAt(key.system, False, None, 0, key=key) == read_of(mesh, "a", key.system)
    assert "elsewhere" not in mesh["b"].replica.systems(), "a read does not create a system"


@pytest.mark.parametrize("name", [("s" * 256, "list"), ("shop", "k" * 1_025), ("shop", "")])
def test_read_of_an_invalid_key_is_refused_without_leaving_state(name: tuple[str, str]) -> None:
    mesh = voting("ab")
    key, replica = EntryKey(*name, "ORSet"), mesh["a"].replica
    with pytest.raises(LimitExceeded):
        mesh.read_at("a", key, level="majority", ticket="read")
    with pytest.raises(LimitExceeded):
        replica.explain_at("b", key, ticket="explain", timeout_ns=LEVEL_TIMEOUT_NS, now_ns=mesh.now_ns)
    mesh.advance(6)
    mesh.drain()
    assert [] == told(mesh, "a", "read") + told(mesh, "a", "explain")


def test_range_read_of_an_invalid_system_is_refused_without_leaving_state() -> None:
    mesh = voting("ab")
    with pytest.raises(LimitExceeded):
        mesh["a"].replica.read_range_at(
            "s" * 256, "", lambda: "list", level=parse_level("majority"), timeout_ns=LEVEL_TIMEOUT_NS, now_ns=0
        )
    mesh.advance(6)
    mesh.drain()
    assert [] == told(mesh, "a", "list")


def test_read_waits_for_its_own_disk() -> None:
    mesh = voting("a")
    mesh.update("a", LIST, add("milk"))
    mesh.read_at("a", LIST, level="majority", ticket="read")
    mesh.read_at("a", LIST, level="local", ticket="local")
    mesh["a"].flush()
    assert [] == told(mesh, "a", "read") + told(mesh, "a", "local")
    mesh["a"].sync()
    assert [("milk",)] * 2 == [read_of(mesh, "a", ticket).view.value() for ticket in ("read", "local")]


def test_value_shown_is_the_one_that_the_voters_have() -> None:
    """A later update of this node is not on the others yet, so the answer leaves it out."""
    mesh = voting("abc")
    mesh.update("a", STOCK, increment(1))
    mesh.settle()
    mesh.read_at("a", STOCK, level="majority", ticket="read")
    for name in "abc":
        mesh[name].sync()
        for message in mesh.take_sent(name):
            mesh.deliver(name, message)
    mesh.update("a", STOCK, increment(1))
    mesh["a"].sync()
    assert 1 == read_of(mesh, "a", "read").view.value()


def test_lost_read_request_is_repeated_and_widened() -> None:
    mesh = voting("abc")
    mesh.update("b", LIST, add("milk"))
    lose_pushes(mesh, "b")
    mesh.read_at("a", LIST, level="all", ticket="read")
    mesh["a"].flush()
    mesh.take_sent("a")
    mesh.advance(1)
    mesh.drain()
    assert ("milk",) == read_of(mesh, "a", "read").view.value()


def test_voter_is_not_counted_until_its_events_of_the_entry_are_applied() -> None:
    """A voter counts only once its data has arrived. Its HAS response is useless without its REPAIR."""
    mesh = voting("ab")
    mesh.update("b", LIST, add("milk"))
    lose_pushes(mesh, "b")
    mesh.read_at("a", LIST, level="all", ticket="read")
    mesh["a"].flush()
    for message in mesh.take_sent("a"):
        mesh.deliver("a", message)
    mesh["b"].sync()
    for message in mesh.take_sent("b"):
        if kind_of(message) is messages.Kind.HAS:
            mesh.deliver("b", message)
    mesh["a"].flush()
    assert [] == told(mesh, "a", "read")


# --- which nodes count toward quorum


def test_node_reconciles_with_the_first_peer_that_it_meets() -> None:
    mesh = Mesh("ab")
    mesh["a"].replica.bootstrap.create_mesh(wall_ms=mesh.wall_ms)
    mesh.update("a", LIST, add("milk"))
    mesh["a"].sync()
    assert mesh["a"].replica.is_reconciled, "a is the only voter"
    mesh.connect_all()
    assert not mesh["b"].replica.is_reconciled
    mesh.settle()
    assert mesh["b"].replica.is_reconciled
    assert 1 == len(mesh["b"].of(Reconciled))


def test_response_to_an_earlier_request_does_not_complete_recovery() -> None:
    mesh = voting("ab")
    mesh["b"].replica.reconcile()
    mesh["b"].flush()
    for question in mesh.take_sent("b"):
        mesh.deliver("b", question)
    mesh["a"].flush()
    late = mesh.take_sent("a")
    mesh["b"].replica.reconcile()
    for answer in late:
        mesh.deliver("a", answer)
    mesh["b"].flush()
    assert late
    assert not mesh["b"].replica.is_reconciled
    mesh.drain()
    assert mesh["b"].replica.is_reconciled


def test_restarted_node_confirms_nothing_until_it_has_reconciled() -> None:
    mesh = voting("abc")
    cut(mesh, "a", "c")
    mesh.restart("b")
    mesh.acknowledge("a", LIST, add("milk"), level="majority", ticket="write")
    mesh["a"].sync()
    mesh.take_sent("a")
    mesh.connect("a", "b")
    mesh["a"].sync()
    for message in mesh.take_sent("a"):
        if kind_of(message) is not messages.Kind.TELL:
            mesh.deliver("a", message)
    mesh["b"].sync()
    assert not mesh["b"].replica.is_reconciled
    assert messages.Kind.CONFIRMED not in [kind_of(message) for message in mesh["b"].sent]
    mesh.advance(1)
    mesh.drain()
    assert ["write"] == mesh["a"].committed


def test_node_that_lost_its_disk_reconciles_with_enough_others_to_meet_every_majority() -> None:
    mesh = voting("abc")
    cut(mesh, "ab", "c")
    mesh.acknowledge("a", LIST, add("milk"), level="majority", ticket="write")
    mesh.drain()
    assert ["write"] == mesh["a"].committed
    # b had the other copy. Catching up with c alone is not enough for b to rejoin the majority.
    mesh.restart("b", keep_disk=False)
    mesh.connect("b", "c")
    for _ in range(5):
        mesh.drain()
        mesh.advance(1)
    mesh.read_at("c", LIST, level="majority", ticket="early")
    mesh.drain()
    assert [] == told(mesh, "c", "early")
    assert not mesh["b"].replica.is_reconciled

    mesh.connect("a", "b")
    mesh.settle()
    assert ("milk",) == read_of(mesh, "c", "early").view.value()


def test_node_that_crashes_while_it_catches_up_on_an_empty_disk_still_has_to_meet_every_majority() -> None:
    """Having some data does not prove that the node has everything that it ever confirmed."""
    mesh = voting("abc")
    cut(mesh, "ab", "c")
    mesh.acknowledge("a", LIST, add("milk"), level="majority", ticket="write")
    mesh.drain()
    mesh.restart("b", keep_disk=False)
    for keep_disk in (True, True):
        mesh.connect("b", "c")
        mesh.drain()
        assert mesh["b"].disk.state or mesh["b"].disk.log
        assert not mesh["b"].replica.is_reconciled
        mesh.restart("b", keep_disk=keep_disk)
    mesh.connect("b", "c")
    mesh.connect("b", "a")
    mesh.drain()
    mesh.advance(1)
    mesh.drain()
    assert mesh["b"].replica.is_reconciled


def test_node_with_its_disk_needs_one_other_to_reconcile() -> None:
    mesh = voting("abc")
    mesh.restart("b")
    assert not mesh["b"].replica.is_reconciled
    mesh.connect("b", "c")
    mesh.settle()
    assert mesh["b"].replica.is_reconciled


def test_lost_catch_up_targets_are_requested_again() -> None:
    mesh = Mesh("ab")
    mesh["a"].replica.bootstrap.create_mesh(wall_ms=mesh.wall_ms)
    mesh.update("a", LIST, add("milk"))
    mesh.connect_all()
    for name in "ab":
        mesh[name].sync()
        mesh.take_sent(name)
    mesh.advance(1)
    mesh.settle()
    mesh.advance(1)
    mesh.drain()
    assert mesh["b"].replica.is_reconciled


# --- many entries


SHELVES = [EntryKey("shop", f"shelf-{number:02}", "ORSet") for number in range(40)]


def listed(mesh: Mesh, name: str, prefix: str) -> list[str]:
    return [view.key.key for view in mesh[name].replica.entries("shop", prefix)]


def range_read(mesh: Mesh, name: str, prefix: str, *, level: str) -> list[Event]:
    """Reads all keys with this prefix, and returns the events of the read's tickets."""
    numbers = itertools.count()
    tickets = mesh[name].replica.read_range_at(
        "shop",
        prefix,
        lambda: f"range {next(numbers)}",
        level=parse_level(level),
        timeout_ns=LEVEL_TIMEOUT_NS,
        now_ns=mesh.now_ns,
    )
    assert mesh.options.shards == len(tickets)
    mesh.drain()
    return [event for ticket in tickets for event in told(mesh, name, ticket)]


def test_range_read_shows_entries_that_this_node_did_not_have() -> None:
    mesh = voting("ab")
    for key in SHELVES:
        mesh.update("a", key, add("milk"))
    mesh.update("a", STOCK, increment())
    lose_pushes(mesh, "a")
    assert {Committed} == set(map(type, range_read(mesh, "b", "shelf-", level="all")))
    assert [key.key for key in SHELVES] == listed(mesh, "b", "")


def test_range_read_repairs_the_voters_that_it_asked() -> None:
    mesh = voting("abc")
    for key in SHELVES:
        mesh.update("a", key, add("milk"))
    lose_pushes(mesh, "a")
    range_read(mesh, "a", "", level="all")
    assert [[key.key for key in SHELVES]] * 3 == [listed(mesh, name, "shelf-") for name in "abc"]


def test_majority_range_read_sees_every_majority_write_and_removal() -> None:
    mesh = voting("abcde")
    for key in SHELVES[:3]:
        mesh.update("e", key, add("old"))
    mesh.settle()
    cut(mesh, "ab", "de")
    for number, key in enumerate(SHELVES):
        operation = remove("old") if key in SHELVES[:2] else add("milk")
        mesh.acknowledge("a", key, operation, level="majority", ticket=number)
    mesh.drain()
    assert set(range(40)) <= set(mesh["a"].committed)
    cut(mesh, "ab", "c")
    range_read(mesh, "e", "shelf", level="majority")
    assert [key.key for key in SHELVES[2:]] == listed(mesh, "e", "")


def test_range_read_that_misses_its_level_times_out_for_each_shard() -> None:
    mesh = voting("abc")
    cut(mesh, "a", "bc")
    assert [] == range_read(mesh, "a", "", level="majority")
    mesh.advance(6)
    mesh.drain()
    late = [event for event in mesh["a"].of(LevelTimeout) if "range" in str(event.ticket)]
    assert [(1, 2)] * mesh.options.shards == [(event.acks, event.needed) for event in late]


def test_range_read_of_an_unknown_system_succeeds() -> None:
    mesh = voting("ab")
    assert {Committed} == set(map(type, range_read(mesh, "a", "", level="all")))


def test_lost_write_back_of_a_repeated_read_is_repeated() -> None:
    mesh = voting("ab")
    mesh.update("a", LIST, add("milk"))
    mesh["a"].replica.read_at(LIST, level=parse_level("all"), ticket="read", timeout_ns=60 * 10**9, now_ns=mesh.now_ns)
    lose_pushes(mesh, "a")
    mesh.advance()
    for name in "ab":  # the repeated request, and its response
        mesh[name].sync()
        for message in mesh.take_sent(name):
            if kind_of(message) in (messages.Kind.READ, messages.Kind.HAS):
                mesh.deliver(name, message)
    mesh["a"].sync()
    assert messages.Kind.CONFIRM in map(kind_of, mesh.take_sent("a"))

    for _ in range(10):
        mesh.advance()
        mesh.drain()

    assert ("milk",) == read_of(mesh, "a", "read").view.value()


def test_catch_up_finishes_although_unwritten_entries_of_an_awaited_system_were_dropped() -> None:
    mesh = voting("ab")
    mesh.restart("b")
    mesh.update("a", LIST, add("milk"))
    mesh.connect("a", "b")
    for name in "ba":  # the catch-up request and its response, but no repair yet
        mesh[name].sync()
        for message in mesh.take_sent(name):
            if kind_of(message) in (messages.Kind.TELL, messages.Kind.MARK, messages.Kind.TOLD):
                mesh.deliver(name, message)
    replica = mesh["b"].replica
    assert not replica.is_reconciled
    for number in range(UNTOUCHED_MAX + 1):
        replica.snapshot(LIST._replace(key=f"{number}")).close()

    mesh.settle()

    assert replica.is_reconciled


def test_reads_of_unknown_systems_leave_no_state_behind() -> None:
    mesh = voting("abc")
    for number in range(100):
        mesh.read_at("a", EntryKey(f"tenant {number}", "list", "ORSet"), level="majority", ticket=number)
        mesh.drain()
    quorum = mesh["a"].replica._quorum
    assert 100 == len(mesh["a"].of(ReadAt))
    assert len(quorum.coordinator._choice._tracked) < 20
    assert ["_mesh"] == list(quorum.voters._cached)


ITEMS = [EntryKey("shop", f"item-{number:02}", "ORSet") for number in range(40)]


def lagging() -> Mesh:
    """Returns two voters with one shard, in which "b" lacks an event of each item."""
    mesh = Mesh("ab", options=ReplicationOptions(shards=1))
    mesh.connect_all()
    mesh.enlist("a", "b")
    for key in ITEMS:
        mesh.update("a", key, add("milk"))
    lose_pushes(mesh, "a")
    return mesh


@pytest.mark.slow
@pytest.mark.stand_in
@pytest.mark.parametrize("reader", "ab")
def test_read_repair_of_one_entry_visits_only_it_and_the_entries_tied_to_it(reader, monkeypatch) -> None:
    mesh, visited = lagging(), set()
    for first, second in itertools.pairwise(ITEMS[:3]):
        mesh["a"].replica.apply(Update(first, [add("tea")], [(second, [add("tea")])]), wall_ms=mesh.wall_ms)
    lose_pushes(mesh, "a")
    owners_within = Shard.owners_within

    def recorded(shard, first, last):
        for run in owners_within(shard, first, last):
            visited.add(shard.entries.name_of(run[2])[0])
            yield run

    monkeypatch.setattr(Shard, "owners_within", recorded)
    mesh.read_at(reader, ITEMS[0], level="all", ticket="read")
    mesh.drain()
    assert {"milk", "tea"} == set(read_of(mesh, reader, "read").view.value())
    assert [key.key for key in ITEMS[:3]] == listed(mesh, "b", "")
    assert {key.key for key in ITEMS[:3]} == visited


@pytest.mark.stand_in
@pytest.mark.parametrize("reader", "ab")
@pytest.mark.parametrize(("limit", "sent"), [("ENTRIES_MAX", 8), ("PREFIX_RANGES_MAX", 0)])
def test_range_read_leaves_a_large_repair_to_anti_entropy(reader, limit, sent, monkeypatch) -> None:
    monkeypatch.setattr(read_repair, limit, 8)
    mesh = lagging()
    assert [] == range_read(mesh, reader, "item-", level="all")
    assert sent == len(listed(mesh, "b", ""))
    for _ in range(9):
        mesh.advance(0.5)
        mesh.drain()
    assert [Committed("range 0")] == told(mesh, reader, "range 0")
    assert len(ITEMS) == len(listed(mesh, "b", ""))
