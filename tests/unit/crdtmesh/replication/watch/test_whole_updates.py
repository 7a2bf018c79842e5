"""After each batch without `continues`, the reader of a watch has only whole atomic updates."""

import random

import pytest

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.watch import watches
from crdtmesh.replication.watch.subscription import Selection
from tests.unit.crdtmesh.replication.watchers import Desk, Reader, put

pytestmark = pytest.mark.stand_in

WHOLE = Selection(system="shop", is_whole=True)


@pytest.fixture(autouse=True)
def small_batches(monkeypatch):
    monkeypatch.setattr(watches, "BATCH_EVENTS_MAX", 2)


def group(tag, size):
    return [EntryKey("shop", f"{number}/{{{tag}}}", "LWWMap") for number in range(size)]


def write(desk, keys, version):
    for key in keys:
        desk.update(key, put("version", version))


def take(desk, watch, reader):
    desk.sync()
    batch = watch.queue[0]
    desk.read(watch, reader)
    return batch


def started():
    desk, reader = Desk(), Reader()
    watch = desk.open(WHOLE)
    desk.read_all(watch, reader)
    return desk, watch, reader


@pytest.mark.parametrize("rewritten", [1, 3], ids=["some groups", "all groups"])
def test_reader_keeps_getting_whole_updates_although_writes_outpace_the_snapshot_and_each_batch(rewritten):
    desk, reader, rng = Desk(), Reader(), random.Random(1)
    groups = [group("a", 2), group("b", 5), group("c", 9)]
    for keys in groups:
        write(desk, keys, 0)
    watch = desk.open(WHOLE)
    whole_batches = 0
    for version in range(1, 30):
        if not take(desk, watch, reader).continues:
            whole_batches += 1
            assert [1, 1, 1] == [len({reader.shown[key]["version"] for key in keys}) for keys in groups]
        for keys in rng.sample(groups, rewritten):
            write(desk, keys, version)
    assert whole_batches >= 4


def test_backlog_of_one_shard_is_read_in_small_steps_and_a_flush_waits_for_the_last():
    desk, watch, reader = started()
    write(desk, group("a", 20), 1)
    assert take(desk, watch, reader).continues
    reads = watch.hurry()
    for _ in range(4):
        assert watch.reads < reads
        batch = take(desk, watch, reader)
        assert 4 == len(batch.events)
    assert not batch.continues
    assert reads == watch.reads


def test_batch_keeps_the_order_of_changes_across_shards(monkeypatch):
    monkeypatch.setattr(watches, "BATCH_EVENTS_MAX", 10)
    desk, watch, reader = started()
    keys = sorted(group("a", 3) + group("b", 3))
    write(desk, keys, 1)
    assert keys == [event.key for event in take(desk, watch, reader).events]


def test_update_continues_until_a_transfer_is_announced_even_if_no_further_change_is_selected(monkeypatch):
    desk, watch, reader = started()
    with monkeypatch.context() as patch:
        patch.setattr(type(desk.node.replica), "has_delayed_changes", lambda *_: True)
        write(desk, group("a", 1), 1)
        assert take(desk, watch, reader).continues
        desk.sync()
        assert not watch.queue
    desk.advance_ms(10)
    batch = take(desk, watch, reader)
    assert not batch.continues
    assert not batch.is_empty
