"""Which entries a watch shows, and when."""

from __future__ import annotations

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.watch.differences import (
    SetDifference,
)
from crdtmesh.replication.watch.subscription import Selection, SnapshotReason, WatchKind
from crdtmesh.replication.watch.watches import BATCH_EVENTS_MAX
from tests.unit.crdtmesh.replication.mesh import LIST, STOCK, Mesh, add, connected, increment, remove
from tests.unit.crdtmesh.replication.watchers import Desk, Reader, one

# --- the snapshot


def test_watch_starts_with_a_snapshot_and_continues_with_changes() -> None:
    desk, reader = Desk(), Reader()
    desk.update(STOCK, increment(5))
    watch = desk.open()
    desk.read_all(watch, reader)
    assert {STOCK: 5} == reader.shown
    assert reader.is_complete
    assert [SnapshotReason.FIRST] == reader.reasons
    reader.take_events()
    desk.update(STOCK, increment(2))
    desk.read_all(watch, reader)
    [event] = reader.events
    assert (WatchKind.CHANGED, STOCK, 7, 5) == (event.kind, event.key, event.new, event.old)


def test_large_entry_is_compared_only_when_its_event_is_resolved() -> None:
    desk, reader = Desk(), Reader()
    desk.update(LIST, *(add(f"element {number}, a text as people write them") for number in range(1_000)))
    watch = desk.open(one(LIST))
    desk.read_all(watch, reader)
    assert 1_000 == len(reader.shown[LIST])
    desk.update(LIST, add("one more"))
    desk.sync()
    [batch] = watch.queue
    assert not batch.is_resolved
    [event] = batch.resolved().events
    assert SetDifference(("one more",), ()) == event.difference

    desk.read_all(watch, reader)
    desk.update(LIST, add("one more"))  # a new dot, but the same value
    desk.sync()
    [batch] = watch.queue
    assert batch.resolved().is_empty


def test_a_key_without_state_is_absent_and_its_first_state_is_a_change_from_nothing() -> None:
    desk, reader = Desk(), Reader()
    watch = desk.open(one(STOCK))
    desk.read_all(watch, reader)
    assert [WatchKind.ABSENT] == [event.kind for event in reader.take_events()]
    assert reader.is_complete
    desk.update(STOCK, increment())
    desk.read_all(watch, reader)
    [event] = reader.events
    assert (WatchKind.CHANGED, 1, False) == (event.kind, event.new, event.had)


def test_a_prefix_without_state_is_an_empty_snapshot() -> None:
    desk, reader = Desk(), Reader()
    desk.read_all(desk.open(), reader)
    assert reader.is_complete
    assert [] == reader.events


def test_a_key_without_type_shows_all_its_types() -> None:
    desk, reader = Desk(), Reader()
    other = EntryKey("shop", "stock", "GCounter")
    desk.update(STOCK, increment(5))
    desk.update(other, increment(6))
    desk.update(LIST, add("milk"))
    desk.read_all(desk.open(Selection(system="shop", key="stock")), reader)
    assert {STOCK: 5, other: 6} == reader.shown


def test_prefix_and_type_select_changes_too() -> None:
    desk, reader = Desk(), Reader()
    watch = desk.open(Selection(system="shop", prefix="l", type_name="ORSet"))
    desk.read_all(watch, reader)
    for key in (LIST, EntryKey("shop", "list", "GSet"), EntryKey("shop", "a", "ORSet"), EntryKey("x", "list", "ORSet")):
        desk.update(key, add("milk"))
    desk.read_all(watch, reader)
    assert {LIST: ("milk",)} == reader.shown


