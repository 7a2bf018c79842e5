"""Each node hides expired entries by its own clock, one node removes them, and a concurrent update keeps them."""

from __future__ import annotations

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import InvalidOperation
from crdtmesh.replication.errors import LimitExceeded, TtlInvalid
from crdtmesh.replication.options import KEY_BYTES_MAX, TTL_MS_MAX, ReplicationOptions
from crdtmesh.replication.outputs import Changed, EntryKey
from crdtmesh.replication.quorum.coordinator.coordinator import Coordinator
from crdtmesh.replication.state.expiry.expiry import GRACE_MS, NEVER_DUE_MS, NO_EXPIRY_MS, expiry_key
from crdtmesh.replication.update import Update
from tests.unit.crdtmesh.replication.mesh import LIST, STOCK, Mesh, add, increment
from tests.unit.crdtmesh.replication.state.expiry.expiry_helpers import (
    GRACE_S,
    TAKEOVER_S,
    connected,
    expired_in_a_cut,
    pass_by,
    put,
    rejoined,
    removed,
)


def test_entry_is_visible_on_every_node_until_it_expires() -> None:
    mesh = connected("a", "b", "c")
    put(mesh, "a", "milk", 10)
    mesh.drain()
    mesh.advance(9.9)
    assert [("milk",)] * 3 == mesh.values(LIST)
    mesh.advance(0.1)
    assert [None] * 3 == mesh.values(LIST)
    assert [] == list(mesh["b"].replica.entries("shop"))


def test_one_node_removes_an_expired_entry_from_all_replicas() -> None:
    mesh = connected("a", "b", "c")
    put(mesh, "a", "milk", 10)
    mesh.drain()
    pass_by(mesh, 10 + GRACE_S)
    assert [0, 0, 1] == sorted(removed(mesh).values())
    for name in "abc":
        entries = mesh.shard(name, LIST).entries
        assert all(entry.is_bottom for entry in entries)


def test_readers_are_notified_when_an_entry_expires() -> None:
    mesh = connected("a")
    put(mesh, "a", "milk", 1)
    mesh["a"].flush()
    before = len(mesh["a"].of(Changed))
    mesh.advance(1)
    mesh["a"].flush()
    assert [LIST] == [event.key for event in mesh["a"].of(Changed)[before:]]


def test_tick_is_scheduled_for_the_expiry_time() -> None:
    mesh = Mesh("a", compacts=False)  # without the checks of ended runs, no other timer is armed
    assert mesh["a"].replica.next_deadline_ns() is None
    put(mesh, "a", "milk", 10)
    mesh["a"].replica.tick(now_ns=mesh.now_ns, wall_ms=mesh.wall_ms)
    assert mesh.now_ns + 10_000_000_000 == mesh["a"].replica.next_deadline_ns()


def test_second_node_removes_the_entry_if_the_first_does_not() -> None:
    mesh = connected("a", "b", "c")
    put(mesh, "a", "milk", 10)
    mesh.drain()
    mesh.advance(10)
    first = next(name for name in "abc" if mesh[name].replica._quorum.voters.rank(LIST) == 0)
    mesh[first].replica._expiry._queue.remove(LIST)
    mesh.advance(GRACE_S)
    mesh.drain()
    assert {0} == set(removed(mesh).values())
    pass_by(mesh, TAKEOVER_S)
    assert [0, 0, 1] == sorted(removed(mesh).values())


def test_ttl_extended_during_a_partition_holds_on_all_nodes() -> None:
    mesh = connected("a", "b", "c")
    put(mesh, "a", "milk", 10)
    mesh.drain()
    mesh.disconnect("a", "b")
    mesh.disconnect("a", "c")
    mesh["a"].replica.apply(Update(LIST, (), ttl_ms=3_600_000), wall_ms=mesh.wall_ms)
    mesh.advance(10 + GRACE_S)
    for _ in range(5):
        mesh.advance(TAKEOVER_S)
        mesh.drain()
    assert [("milk",), None, None] == mesh.values(LIST), "b and c have not seen the extension, so they hide the entry"
    rejoined(mesh)
    assert [("milk",)] * 3 == mesh.values(LIST)
    assert {0} == set(removed(mesh).values())


