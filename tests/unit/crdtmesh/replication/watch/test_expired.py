"""What a watch shows of expired entries."""

from __future__ import annotations

from crdtmesh.replication.update import Update
from crdtmesh.replication.watch.subscription import WatchKind
from tests.unit.crdtmesh.replication.mesh import LIST, add, remove
from tests.unit.crdtmesh.replication.watchers import Desk, Reader


def expiring(desk: Desk) -> None:
    desk.node.replica.apply(Update(LIST, [add("milk")], ttl_ms=2_000), wall_ms=desk.mesh.wall_ms)


def test_expired_entry_is_reported_as_deleted_by_expiry() -> None:
    desk, reader = Desk(), Reader()
    expiring(desk)
    watch = desk.open()
    desk.read_all(watch, reader)
    reader.take_events()
    desk.mesh.advance(3)
    desk.read_all(watch, reader)
    [event] = reader.take_events()
    assert (WatchKind.DELETED, LIST, ("milk",), True) == (event.kind, event.key, event.old, event.is_expired)
    desk.mesh.advance(60)
    desk.read_all(watch, reader)
    assert [] == reader.events


def test_slow_reader_learns_of_the_expiry_even_after_the_removal() -> None:
    desk, reader = Desk(), Reader()
    expiring(desk)
    watch = desk.open(interval_ms=30_000)
    desk.read_all(watch, reader)
    reader.take_events()
    for _ in range(20):
        desk.mesh.advance(3)
        desk.sync()
    desk.read_all(watch, reader)
    [event] = reader.events
    assert (WatchKind.DELETED, True) == (event.kind, event.is_expired)


def test_an_entry_that_somebody_removed_in_time_has_not_expired() -> None:
    desk, reader = Desk(), Reader()
    expiring(desk)
    watch = desk.open()
    desk.read_all(watch, reader)
    reader.take_events()
    desk.update(LIST, remove("milk"))
    desk.read_all(watch, reader)
    [event] = reader.events
    assert (WatchKind.DELETED, False) == (event.kind, event.is_expired)


def test_entry_recreated_after_expiry_is_deleted_like_any_other() -> None:
    desk, reader = Desk(), Reader()
    expiring(desk)
    watch = desk.open(interval_ms=5_000)
    desk.read_all(watch, reader)
    desk.mesh.advance(3)
    desk.sync()
    desk.update(LIST, add("eggs"))
    desk.mesh.advance(5)
    desk.read_all(watch, reader)
    reader.take_events()
    desk.update(LIST, remove("eggs"))
    desk.mesh.advance(6)
    desk.read_all(watch, reader)
    [event] = reader.events
    assert (WatchKind.DELETED, False) == (event.kind, event.is_expired)
