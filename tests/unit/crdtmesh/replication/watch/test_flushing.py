"""A flush finds the point at which a watch has delivered all earlier changes."""

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.watch import watches
from tests.unit.crdtmesh.replication.watchers import Desk, Reader, put


def test_hurried_watch_delivers_earlier_changes_despite_its_interval_and_later_changes(monkeypatch):
    monkeypatch.setattr(watches, "BATCH_EVENTS_MAX", 2)
    desk, reader = Desk(), Reader()
    watch = desk.open(interval_ms=60_000)
    desk.read_all(watch, reader)
    keys = [EntryKey("shop", str(number), "LWWMap") for number in range(5)]
    for key in keys:
        desk.update(key, put("round", 0))
    desk.sync()

    reads = watch.hurry()
    for round_number in range(1, 4):
        assert watch.reads < reads
        desk.update(keys[0], put("round", round_number))
        desk.sync()
        assert not watch.has_delivered(watch.last_seq)
        desk.read(watch, reader)

    assert watch.reads >= reads
    assert watch.has_delivered(watch.last_seq)
    assert set(keys) == set(reader.shown)