def test_unreachable_voter_delays_a_removal_until_it_returns() -> None:
    mesh = connected("a", "b", "c")
    expired_in_a_cut(mesh)
    assert {0} == set(removed(mesh).values())
    assert [1, 1, 1] == [node.replica.counters()["expiry.waiting"] for node in mesh.nodes.values()]
    rejoined(mesh)
    assert 1 == sum(removed(mesh).values())
    assert [0, 0, 0] == [node.replica.counters()["expiry.waiting"] for node in mesh.nodes.values()]


def test_removal_waits_for_an_unreachable_voter_up_to_the_configured_limit() -> None:
    mesh = connected("a", "b", "c", options=ReplicationOptions(expiry_wait_ms_max=60_000))
    expired_in_a_cut(mesh)
    assert 0 == removed(mesh)["b"] + removed(mesh)["c"]
    for _ in range(9):
        mesh.advance(TAKEOVER_S)
        mesh.drain()
    assert 1 <= removed(mesh)["b"] + removed(mesh)["c"]
    assert all(entry.is_bottom for entry in mesh.shard("b", LIST).entries)


@pytest.mark.parametrize("ahead_s", [60, 3_600, 30 * 86_400])
def test_one_fast_clock_does_not_cause_a_removal(ahead_s: int) -> None:
    mesh = connected("a", "b", "c")
    first = next(name for name in "abc" if mesh[name].replica._quorum.voters.rank(LIST) == 0)
    mesh[first].ahead_ms = ahead_s * 1_000
    put(mesh, "a", "milk", 50)
    for _ in range(4):
        pass_by(mesh, 12)
    assert [("milk",)] * 3 == mesh.values(LIST)
    pass_by(mesh, 2 + GRACE_S)
    for _ in range(3):
        pass_by(mesh, TAKEOVER_S)
    assert all(entry.is_bottom for name in "abc" for entry in mesh.shard(name, LIST).entries)


def test_poll_waits_for_the_voters_clocks(monkeypatch: pytest.MonkeyPatch) -> None:
    mesh = connected("a", "b", "c")
    mesh["b"].ahead_ms = 3_600_000
    put(mesh, "a", "milk", 100)
    with monkeypatch.context() as lost_clocks:
        lost_clocks.setattr(Coordinator, "on_refused", lambda *_: None)
        for _ in range(3):
            pass_by(mesh, 12)
    for _ in range(3):
        pass_by(mesh, 12)
    assert [("milk",)] * 3 == mesh.values(LIST)


def test_slow_responses_to_a_poll_do_not_show_an_expired_entry_again() -> None:
    mesh = connected("a", "b", "c")
    first = next(name for name in "abc" if mesh[name].replica._quorum.voters.rank(LIST) == 0)
    put(mesh, "a", "milk", 10)
    mesh.drain()
    mesh.advance(10 + GRACE_S)
    mesh.advance(0)
    mesh[first].sync()
    for message in mesh.take_sent(first):
        mesh.deliver(first, message)
    mesh.now_ns += (GRACE_MS + 1_000) * 1_000_000  # without a tick, which would repeat the requests
    mesh.drain()
    assert [None] * 3 == mesh.values(LIST)


def test_slow_clock_delays_a_removal_up_to_the_configured_limit() -> None:
    mesh = connected("a", "b", "c", options=ReplicationOptions(expiry_wait_ms_max=60_000))
    mesh["c"].ahead_ms = -mesh.wall_ms
    put(mesh, "a", "milk", 10)
    for _ in range(6):
        pass_by(mesh, TAKEOVER_S)
    assert {0} == set(removed(mesh).values())
    for _ in range(6):
        pass_by(mesh, TAKEOVER_S)
    assert 1 <= sum(removed(mesh).values())


def test_removal_does_not_wait_for_voters_under_memory_pressure() -> None:
    mesh = connected("a", "b", "c")
    expired_in_a_cut(mesh)
    mesh["b"].replica.relieve()
    mesh.advance(1)
    assert 1 == removed(mesh)["b"]


def test_waiting_for_an_unreachable_voter_costs_nothing_between_checks() -> None:
    mesh = connected("a", "b", "c")
    expired_in_a_cut(mesh)
    mesh.advance(0.1)
    expiry = mesh["b"].replica._expiry
    assert 0 == len(expiry._queue)
    assert mesh.wall_ms < mesh["b"].replica._polls.due_ms < NEVER_DUE_MS


