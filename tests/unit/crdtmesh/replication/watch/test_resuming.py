"""What a reader receives when it resumes a watch."""

from __future__ import annotations

import pytest

from crdtmesh.replication.watch.subscription import RETAINED_BATCHES_MAX, SnapshotReason
from crdtmesh.replication.watch.watches import WatchOptions, WatchRefused
from tests.unit.crdtmesh.replication.mesh import STOCK, increment
from tests.unit.crdtmesh.replication.watchers import Desk, Reader, one


def test_reconnecting_reader_resumes_where_it_stopped() -> None:
    desk, reader = Desk(), Reader()
    watch = desk.open()
    desk.read_all(watch, reader)
    desk.watches.park(watch, now_ns=desk.mesh.now_ns)
    desk.update(STOCK, increment())
    desk.sync()
    again = desk.open(token=reader.token)
    desk.read_all(again, reader)
    assert [SnapshotReason.FIRST] == reader.reasons
    assert {STOCK: 1} == reader.shown


def test_only_lost_batches_are_redelivered() -> None:
    desk, reader, lost = Desk(), Reader(), Reader()
    watch = desk.open()
    desk.read_all(watch, reader)
    lost.is_complete = True
    for _ in range(3):
        desk.update(STOCK, increment())
        desk.read_all(watch, lost)
    desk.update(STOCK, increment())
    desk.sync()
    desk.watches.park(watch, now_ns=desk.mesh.now_ns)
    reader.take_events()
    again = desk.open(token=reader.token)
    desk.read_all(again, reader)
    assert [1, 2, 3, 4] == [event.new for event in reader.events]


def test_received_batch_is_not_redelivered_even_if_its_write_had_not_finished() -> None:
    desk, reader = Desk(), Reader()
    watch = desk.open()
    desk.sync()
    batch = watch.queue[0]
    reader.receive(batch, desk.watches.token(watch, batch))
    desk.watches.park(watch, now_ns=desk.mesh.now_ns)
    desk.update(STOCK, increment())
    desk.read_all(desk.open(token=reader.token), reader)
    assert [SnapshotReason.FIRST] == reader.reasons
    assert {STOCK: 1} == reader.shown


def test_reader_that_was_away_too_long_gets_a_snapshot_with_the_reason() -> None:
    desk, reader = Desk(options=WatchOptions(parked_ns_max=1_000_000_000)), Reader()
    watch = desk.open()
    desk.read_all(watch, reader)
    desk.watches.park(watch, now_ns=desk.mesh.now_ns)
    desk.advance_ms(1_000)
    desk.sync()
    assert (0, 0) == (len(desk.watches), desk.watches.held_bytes)
    desk.update(STOCK, increment())
    desk.read_all(desk.open(token=reader.token), reader)
    assert [SnapshotReason.FIRST, SnapshotReason.EXPIRED] == reader.reasons
    assert {STOCK: 1} == reader.shown


def test_reader_that_missed_more_than_is_retained_gets_a_snapshot() -> None:
    desk, reader = Desk(), Reader()
    watch = desk.open()
    desk.read_all(watch, reader)
    lost = Reader(is_complete=True)
    for _ in range(RETAINED_BATCHES_MAX + 1):
        desk.update(STOCK, increment())
        desk.read_all(watch, lost)
    desk.watches.park(watch, now_ns=desk.mesh.now_ns)
    desk.read_all(desk.open(token=reader.token), reader)
    assert [SnapshotReason.FIRST, SnapshotReason.EXPIRED] == reader.reasons
    assert desk.state() == reader.shown


def test_token_of_another_node_or_selection_starts_a_snapshot_with_the_reason() -> None:
    desk, reader = Desk(), Reader()
    desk.read_all(desk.open(), reader)
    other, token = Desk(run="run2"), reader.token
    other.read_all(other.open(token=token), reader)
    desk.read_all(desk.open(one(STOCK), token=token), reader)
    assert [SnapshotReason.FIRST, SnapshotReason.OTHER_NODE, SnapshotReason.OTHER_SELECTION] == reader.reasons


@pytest.mark.parametrize("token", ["x", "run1.1", "run1.x.1", "run1.1.-1", "..", "run1.1." + "9" * 60])
def test_malformed_token_is_rejected(token: str) -> None:
    desk = Desk()
    with pytest.raises(WatchRefused) as refused:
        desk.open(token=token)
    assert not refused.value.is_limit


def test_a_token_of_a_batch_that_was_never_sent_begins_with_a_snapshot() -> None:
    desk, reader = Desk(), Reader()
    desk.read_all(desk.open(), Reader())
    desk.read_all(desk.open(token="run1.1.7"), reader)
    assert [SnapshotReason.EXPIRED] == reader.reasons
