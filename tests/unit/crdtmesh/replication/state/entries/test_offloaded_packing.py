"""Rows of large entries are encoded in a thread. Only checkpoints and fingerprints wait for them."""

from __future__ import annotations

import itertools

import pytest

from crdtmesh.persistence.base import StateRecord
from crdtmesh.replication.log.checkpoint import ENTRY_KIND
from crdtmesh.replication.options import OFFLOAD_BYTES_MIN, ReplicationOptions
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.offloaded_packing import OffloadedPacking
from tests.unit.crdtmesh.replication.mesh import Mesh, add

LONG = EntryKey("shop", "long", "ORSet")
ELEMENTS = tuple(add(f"element {number}, a text as people write them") for number in range(600))
APART = ReplicationOptions(offload_bytes_min=OFFLOAD_BYTES_MIN, checkpoint_log_rows=1)


OTHER = EntryKey("shop", "{long}", "ORSet")


def watched(*, options: ReplicationOptions | None = None) -> Mesh:
    """Returns a node with a large entry, whose first checkpoint has begun."""
    mesh = Mesh("a", options=options)
    mesh.update("a", LONG, *ELEMENTS)
    mesh["a"].sync()
    return mesh


def wanted(mesh: Mesh) -> list[OffloadedPacking]:
    """The rows that were asked for since the last call."""
    mesh["a"].flush()
    found = mesh["a"].of(OffloadedPacking)
    mesh["a"].events.clear()
    return found


def written(mesh: Mesh) -> list[StateRecord]:
    """The rows of entries on the disk."""
    return [StateRecord(key, data) for key, data in mesh["a"].disk.state.items() if key.startswith(ENTRY_KIND)]


def test_checkpoint_writes_a_large_row_once_the_thread_has_encoded_it() -> None:
    mesh = watched(options=APART)
    [asked] = wanted(mesh)
    assert [] == written(mesh)

    asked.work()
    asked.use()
    mesh["a"].sync()
    assert [asked.data] == [row.data for row in written(mesh)]
    assert not mesh["a"].replica._event_writer.checkpoints.is_running
    mesh.restart("a")
    assert 600 == len(mesh.value("a", LONG))


def test_entry_that_changed_while_its_row_was_encoded_is_complete_after_a_restart() -> None:
    mesh = watched(options=APART)
    [asked] = wanted(mesh)
    asked.work()
    mesh.update("a", LONG, add("later"))
    asked.use()
    mesh["a"].sync()
    assert [asked.data] == [row.data for row in written(mesh)]
    mesh.restart("a")
    assert 601 == len(mesh.value("a", LONG))


def test_large_entry_is_hashed_from_its_offloaded_row() -> None:
    mesh, usual = watched(options=ReplicationOptions(offload_bytes_min=OFFLOAD_BYTES_MIN)), watched()
    prints = mesh.shard("a", LONG).fingerprints
    assert not prints.hash_pending(9)
    assert not prints.hash_pending(9)
    [asked] = wanted(mesh)
    asked.work()
    asked.use()
    assert prints.hash_pending(9)
    others = usual.shard("a", LONG).fingerprints
    assert others.hash_pending(9)
    assert others.sums == prints.sums


def test_constantly_changing_entry_is_eventually_hashed_on_the_loop() -> None:
    mesh = watched(options=ReplicationOptions(offload_bytes_min=OFFLOAD_BYTES_MIN))
    prints = mesh.shard("a", LONG).fingerprints
    tries = 0
    while not prints.hash_pending(9):
        [asked] = wanted(mesh)
        asked.work()
        mesh.update("a", LONG, add(f"meanwhile {tries}"))
        asked.use()
        tries += 1
    assert 4 == tries


def test_constantly_changing_entries_do_not_block_the_bucket_hashes() -> None:
    mesh = watched(options=ReplicationOptions(offload_bytes_min=OFFLOAD_BYTES_MIN))
    mesh.update("a", OTHER, *ELEMENTS)
    mesh["a"].sync()
    prints = mesh.shard("a", LONG).fingerprints
    for turn in range(40):
        if prints.hash_pending(9):
            break
        for asked in wanted(mesh):
            asked.work()
            mesh.update("a", LONG, add(f"meanwhile {turn}"))
            if turn > 1:  # so that the two entries never make their last attempt together
                mesh.update("a", OTHER, add(f"meanwhile {turn}"))
            asked.use()
    assert prints.is_up_to_date


def test_constantly_changing_entry_is_hashed_on_the_loop_after_all_others() -> None:
    mesh = watched(options=ReplicationOptions(offload_bytes_min=OFFLOAD_BYTES_MIN))
    for number in range(40):
        mesh.update("a", OTHER._replace(key=f"{{long}}/{number}"), add("milk"))
    mesh["a"].sync()
    prints, entry = mesh.shard("a", LONG).fingerprints, mesh.shard("a", LONG).entries.find(LONG[1:])
    assert entry is not None
    mesh.update("a", LONG, add("at first"))
    hashed = calls = 0
    while not prints.hash_pending(4):
        calls += 1
        hashed += not entry.needs_hashing
        for asked in wanted(mesh):
            asked.work()
            mesh.update("a", LONG, add(f"meanwhile {calls}"))
            asked.use()
        mesh.update("a", LONG, add(f"and {calls}"))
    assert calls >= 10
    assert 0 == hashed


@pytest.mark.slow
def test_checkpoint_does_not_monopolize_the_worker_thread() -> None:
    mesh = Mesh("a", options=APART)
    keys = [LONG._replace(key=f"long {number}") for number in range(5)]
    for key in keys:
        mesh.update("a", key, *ELEMENTS)
    mesh["a"].sync()
    batches = []
    while batch := wanted(mesh):
        batches.append(len(batch))
        for asked in batch:
            asked.work()
            asked.use()
        mesh["a"].sync()
    assert 5 == sum(batches)
    assert 2 == max(batches)
    assert not mesh["a"].replica._event_writer.checkpoints.is_running
    mesh.restart("a")
    assert [600] * 5 == [len(mesh.value("a", key)) for key in keys]


def test_checkpoint_encodes_a_row_itself_if_the_thread_failed() -> None:
    mesh = watched(options=APART)
    [asked] = wanted(mesh)
    mesh.update("a", LONG, add("later"))
    mesh.shard("a", LONG).fingerprints.hash_pending(9)
    [other] = wanted(mesh)
    other.work()
    other.use()
    asked.use()
    mesh["a"].sync()
    mesh.restart("a")
    assert 601 == len(mesh.value("a", LONG))


@pytest.mark.slow
def test_hashing_step_takes_fewer_entries_if_they_are_large() -> None:
    steps = []
    for elements in (ELEMENTS[:1], ELEMENTS[:200]):
        mesh = Mesh("a", options=ReplicationOptions(shards=1))
        for number in range(100):
            mesh.update("a", LONG._replace(key=f"list {number}"), *elements)
        prints = mesh.shard("a", LONG).fingerprints
        steps.append(next(count for count in itertools.count(1) if prints.hash_pending(512)))

    assert [1, 4] == steps