def test_poll_in_flight_needs_no_tick_before_its_response() -> None:
    mesh = connected("a", "b")
    put(mesh, "a", "milk", 10)
    mesh.drain()
    mesh.advance(10 + GRACE_S + TAKEOVER_S)  # the request is sent but not delivered
    mesh.advance(3)
    assert [NEVER_DUE_MS] * 2 == [node.replica._polls.due_ms for node in mesh.nodes.values()]


def test_restarted_node_that_had_peers_does_not_remove_entries_alone() -> None:
    mesh = Mesh(("a", "b"))
    mesh.connect("a", "b")
    mesh.enlist("a")
    put(mesh, "a", "milk", 10)
    mesh.drain()
    mesh.disconnect("a", "b")
    mesh["b"].replica.apply(Update(LIST, (), ttl_ms=3_600_000), wall_ms=mesh.wall_ms)
    mesh.restart("a")
    assert ["a"] == mesh["a"].replica.voters("shop")
    for _ in range(10):
        pass_by(mesh, TAKEOVER_S)
    assert 0 == removed(mesh)["a"]
    mesh.connect("a", "b")
    mesh.settle()
    mesh.enlist("b")
    mesh.drain()
    assert [("milk",)] * 2 == mesh.values(LIST)


def test_node_that_lost_its_disk_learns_all_members_before_removing_entries() -> None:
    mesh = Mesh("abc")
    mesh.connect_all()
    mesh.enlist("a", "b")
    mesh.drain()
    rank = mesh["b"].replica._quorum.voters.rank
    key = next(key for key in (LIST._replace(key=f"list {number}") for number in range(99)) if rank(key) == 0)
    put(mesh, "a", "milk", 10, key=key)
    mesh.drain()
    mesh.disconnect("a", "c")
    mesh.disconnect("b", "c")
    mesh["c"].replica.apply(Update(key, (), ttl_ms=3_600_000), wall_ms=mesh.wall_ms)
    mesh.advance(10)
    mesh.restart("b", keep_disk=False)
    mesh.connect("a", "b")
    for _ in range(4):
        pass_by(mesh, 2)
    assert {0} == set(removed(mesh).values())
    mesh.connect("a", "c")
    mesh.connect("b", "c")
    mesh.settle()
    assert [("milk",)] * 3 == mesh.values(key)


def test_node_without_a_voter_list_does_not_remove_expired_entries() -> None:
    mesh = Mesh(("a",))
    put(mesh, "a", "milk", 1)
    pass_by(mesh, 1 + GRACE_S)
    pass_by(mesh, TAKEOVER_S)
    assert {"a": 0} == removed(mesh)

    mesh.enlist("a")
    pass_by(mesh, TAKEOVER_S)
    pass_by(mesh, TAKEOVER_S)
    assert {"a": 1} == removed(mesh)


def test_an_update_with_a_later_expiry_survives_a_removal_that_did_not_see_it() -> None:
    mesh = connected("a", "b")
    put(mesh, "a", "milk", 10)
    mesh.drain()
    mesh.disconnect("a", "b")
    mesh.advance(9)
    put(mesh, "b", "eggs", 100)
    mesh["b"].sync()
    mesh.take_sent("b")
    mesh["a"].replica.relieve()  # so that it does not wait for b
    mesh.advance(1 + GRACE_S + TAKEOVER_S)
    mesh["a"].sync()
    assert 1 == removed(mesh)["a"]
    mesh.connect("a", "b")
    mesh.settle()
    assert [("eggs",)] * 2 == mesh.values(LIST)
    expiries = {mesh[name].replica.expires_ms(LIST) for name in "ab"}
    assert 1 == len(expiries)
    assert None not in expiries


def test_unchanged_expiry_is_rewritten_so_that_the_entry_cannot_outlive_it() -> None:
    mesh = connected("a", "b")
    put(mesh, "a", "milk", 10)
    mesh.drain()
    mesh.disconnect("a", "b")
    put(mesh, "b", "eggs", 1)  # earlier than the stored expiry, which therefore stays
    mesh["b"].sync()
    mesh.take_sent("b")
    mesh.nodes["a"].replica.tick(now_ns=mesh.now_ns, wall_ms=mesh.wall_ms + 60_000)  # a clock that is far ahead
    mesh["a"].sync()
    mesh.connect("a", "b")
    mesh.settle()
    assert {None} != {mesh[name].replica.expires_ms(LIST) for name in "ab"}