@pytest.mark.slow
def test_a_big_snapshot_comes_in_batches_of_bounded_size_and_changes_wait_behind_it() -> None:
    desk, reader = Desk(), Reader()
    keys = [EntryKey("shop", f"key{number:04}", "PNCounter") for number in range(2 * BATCH_EVENTS_MAX + 1)]
    for key in keys:
        desk.update(key, increment())
    watch = desk.open()
    desk.sync()
    assert BATCH_EVENTS_MAX == len(watch.queue[0].events)
    desk.update(keys[0], increment())
    desk.update(keys[-1], increment())
    desk.update(STOCK, increment())
    desk.read_all(watch, reader)
    kinds = [event.kind for event in reader.events]
    assert [WatchKind.PRESENT] * len(keys) + [WatchKind.CHANGED] * 2 == kinds
    assert desk.state() == reader.shown


@pytest.mark.parametrize("route", ["local", "push", "repair"])
@pytest.mark.parametrize("has_state", [False, True])
@pytest.mark.parametrize("is_trigger", [False, True])
def test_only_a_trigger_reports_a_change_that_was_undone(route, has_state, is_trigger):
    mesh = Mesh("ab") if route == "repair" else connected("ab")
    desk = Desk(mesh=mesh)
    desk.update(LIST if has_state else STOCK, add("milk") if has_state else increment())
    mesh.drain()
    desk.sync()
    watch = desk.open(Selection(system=LIST.system, key=LIST.key, is_trigger=is_trigger))
    desk.sync()
    desk.watches.advance(watch)

    for operation in (add("tea"), remove("tea")):
        mesh.update("a" if route == "local" else "b", LIST, operation)
    if route == "repair":
        mesh.drain()
        mesh.connect_all()
    mesh.advance()
    mesh.settle()
    desk.sync()

    assert is_trigger == bool(watch.queue)


# --- the disk


def test_nothing_is_shown_before_it_is_on_disk() -> None:
    desk = Desk()
    watch = desk.open(one(STOCK))
    desk.read_all(watch, Reader())
    desk.update(STOCK, increment())
    desk.turn()
    desk.turn()
    assert not watch.queue
    desk.sync()
    assert 1 == len(watch.queue)


def test_disk_failure_ends_the_watch_without_showing_lost_state() -> None:
    desk = Desk()
    watch = desk.open(one(STOCK))
    desk.read_all(watch, Reader())
    desk.update(STOCK, increment())
    desk.turn()
    desk.node.replica.persist_failed(desk.node.unsynced[-1].seq, "disk full")
    desk.turn()
    assert ("storage_failed", "disk full") == (watch.end, watch.detail)
    assert not watch.queue
    assert watch in desk.ready


# --- pace


def test_changes_within_the_interval_come_together_and_are_not_called_lagged() -> None:
    desk, reader = Desk(), Reader()
    watch = desk.open(interval_ms=50)
    desk.read_all(watch, reader)
    desk.update(STOCK, increment())
    desk.read_all(watch, reader)
    assert {} == reader.shown, "the interval since the snapshot has not passed yet"
    desk.update(STOCK, increment())
    desk.advance_ms(50)
    desk.read_all(watch, reader)
    assert [(2, False)] == [(event.new, event.is_lagged) for event in reader.events]
    desk.advance_ms(50)
    desk.update(STOCK, increment())
    desk.read_all(watch, reader)
    assert {STOCK: 3} == reader.shown, "after an idle interval, a change is sent at once"


@pytest.mark.slow
def test_changes_that_are_too_many_for_one_batch_come_without_a_pause() -> None:
    desk, reader = Desk(), Reader()
    watch = desk.open(interval_ms=50)
    desk.read_all(watch, reader)
    desk.advance_ms(50)
    for number in range(2 * BATCH_EVENTS_MAX + 1):
        desk.update(EntryKey("shop", f"item{number}", "GCounter"), increment())
    desk.read_all(watch, reader)
    assert len(reader.shown) == 2 * BATCH_EVENTS_MAX + 1


def test_slow_reader_gets_one_merged_change_that_is_marked_as_lagged() -> None:
    desk, reader = Desk(), Reader()
    watch = desk.open()
    desk.read_all(watch, reader)
    for _ in range(100):
        desk.update(STOCK, increment())
        desk.sync()
    assert 1 == len(watch.queue)
    desk.update(LIST, add("milk"))
    desk.read_all(watch, reader)
    assert [(STOCK, False), (STOCK, True), (LIST, False)] == [(event.key, event.is_lagged) for event in reader.events]
    assert desk.state() == reader.shown


