"""How a watch describes the change of a set, a map or a Yjs document."""

from __future__ import annotations

import pytest

from crdtmesh.crdts import registry
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.parts import KEYED, SETS
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.watch.differences import (
    DocumentDifference,
    KeyChange,
    MapDifference,
    SetDifference,
)
from crdtmesh.replication.watch.subscription import WatchKind
from tests.unit.crdtmesh.replication.mesh import LIST, Mesh, add, remove
from tests.unit.crdtmesh.replication.watchers import SETTINGS, Desk, Reader, one, put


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


@pytest.mark.parametrize("name", sorted(SETS | KEYED))
def test_the_types_with_differences_read_as_sequences_and_maps(name: str) -> None:
    data_type = registry.get(name)
    assert (dict if name in KEYED else tuple) is type(data_type.value(data_type.bottom()))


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