def test_a_touch_raises_the_expiry_and_never_lowers_it() -> None:
    mesh = connected("a")
    replica = mesh["a"].replica
    put(mesh, "a", "milk", 10)
    replica.apply(Update(LIST, (), ttl_ms=60_000), wall_ms=mesh.wall_ms)
    assert mesh.wall_ms + 60_000 == replica.expires_ms(LIST)
    replica.apply(Update(LIST, (), ttl_ms=1_000), wall_ms=mesh.wall_ms)
    assert mesh.wall_ms + 60_000 == replica.expires_ms(LIST)


def test_an_entry_that_expired_but_was_raised_elsewhere_is_shown_again() -> None:
    mesh = connected("a", "b")
    put(mesh, "a", "milk", 10)
    mesh.drain()
    mesh["b"].replica.apply(Update(LIST, (), ttl_ms=60_000), wall_ms=mesh.wall_ms)
    mesh["b"].sync()
    late = mesh.take_sent("b")
    mesh.advance(10)
    assert mesh.value("a", LIST) is None
    for message in late:
        mesh.deliver("b", message)
    assert ("milk",) == mesh.value("a", LIST)


def test_update_of_an_expired_entry_starts_from_an_empty_state() -> None:
    mesh = connected("a")
    mesh["a"].replica.apply(Update(STOCK, [increment(5)], ttl_ms=1_000), wall_ms=mesh.wall_ms)
    mesh.advance(1)
    mesh.update("a", STOCK, increment(1))
    assert 1 == mesh.value("a", STOCK)
    assert mesh["a"].replica.expires_ms(STOCK) is None


def test_turn_on_an_expired_entry_sees_no_state() -> None:
    mesh = connected("a")
    put(mesh, "a", "milk", 1)
    mesh.advance(1)
    view = mesh["a"].replica.snapshot(LIST)
    assert () == view.value()
    view.close()


def test_expiry_during_a_turn_does_not_change_its_snapshot() -> None:
    mesh = connected("a")
    put(mesh, "a", "milk", 1)
    view = mesh["a"].replica.snapshot(LIST)
    mesh.advance(1 + GRACE_S)
    assert ("milk",) == view.value()
    mesh["a"].replica.apply(Update(LIST, [add("eggs")], view=view), wall_ms=mesh.wall_ms)
    assert ("eggs", "milk") == view.value()
    view.close()
    assert ("eggs",) == mesh.value("a", LIST)


def test_expiry_survives_a_restart() -> None:
    mesh = connected("a")
    put(mesh, "a", "milk", 10)
    mesh["a"].sync()
    mesh.restart("a")
    assert ("milk",) == mesh.value("a", LIST)
    mesh.advance(10)
    assert mesh.value("a", LIST) is None


def test_entry_that_expired_while_a_node_was_down_is_hidden_after_its_restart() -> None:
    mesh = connected("a")
    put(mesh, "a", "milk", 10)
    mesh["a"].sync()
    mesh.now_ns += 11_000_000_000
    mesh.restart("a")
    assert mesh.value("a", LIST) is None


def test_each_update_of_a_key_with_a_rule_renews_its_expiry() -> None:
    mesh = connected("a", options=ReplicationOptions(ttl_rules=(("li?t", 5_000), ("*", 1_000))))
    put(mesh, "a", "milk", None)
    assert mesh.wall_ms + 5_000 == mesh["a"].replica.expires_ms(LIST)
    mesh.advance(3)
    view = mesh["a"].replica.snapshot(LIST)
    mesh["a"].replica.apply(Update(LIST, [add("eggs")], view=view), wall_ms=mesh.wall_ms)
    assert ("eggs", "milk") == view.value()
    view.close()
    assert mesh.wall_ms + 5_000 == mesh["a"].replica.expires_ms(LIST)


def test_ttl_rules_skip_mesh_entries_and_types_that_cannot_be_removed() -> None:
    mesh = connected("a", options=ReplicationOptions(ttl_rules=(("*", 1_000),)))
    rights = EntryKey("shop", "rights", "BoundedCounter")
    mesh.update("a", rights, increment(5))
    assert mesh["a"].replica.expires_ms(rights) is None
    mesh.advance(5)
    assert ["a"] == mesh["a"].replica.voters("shop")
    entry = mesh["a"].replica.read(rights)
    assert entry is not None


