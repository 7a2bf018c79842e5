"""What a watch shows, and the limits on its cost."""

from __future__ import annotations

import pytest

from crdtmesh.crdts import registry
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.watch.differences import (
    MAPS,
    SETS,
    DocumentDifference,
    KeyChange,
    MapDifference,
    SetDifference,
)
from crdtmesh.replication.watch.subscription import Selection, SnapshotReason, WatchKind
from crdtmesh.replication.watch.watches import BATCH_EVENTS_MAX, INTERVAL_MS_MAX, WatchOptions, WatchRefused
from tests.unit.crdtmesh.replication.mesh import LIST, STOCK, Mesh, add, increment, remove
from tests.unit.crdtmesh.replication.watchers import Desk, Reader

SETTINGS = EntryKey("shop", "settings", "LWWMap")


def one(key: EntryKey) -> Selection:
    return Selection(system=key.system, key=key.key, type_name=key.type_name)


def put(key: str, value: object) -> Operation:
    return Operation("put", (key, value))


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


# --- differences


def test_set_events_list_added_and_removed_elements() -> None:
    desk, reader = Desk(), Reader()
    desk.update(LIST, add("milk"), add(1))
    watch = desk.open()
    desk.read_all(watch, reader)
    desk.update(LIST, remove("milk"), add("eggs"), add(True))
    desk.read_all(watch, reader)
    difference = reader.events[-1].difference
    assert isinstance(difference, SetDifference)
    assert {"eggs", True} == set(difference.added)
    assert ("milk",) == difference.removed


def test_map_events_list_added_removed_and_changed_keys() -> None:
    desk, reader = Desk(), Reader()
    desk.update(SETTINGS, put("theme", "dark"), put("size", 1), put("lang", None))
    watch = desk.open()
    desk.read_all(watch, reader)
    desk.update(SETTINGS, put("size", 1.0), put("new", None), Operation("remove", ("theme",)))
    desk.read_all(watch, reader)
    difference = reader.events[-1].difference
    assert isinstance(difference, MapDifference)
    assert {
        KeyChange("theme", True, "dark", False, None),
        KeyChange("size", True, 1, True, 1.0),
        KeyChange("new", False, None, True, None),
    } == set(difference.keys)
    [size] = [change for change in difference.keys if change.key == "size"]
    assert (int, float) == (type(size.old), type(size.new))


def test_deletion_shows_the_old_value_and_the_key_can_be_recreated() -> None:
    desk, reader = Desk(), Reader()
    desk.update(LIST, add("milk"))
    watch = desk.open()
    desk.read_all(watch, reader)
    desk.update(LIST, remove("milk"))
    desk.read_all(watch, reader)
    assert (WatchKind.DELETED, ("milk",)) == (reader.events[-1].kind, reader.events[-1].old)
    desk.update(LIST, add("milk"))
    desk.read_all(watch, reader)
    assert {LIST: ("milk",)} == reader.shown


@pytest.mark.parametrize("name", sorted(SETS | MAPS))
def test_the_types_with_differences_read_as_sequences_and_maps(name: str) -> None:
    data_type = registry.get(name)
    assert (dict if name in MAPS else tuple) is type(data_type.value(data_type.bottom()))


def test_document_change_has_the_new_content_and_the_whole_document_on_request() -> None:
    desk, reader = Desk(), Reader()
    key = EntryKey("shop", "letter", "YDocument")
    first, second = (b"\x01\x01" + bytes([client]) + b"\x00\x04\x01\x01t\x02hi\x00" for client in (1, 2))
    desk.update(key, Operation("merge", (first,)))
    watch = desk.open()
    desk.read_all(watch, reader)
    assert {key: first} == reader.shown
    desk.update(key, Operation("merge", (second,)))
    desk.read_all(watch, reader)
    event = reader.events[-1]
    assert (WatchKind.CHANGED, second) == (event.kind, event.new)
    assert isinstance(event.difference, DocumentDifference)
    assert event.difference.old is not None
    assert first == event.difference.old.whole()
    assert event.difference.new.whole() == desk.node.replica.read(key).value()
    desk.update(key, Operation("clear"))
    desk.read_all(watch, reader)
    assert {} == reader.shown


