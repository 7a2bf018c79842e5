"""A node that starts from a backup has its data, but does not count toward quorum until it has caught up."""

from __future__ import annotations

import os
import random
import signal
import sqlite3
import threading
from pathlib import Path

import pytest

from crdtmesh.cli.node import backup as backup_command
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.node.data import backups
from crdtmesh.node.data.backups import back_up, restore
from crdtmesh.node.rights.own_rights import begin_run, predecessors
from crdtmesh.persistence import store_files
from crdtmesh.persistence.base import StateRecord
from crdtmesh.persistence.directory_lock import LOCK_NAME, lock
from crdtmesh.persistence.errors import CorruptRecord, StoreExists, StoreForeign, StoreInUse
from crdtmesh.persistence.node_files import NEW_DISK, NodeFiles
from crdtmesh.persistence.sqlite import SqliteOptions, SqliteStore
from crdtmesh.persistence.store_files import DATABASE_NAME
from crdtmesh.replication.log.checkpoint import PEERS_KEY, StoredPeers
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import EntryKey, Persist
from crdtmesh.replication.replica import Replica
from crdtmesh.testing.cluster.world.store_image import records_of
from tests.unit.crdtmesh.replication.mesh import after_load

WALL_MS = 1_700_000_000_000
KEY = EntryKey("shop", "stock", "PNCounter")


def opened(directory: Path, node: str) -> tuple[SqliteStore, Replica]:
    store = SqliteStore(SqliteOptions(directory=directory, node=node, cluster="c"), lambda seq, error: None)
    store.open()
    rng = random.Random(f"{directory.name} {node}")
    replica = after_load(
        Replica(ReplicationOptions(), node=node, replica_id=rng.randbytes(16), rng=rng, now_ns=0, wall_ms=WALL_MS)
    )
    replica.load(store.load())
    return store, replica


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    """The data directory of a reconciled node whose counter is at 5."""
    store, replica = opened(tmp_path / "a", "a")
    replica.update(KEY, [Operation("increment", (5,))], ticket=None, wall_ms=WALL_MS)
    for output in replica.take_outgoing():
        if isinstance(output, Persist):
            store.write(output.seq, [*output.records, StateRecord(PEERS_KEY, b"a")])
    store.close()
    return tmp_path / "a"


@pytest.mark.parametrize("node", ["a", "b"])
def test_a_restored_directory_has_the_state_but_no_claim_to_have_reconciled(
    directory: Path, tmp_path: Path, node: str
) -> None:
    back_up(directory, tmp_path / "file")
    restore(tmp_path / "file", tmp_path / "new", node=node, cluster="c")
    store, replica = opened(tmp_path / "new", node)
    view = replica.read(KEY)
    rows = list(records_of(store.load()))
    store.close()
    assert view is not None
    assert 5 == view.value()
    assert PEERS_KEY not in [row.key for row in rows if isinstance(row, StateRecord)]


def test_restored_store_keeps_the_rights_of_copied_runs_but_does_not_fold_them(directory: Path, tmp_path: Path) -> None:
    copied, later = b"c" * 16, b"l" * 16
    begin_run(NodeFiles(directory), copied)
    back_up(directory, tmp_path / "file")
    restore(tmp_path / "file", tmp_path / "new", node="a", cluster="c")
    store, replica = opened(tmp_path / "new", "a")
    files = NodeFiles(tmp_path / "new")
    files.move_from(NodeFiles(tmp_path / "new", store))
    store.close()
    begin_run(files, later)
    earlier = begin_run(files, replica.replica_id)
    assert [copied.hex(), later.hex()] == earlier
    assert [later] == predecessors(files, earlier)


def test_restore_refuses_a_directory_with_anything_in_it(directory: Path, tmp_path: Path) -> None:
    back_up(directory, tmp_path / "file")
    (tmp_path / "new").mkdir()
    (tmp_path / "new" / "mine").touch()
    with pytest.raises(StoreExists, match="not empty"):
        restore(tmp_path / "file", tmp_path / "new", node="a", cluster="c")
    assert ["mine"] == [path.name for path in (tmp_path / "new").iterdir()]


def test_a_directory_belongs_to_its_restore_until_that_is_done(directory: Path, tmp_path: Path) -> None:
    back_up(directory, tmp_path / "file")
    new = tmp_path / "new"
    new.mkdir()
    held = lock(new)
    with pytest.raises(StoreInUse):
        restore(tmp_path / "file", new, node="a", cluster="c")
    held.release()
    # The leftovers of a restore that was killed.
    (new / f"{DATABASE_NAME}.new").write_bytes(b"half")
    (new / f"{DATABASE_NAME}.new-journal").write_bytes(b"half")
    with pytest.raises(StoreExists, match="restore again"):
        opened(new, "a")
    restore(tmp_path / "file", new, node="a", cluster="c")
    assert {DATABASE_NAME, LOCK_NAME} == {path.name for path in new.iterdir()}


def test_corrupt_backup_leaves_no_directory(directory: Path, tmp_path: Path) -> None:
    back_up(directory, tmp_path / "file")
    with sqlite3.connect(tmp_path / "file") as connection:
        connection.execute("UPDATE log SET checksum = checksum + 1")
    connection.close()
    with pytest.raises(CorruptRecord, match="log row 1"):
        restore(tmp_path / "file", tmp_path / "new", node="a", cluster="c")
    assert not (tmp_path / "new").exists()


def test_restore_refuses_another_cluster_s_backup(directory: Path, tmp_path: Path) -> None:
    back_up(directory, tmp_path / "file")
    with pytest.raises(StoreForeign, match="--cluster"):
        restore(tmp_path / "file", tmp_path / "new", node="a", cluster="d")
    assert not (tmp_path / "new").exists()