def test_a_batch_gives_each_of_its_entries_an_expiry_in_the_same_event() -> None:
    mesh = connected("a", "b")
    lines, total = EntryKey("shop", "{o}/lines", "ORSet"), EntryKey("shop", "{o}/total", "PNCounter")
    result = mesh["a"].replica.apply(
        Update(lines, [add("milk")], [(total, [increment(3)])], ttl_ms=5_000), wall_ms=mesh.wall_ms
    )
    assert result.event is not None
    assert (1, 4) == (result.event.first, result.event.last)
    mesh.drain()
    mesh.advance(5)
    assert [None, None] == [mesh.value("b", key) for key in (lines, total)]


@pytest.mark.parametrize("ttl_ms", [-1, TTL_MS_MAX + 1])
def test_a_ttl_out_of_bounds_is_refused_and_changes_nothing(ttl_ms: int) -> None:
    mesh = connected("a")
    with pytest.raises(LimitExceeded):
        mesh["a"].replica.apply(Update(LIST, [add("milk")], ttl_ms=ttl_ms), wall_ms=mesh.wall_ms)
    assert mesh.value("a", LIST) is None


def test_a_ttl_for_rights_that_cannot_be_removed_is_refused() -> None:
    mesh = connected("a")
    rights = EntryKey("shop", "rights", "BoundedCounter")
    with pytest.raises(TtlInvalid, match="leave the ttl out"):
        mesh["a"].replica.apply(Update(rights, [increment(5)], ttl_ms=1_000), wall_ms=mesh.wall_ms)
    assert mesh.value("a", rights) is None


def test_entry_with_the_longest_allowed_key_expires() -> None:
    mesh = connected("a", "b", "c")
    key = EntryKey("shop", "k" * KEY_BYTES_MAX, "ORSet")
    mesh.disconnect("a", "c")
    mesh.disconnect("b", "c")
    put(mesh, "a", "milk", 60, key=key)
    mesh.drain()
    mesh.advance(0.1)  # b flushes its deferred writes
    mesh.drain()
    mesh.restart("b")
    mesh.connect("b", "c")
    mesh.settle()
    assert [("milk",)] * 3 == mesh.values(key), "the entry survives a push, a restart and a repair"
    mesh.advance(60)
    assert [None] * 3 == mesh.values(key)
    with pytest.raises(LimitExceeded):
        put(mesh, "a", "milk", 60, key=key._replace(key="k" * (KEY_BYTES_MAX + 1)))


def test_entry_leaves_the_queue_of_every_node_when_its_expiry_is_removed() -> None:
    mesh = connected("a", "b")
    put(mesh, "a", "milk", 86_400)
    mesh.drain()
    put(mesh, "a", "milk", 0)
    mesh.drain()
    assert [0, 0] == [len(mesh[name].replica._expiry._queue) for name in "ab"]


def test_the_queue_does_not_grow_with_updates() -> None:
    mesh = connected("a")
    for _ in range(100):
        put(mesh, "a", "milk", 10)
        mesh.advance(0.01)
    assert 1 == len(mesh["a"].replica._expiry._queue)
    assert 1 == len(mesh["a"].replica._expiry)


def test_expiry_entry_is_hidden_from_users() -> None:
    mesh = connected("a")
    put(mesh, "a", "milk", 10)
    assert [LIST] == [view.key for view in mesh["a"].replica.entries("shop")]
    assert mesh["a"].replica.shard_of(LIST) == mesh["a"].replica.shard_of(expiry_key(LIST))


def test_removing_an_expired_entry_keeps_other_types_under_its_key() -> None:
    mesh = connected("a")
    other = EntryKey("shop", "list", "PNCounter")
    mesh.update("a", other, Operation("increment", (2,)))
    put(mesh, "a", "milk", 1)
    mesh.advance(1 + GRACE_S)
    mesh.advance(1)
    assert 1 == removed(mesh)["a"]
    assert 2 == mesh.value("a", other)