def test_own_change_of_a_reader_is_not_reported_until_another_change_arrives() -> None:
    desk, reader = Desk(), Reader()
    key = EntryKey("shop", "letter", "YDocument")
    first, own, other = (
        Operation("merge", (b"\x01\x01" + bytes([client]) + b"\x00\x04\x01\x01t\x02hi\x00",)) for client in (1, 2, 3)
    )
    desk.update(key, first)
    watch = desk.open(one(key))
    desk.read_all(watch, reader)
    reader.take_events()
    desk.update(key, own)
    watch.own.add(desk.node.replica.read(key).version)
    desk.read_all(watch, reader)
    assert [] == reader.take_events()
    desk.update(key, other)
    desk.read_all(watch, reader)
    assert [2] == [event.new.count(b"hi") for event in reader.take_events() if isinstance(event.new, bytes)]
    assert not watch.own


@pytest.mark.parametrize("is_restarted", [False, True])
def test_reencoded_document_is_not_reported_again(*, is_restarted: bool) -> None:
    mesh = Mesh("a", options=ReplicationOptions(shards=1, checkpoint_log_rows=1))
    desk, reader = Desk(mesh=mesh), Reader()
    key = EntryKey("shop", "letter", "YDocument")

    def typed(client: int) -> Operation:
        return Operation("merge", (b"\x01\x01" + bytes([client]) + b"\x00\x04\x01\x01t\x02hi\x00",))

    for client in range(1, 9):
        desk.update(key, typed(client))
    if is_restarted:  # the entry is then an undecoded row
        for _ in range(10):
            mesh.advance()
            desk.sync()
        mesh.restart("a")
        desk = Desk(mesh=mesh)
    watch = desk.open()
    desk.read_all(watch, reader)
    reader.take_events()
    desk.update(key, Operation("rewrite"))
    entry = desk.node.replica.read(key)
    assert entry is not None
    assert 1 == len(entry.store.live)
    desk.read_all(watch, reader)
    assert [] == reader.take_events()
    desk.update(key, typed(9))
    desk.read_all(watch, reader)
    assert [*typed(9).arguments] == [event.new for event in reader.take_events()]


def test_document_rewrite_that_replaces_shown_items_is_flagged() -> None:
    key = EntryKey("shop", "letter", "YDocument")
    told = set()
    for seed in range(1, 9):
        desk, reader = Desk(mesh=Mesh("ab", seed=seed)), Reader()
        for name, word in (("a", b"hi"), ("b", b"no")):
            update = b"\x01\x01\x07\x00\x04\x01\x01t\x02" + word + b"\x00"
            desk.mesh.update(name, key, Operation("merge", (update,)))
        watch = desk.open()
        desk.read_all(watch, reader)
        desk.mesh.connect("a", "b")
        for _ in range(5):
            desk.advance_ms(1_000)
            for node in desk.mesh.nodes.values():
                node.replica.tick(now_ns=desk.mesh.now_ns, wall_ms=desk.mesh.wall_ms)
            desk.mesh.drain()
        before = reader.shown[key]
        desk.read_all(watch, reader)
        assert isinstance(reader.events[-1].difference, DocumentDifference)
        assert reader.events[-1].difference.is_rewritten == (before != desk.mesh.value("a", key))
        assert desk.mesh.value("a", key) == desk.mesh.value("b", key)
        told.add(reader.events[-1].difference.is_rewritten)
    assert {True, False} == told


def test_a_change_that_leaves_the_value_as_it_was_is_not_shown() -> None:
    desk, reader = Desk(), Reader()
    desk.update(LIST, add("milk"))
    watch = desk.open()
    desk.read_all(watch, reader)
    reader.take_events()
    desk.update(LIST, remove("milk"), add("milk"))
    desk.read_all(watch, reader)
    assert [] == reader.events


# --- pace


def test_changes_within_the_interval_come_together_and_are_not_called_lagged() -> None:
    desk, reader = Desk(), Reader()
    watch = desk.open(interval_ms=50)
    desk.read_all(watch, reader)
    desk.update(STOCK, increment())
    desk.read_all(watch, reader)
    assert {} == reader.shown, "the snapshot was just sent"
    desk.update(STOCK, increment())
    desk.advance_ms(50)
    desk.read_all(watch, reader)
    assert [(2, False)] == [(event.new, event.is_lagged) for event in reader.events]
    desk.advance_ms(50)
    desk.update(STOCK, increment())
    desk.read_all(watch, reader)
    assert {STOCK: 3} == reader.shown, "after a pause a change leaves at once"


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