def test_one_slow_reader_holds_up_no_other() -> None:
    desk, reader = Desk(), Reader()
    slow, watch = desk.open(), desk.open()
    for _ in range(10):
        desk.update(STOCK, increment())
        desk.read_all(watch, reader)
    assert desk.state() == reader.shown
    assert 1 == len(slow.queue)


# --- peers and selections


def test_changes_from_peers_are_shown() -> None:
    mesh = Mesh("ab")
    mesh.connect_all()
    desk, reader = Desk(mesh=mesh), Reader()
    watch = desk.open()
    desk.read_all(watch, reader)
    mesh.update("b", LIST, add("milk"))
    mesh.drain()
    desk.read_all(watch, reader)
    assert {LIST: ("milk",)} == reader.shown


def test_early_reader_sees_changes_of_peers_at_once_and_waits_for_local_commits() -> None:
    mesh = Mesh("ab")
    mesh.connect_all()
    desk = Desk(mesh=mesh)
    early, other = desk.open(one(LIST), is_early=True), desk.open(one(LIST))
    readers = [(early, Reader()), (other, Reader())]
    for watch, reader in readers:
        desk.read_all(watch, reader)
    mesh.update("b", LIST, add("milk"))
    mesh["b"].sync(now_ns=mesh.now_ns)
    for message in mesh.take_sent("b"):
        mesh.deliver("b", message)
    desk.turn()
    assert (1, 0) == (len(early.queue), len(other.queue))

    for watch, reader in readers:
        desk.read_all(watch, reader)
    desk.update(LIST, add("tea"))
    desk.turn()
    assert (0, 0) == (len(early.queue), len(other.queue))
    desk.sync()
    assert (1, 1) == (len(early.queue), len(other.queue))


def test_companion_entries_are_not_shown() -> None:
    selection = Selection(system="shop")
    assert selection.has(EntryKey("shop", "list", "ORSet"))
    assert not selection.has(EntryKey("shop", "list\0operations", "ORSet"))


def test_latest_only_reader_gets_whole_values_and_the_node_stores_none() -> None:
    desk = Desk()
    text = EntryKey("shop", "note", "LWWRegister")
    desk.update(LIST, add("a" * 1_000))
    desk.update(text, Operation("set", ("b" * 100_000,)))
    watch = desk.open(Selection(system="shop", is_latest=True), interval_ms=0)
    latest: list[tuple[WatchKind, EntryKey, PlainValue, PlainValue]] = []

    def read() -> None:
        desk.sync()
        while watch.queue:
            latest.extend((event.kind, event.key, event.new, event.old) for event in watch.queue[0].resolved().events)
            desk.watches.advance(watch)
            desk.sync()

    read()
    assert [(WatchKind.PRESENT, LIST, ("a" * 1_000,), None), (WatchKind.PRESENT, text, "b" * 100_000, None)] == latest
    latest.clear()
    desk.update(LIST, add("c"))
    desk.update(text, Operation("set", ("d" * 100_000,)))
    read()
    assert {(LIST, ("c", "a" * 1_000)), (text, "d" * 100_000)} == {(key, new) for _, key, new, _ in latest}
    latest.clear()
    desk.update(text, Operation("clear"))
    read()
    assert [(WatchKind.DELETED, text, None, None)] == latest
    assert sum(each.size_bytes for each in watch.shown.values()) < 1_000


def test_changes_of_one_tick_stay_in_one_batch_when_watches_exceed_the_read_limit(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("crdtmesh.replication.watch.watches.READS_PER_TICK_MAX", 3)
    desk = Desk()
    watches = [desk.open(), desk.open()]
    for watch in watches:
        desk.read_all(watch, Reader())
    desk.update(STOCK, increment())
    desk.update(LIST, add("milk"))
    desk.sync()
    assert [2, 2] == [len(watch.queue[0].events) for watch in watches]