def test_second_concurrent_backup_to_one_file_is_refused(
    directory: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file, is_half_way, may_end = tmp_path / "file", threading.Event(), threading.Event()
    refusals: list[str] = []

    def back_up_late() -> None:
        with pytest.raises(StoreExists) as refused:
            back_up(directory, file)
        refusals.append(str(refused.value))

    late = threading.Thread(target=back_up_late)

    def rewrite(data: bytes, node: str) -> bytes:
        if threading.current_thread() is late:
            is_half_way.set()
            may_end.wait(10)
        else:
            late.start()
            assert is_half_way.wait(10)
        return b""

    monkeypatch.setattr(backups, "OWN_ROWS", {PEERS_KEY: rewrite})
    back_up(directory, file)
    monkeypatch.undo()
    restore(file, tmp_path / "new", node="a", cluster="c")
    may_end.set()
    late.join()
    assert [f"{file} was made by somebody else meanwhile; name another file"] == refusals
    assert {"a", "file", "new"} == {path.name for path in tmp_path.iterdir()}


def test_a_directory_without_a_store_has_no_backup(tmp_path: Path) -> None:
    with pytest.raises(StoreForeign, match="--data-dir"):
        back_up(tmp_path, tmp_path / "file")


def test_restore_says_that_there_is_no_such_file(tmp_path: Path) -> None:
    with pytest.raises(StoreForeign, match="there is no backup"):
        restore(tmp_path / "none", tmp_path / "new", node="a", cluster="c")
    assert not (tmp_path / "new").exists()


@pytest.mark.parametrize(("node", "others"), [("a", {"b", "c"}), ("b", {"c"})])
def test_a_restored_node_knows_the_peers_that_were_on_no_list_yet(tmp_path: Path, node: str, others: set[str]) -> None:
    store, _ = opened(tmp_path / "a", "a")
    store.write(1, [StoredPeers("a", frozenset({"a", "b", "c"})).record()])
    store.close()
    back_up(tmp_path / "a", tmp_path / "file")
    restore(tmp_path / "file", tmp_path / "new", node=node, cluster="c")
    store, _ = opened(tmp_path / "new", node)
    [row] = [row for row in records_of(store.load()) if isinstance(row, StateRecord) and row.key == PEERS_KEY]
    store.close()
    assert row.data is not None
    assert StoredPeers("", frozenset(others)) == StoredPeers.of(row.data)


def test_restore_accepts_the_root_of_a_new_or_emptied_volume(directory: Path, tmp_path: Path) -> None:
    back_up(directory, tmp_path / "backup")
    (tmp_path / "volume/lost+found").mkdir(parents=True)
    (tmp_path / "volume" / NEW_DISK).touch()
    restore(tmp_path / "backup", tmp_path / "volume", node="a", cluster="c")

    store, replica = opened(tmp_path / "volume", "a")
    store.close()
    assert 5 == replica.read(KEY).value()


@pytest.mark.parametrize("step", ["new store", "backup", "restore"])
def test_finished_file_keeps_its_name_through_a_power_failure(directory, tmp_path, monkeypatch, step) -> None:
    back_up(directory, tmp_path / "file")
    new, durable = tmp_path / "new", set()
    monkeypatch.setattr(store_files, "sync_names", lambda folder: durable.update(folder.iterdir()))
    if step == "backup":
        new.mkdir()
        back_up(directory, new / DATABASE_NAME)
    elif step == "restore":
        restore(tmp_path / "file", new, node="a", cluster="c")
    else:
        opened(new, "a")[0].close()
    assert new / DATABASE_NAME in durable


@pytest.mark.parametrize(("node", "inherits"), [("a", True), ("b", False)])
def test_only_the_node_of_a_backup_gets_its_earlier_runs(directory, tmp_path, node, inherits) -> None:
    run = b"r" * 16
    begin_run(NodeFiles(directory), run)
    back_up(directory, tmp_path / "file")
    restore(tmp_path / "file", tmp_path / "new", node=node, cluster="c")
    store, replica = opened(tmp_path / "new", node)
    files = NodeFiles(tmp_path / "new")
    files.move_from(NodeFiles(tmp_path / "new", store))
    store.close()
    assert inherits == (run.hex() in begin_run(files, replica.replica_id))


@pytest.mark.parametrize(
    ("name", "is_old", "is_held", "stays"),
    [
        ("night.0123abcd", False, False, False),
        ("night.0123abcd", True, True, True),
        ("yesterday.0123abcd", True, False, False),
        ("yesterday.0123abcd", False, False, True),
        ("night.mine", True, False, True),
    ],
)
def test_backup_removes_only_abandoned_drafts(
    directory: Path, tmp_path: Path, name: str, is_old: bool, is_held: bool, stays: bool
) -> None:
    draft = tmp_path / f"{name}{store_files.COPY}"
    draft.write_bytes(b"" if is_held else b"half of a store" * 100)
    writer = sqlite3.connect(draft, isolation_level=None)
    if is_held:
        writer.execute("BEGIN IMMEDIATE")
    if is_old:
        os.utime(draft, (0, 0))
    back_up(directory, tmp_path / "night")
    assert stays is draft.exists()
    writer.close()


def test_sigterm_removes_the_draft(directory: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(backups.Copy, "pages", lambda *_: signal.raise_signal(signal.SIGTERM))
    with pytest.raises(KeyboardInterrupt):
        backup_command._done(lambda: back_up(directory, tmp_path / "night"))
    assert [] == list(tmp_path.glob("night*"))