# --- bounds


def test_readers_beyond_the_limit_are_refused_and_disconnected_readers_are_evicted() -> None:
    desk = Desk(options=WatchOptions(watches_max=2))
    first = desk.open()
    desk.open()
    with pytest.raises(WatchRefused, match="2 watches") as refused:
        desk.open()
    assert refused.value.is_limit
    desk.watches.park(first, now_ns=0)
    desk.open()
    assert 2 == len(desk.watches)


def test_a_selection_of_too_many_entries_is_refused_and_one_that_grows_too_big_ends() -> None:
    desk = Desk(options=WatchOptions(keys_max=4))
    watch = desk.open()
    for number in range(9):
        desk.update(EntryKey("shop", f"key{number}", "PNCounter"), increment())
    with pytest.raises(WatchRefused) as refused:
        desk.open()
    assert refused.value.is_limit
    desk.turn()
    assert "limit_reached" == watch.end
    assert 0 == desk.watches.held_bytes


def test_watches_over_the_memory_limit_end_after_disconnected_watches_are_evicted() -> None:
    desk = Desk(options=WatchOptions(held_bytes_max=15_000))
    desk.update(LIST, add("x" * 3_000))
    away = desk.open()
    desk.sync()
    desk.watches.park(away, now_ns=0)
    watch = desk.open()
    desk.sync()
    assert watch.end is None
    assert 1 == len(desk.watches)
    third = desk.open()
    desk.sync()
    assert "limit_reached" == third.end
    assert watch.end is None


def test_memory_limit_ends_a_watch_and_never_causes_a_refusal_for_too_many_watches() -> None:
    desk = Desk(options=WatchOptions(held_bytes_max=15_000))
    desk.update(LIST, add("x" * 3_000))
    watches = []
    for _ in range(5):
        watches.append(desk.open())
        desk.sync()
        assert desk.watches.held_bytes <= 15_000
    assert [False] + [True] * 4 == ["memory limit" in watch.detail for watch in watches]


def test_large_strings_count_with_their_real_size() -> None:
    desk, reader = Desk(options=WatchOptions(held_bytes_max=2_000_000)), Reader()
    desk.update(SETTINGS, put("notes", "x" * 100_000))
    watch = desk.open()
    desk.read_all(watch, reader)
    desk.update(SETTINGS, put("notes", "y" * 100_000))
    desk.read_all(watch, reader)
    assert watch.end is None
    assert {SETTINGS: {"notes": "y" * 100_000}} == reader.shown


def test_small_entry_is_not_offloaded_however_often_it_changed() -> None:
    desk, reader = Desk(options=WatchOptions(held_bytes_max=50_000)), Reader()
    for _ in range(2):
        desk.update(STOCK, *[increment()] * 600)
        desk.update(SETTINGS, *[put("size", number) for number in range(600)])
        desk.update(LIST, *[each("milk") for _ in range(300) for each in (add, remove)], add("eggs"))
        watch = desk.open()
        desk.read_all(watch, reader)
        assert watch.end is None
    assert {STOCK: 1_200, SETTINGS: {"size": 599}, LIST: ("eggs",)} == reader.shown


def test_held_bytes_are_released_completely() -> None:
    desk, reader = Desk(), Reader()
    watch = desk.open()
    for number in range(50):
        desk.update(LIST, add(number))
        desk.update(STOCK, increment())
        desk.read_all(watch, reader)
    assert desk.watches.held_bytes == watch.held_bytes > 0
    desk.watches.park(watch, now_ns=0)
    desk.advance_ms(60_000)
    desk.sync()
    assert 0 == desk.watches.held_bytes


@pytest.mark.parametrize("interval_ms", [-1, INTERVAL_MS_MAX + 1])
def test_an_interval_out_of_bounds_is_refused(interval_ms: int) -> None:
    with pytest.raises(WatchRefused):
        Desk().open(interval_ms=interval_ms)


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
