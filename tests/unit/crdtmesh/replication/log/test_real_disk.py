"""A replica on a real disk."""

from __future__ import annotations

import queue
from pathlib import Path

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.persistence.base import StateRecord, StateRows
from crdtmesh.persistence.sqlite import SqliteOptions, SqliteStore
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import EntryKey, Persist
from crdtmesh.testing.cluster.world.store_image import records_of
from tests.unit.crdtmesh.replication.mesh import STOCK, Mesh, add, increment, remove


def test_state_and_log_come_back_from_sqlite(tmp_path: Path) -> None:
    done: queue.Queue[tuple[int, str | None]] = queue.Queue()
    options = SqliteOptions(directory=tmp_path, node="a", cluster="shops")
    store = SqliteStore(options, lambda seq, error: done.put((seq, error)))
    store.open()
    mesh = Mesh("a", options=ReplicationOptions(checkpoint_log_rows=3, checkpoint_slice_entries=2))
    replica = mesh["a"].replica
    for number in range(10):
        mesh.update("a", STOCK, increment(), ticket=number)
        mesh.update("a", EntryKey("shop", f"list-{number % 4}", "ORSet"), add(number))
        for output in replica.take_outgoing():
            if isinstance(output, Persist):
                store.write(output.seq, output.records)
                assert (output.seq, None) == done.get(timeout=10)
                replica.persisted(output.seq, now_ns=0)
    mesh["a"].flush()
    assert list(range(10)) == mesh["a"].committed
    store.close()

    again = SqliteStore(options, lambda seq, error: None)
    again.open()
    loaded = mesh.new_replica("a")
    loaded.load(again.load())
    again.close()
    assert replica.digest("shop") == loaded.digest("shop")


@pytest.mark.slow
def test_entries_with_gaps_in_their_numbers_are_loaded_across_several_reads(tmp_path: Path) -> None:
    options = SqliteOptions(directory=tmp_path, node="a", cluster="shops")
    store = SqliteStore(options, lambda seq, error: None)
    store.open()
    mesh = Mesh("a", options=ReplicationOptions(shards=1, checkpoint_log_rows=1))
    keys = [EntryKey("shop", f"list-{number}", ("ORSet", "MVRegister")[number % 2]) for number in range(1_000)]
    for key in keys:
        mesh.update("a", key, add("milk") if key.type_name == "ORSet" else Operation("set", ("milk",)))
    for key in keys[::7]:
        mesh.update("a", key, remove("milk") if key.type_name == "ORSet" else Operation("clear", ()))
    mesh["a"].sync()
    mesh.forget_all("a")
    mesh.update("a", STOCK, increment())
    mesh["a"].sync()
    store.write(1, list(records_of(mesh["a"].disk.load())))
    store.close()

    store.open()
    loaded = mesh.new_replica("a")
    loaded.load(store.load())
    store.close()
    assert 1 + len(keys) - len(keys[::7]) == loaded.summary()[0].entries
    assert mesh["a"].replica.digest("shop") == loaded.digest("shop")


def test_misplaced_row_of_another_shard_is_loaded_into_its_own_shard() -> None:
    mesh = Mesh("a", options=ReplicationOptions(shards=2, checkpoint_log_rows=1))
    for number in range(40):
        mesh.update("a", EntryKey("shop", f"list-{number}", "ORSet"), add("milk"))
    mesh["a"].sync()
    rows = {
        record.key: record.data or b"" for record in records_of(mesh["a"].disk.load()) if type(record) is StateRecord
    }
    one, other = ([key for key in rows if key.startswith(b"e\x01\x04shop" + shard)] for shard in (b"\0", b"\1"))
    rest = [key for key in rows if key not in {*one, other[2]}]
    batches = rest, one[:1], [one[1], other[2], one[3]], [one[2], *one[4:]]
    loaded = mesh.new_replica("a")
    loaded.load(StateRows(keys, [rows[key] for key in keys]) for keys in batches)
    assert mesh["a"].replica.digest("shop") == loaded.digest("shop")