def test_ttl_of_zero_clears_the_expiry() -> None:
    mesh = connected("a", "b")
    put(mesh, "a", "milk", 10)
    mesh["a"].replica.apply(Update(LIST, (), ttl_ms=NO_EXPIRY_MS), wall_ms=mesh.wall_ms)
    mesh.drain()
    assert [None, None] == [mesh[name].replica.expires_ms(LIST) for name in "ab"]
    mesh.advance(60)
    assert [("milk",)] * 2 == mesh.values(LIST)


@pytest.mark.parametrize("operations", [[add("milk")], []], ids=["write", "touch"])
@pytest.mark.parametrize("wait_s", [1, 30], ids=["time ahead", "time passed"])
def test_ttl_of_zero_outlives_a_concurrent_expiry_time(operations: list[Operation], wait_s: int) -> None:
    mesh = connected("a", "b")
    mesh.disconnect("a", "b")
    put(mesh, "b", "old", 10)
    pass_by(mesh, wait_s)
    put(mesh, "a", "milk", None)
    mesh["a"].replica.apply(Update(LIST, operations, ttl_ms=NO_EXPIRY_MS), wall_ms=mesh.wall_ms)
    mesh.connect_all()
    for _ in range(3):
        pass_by(mesh, 20)
    assert [("milk", "old")] * 2 == [tuple(sorted(value or ())) for value in mesh.values(LIST)]


def test_later_ttl_replaces_a_ttl_of_zero() -> None:
    mesh = connected("a")
    put(mesh, "a", "milk", 0)
    put(mesh, "a", "bread", 10)
    mesh.advance(10)
    assert mesh.value("a", LIST) is None


@pytest.mark.parametrize("ttl_ms", [None, NO_EXPIRY_MS])
@pytest.mark.parametrize("removal", [Operation("clear"), Operation("remove", ("milk",))], ids=lambda each: each.name)
def test_emptied_entry_leaves_nothing_of_its_ttl_of_zero(removal: Operation, ttl_ms: int | None) -> None:
    mesh = connected("a", "b")
    put(mesh, "a", "milk", 0)
    mesh.drain()
    mesh["b"].replica.apply(Update(LIST, [removal], ttl_ms=ttl_ms), wall_ms=mesh.wall_ms)
    mesh.drain()
    for name in "ab":
        assert [] == [entry.key for entry in mesh.shard(name, LIST).entries if not entry.is_bottom]


def test_clearing_an_absent_expiry_creates_no_event() -> None:
    mesh = connected("a")
    result = mesh["a"].replica.apply(Update(LIST, (), ttl_ms=NO_EXPIRY_MS), wall_ms=mesh.wall_ms)
    assert result.event is None


def test_refused_update_with_a_ttl_leaves_neither_an_entry_nor_an_expiry() -> None:
    mesh = connected("a")
    put(mesh, "a", "milk", None)  # creates the shard
    key = LIST._replace(type_name="PNCounter")
    with pytest.raises(InvalidOperation):
        mesh["a"].replica.apply(Update(key, [increment(), add("milk")], ttl_ms=1_000), wall_ms=mesh.wall_ms)
    assert [] == [entry.key for entry in mesh.shard("a", LIST).entries if entry.key in (key, expiry_key(key))]
    assert mesh["a"].replica.expires_ms(key) is None


@pytest.mark.parametrize("is_partitioned", [False, True])
def test_fast_clock_removes_nothing_under_memory_pressure(is_partitioned: bool) -> None:
    mesh = connected("a", "b", "c")
    put(mesh, "a", "milk", 3_600)
    mesh.drain()
    pass_by(mesh, 1)
    for peer in "ac" if is_partitioned else "":
        mesh.disconnect("b", peer)
    mesh["b"].ahead_ms = 86_400_000
    for _ in range(3):
        mesh["b"].replica.relieve()
        pass_by(mesh, TAKEOVER_S)
    assert 0 == removed(mesh)["b"]


def test_node_without_a_majority_since_its_start_removes_entries_only_under_memory_pressure() -> None:
    mesh = connected("a", "b", "c", options=ReplicationOptions(expiry_wait_ms_max=60_000))
    expired_in_a_cut(mesh)
    mesh.restart("a")
    for _ in range(12):
        pass_by(mesh, TAKEOVER_S)
    assert 0 == removed(mesh)["a"]
    mesh["a"].replica.relieve()
    for _ in range(3):
        pass_by(mesh, TAKEOVER_S)
    assert 1 == removed(mesh)["a"]
