"""Copies of stores are complete, verified and consistent."""

from __future__ import annotations

import resource
import sqlite3
import threading
from pathlib import Path

import pytest

from crdtmesh.persistence.base import LogRecord, StateRecord, StoreWrite
from crdtmesh.persistence.copies import copy_store
from crdtmesh.persistence.errors import CorruptRecord, StoreExists, StoreTooNew, StoreUnusable
from crdtmesh.persistence.sqlite import SqliteOptions, SqliteStore
from crdtmesh.persistence.store_files import DATABASE_NAME
from crdtmesh.testing.cluster.world.store_image import records_of


class Opened:
    """A store that is in use."""

    def __init__(self, directory: Path, node: str = "a") -> None:
        self._done = threading.Semaphore(0)
        self._seq = 0
        self.store = SqliteStore(SqliteOptions(directory=directory, node=node, cluster="c"), self._completed)
        self.store.open()
        self.file = directory / DATABASE_NAME

    def _completed(self, seq: int, error: str | None) -> None:
        assert error is None
        self._done.release()

    def write(self, *records: StoreWrite) -> None:
        self._seq += 1
        self.store.write(self._seq, records)
        assert self._done.acquire(timeout=10)


def rows(directory: Path, node: str = "a") -> list[StoreWrite]:
    opened = Opened(directory, node)
    try:
        return list(records_of(opened.store.load()))
    finally:
        opened.store.close()


RECORDS = (StateRecord(b"k", b"v"), StateRecord(b"R", b"a"), LogRecord(b"one"), LogRecord(b"two"))
KEPT = [StateRecord(b"k", b"v"), LogRecord(b"one"), LogRecord(b"two")]


@pytest.mark.parametrize("is_running", [True, False])
def test_a_copy_holds_all_rows_but_those_left_out_whether_the_store_is_in_use_or_not(
    tmp_path: Path, is_running: bool
) -> None:
    opened = Opened(tmp_path / "a")
    opened.write(*RECORDS)
    if not is_running:
        opened.store.close()
    before = sorted(path.name for path in (tmp_path / "a").iterdir())
    target = tmp_path / "b" / DATABASE_NAME
    target.parent.mkdir()
    copied = copy_store(opened.file, target, rewritten={b"R": lambda data, node: b""})
    assert before == sorted(path.name for path in (tmp_path / "a").iterdir())
    if is_running:
        opened.write(LogRecord(b"three"))
        opened.store.close()
    assert (1, 2, target.stat().st_size) == (copied.state_rows, copied.log_rows, copied.size_bytes)
    assert KEPT == rows(target.parent)


def test_a_copy_can_be_for_another_node(tmp_path: Path) -> None:
    opened = Opened(tmp_path / "a")
    opened.store.close()
    target = tmp_path / "b" / DATABASE_NAME
    target.parent.mkdir()
    meta = copy_store(opened.file, target, rewritten={}, node="b").meta
    assert ("b", "c") == (meta.node, meta.cluster)
    assert [] == rows(target.parent, "b")


def test_existing_target_is_left_unchanged(tmp_path: Path) -> None:
    opened = Opened(tmp_path / "a")
    opened.store.close()
    (tmp_path / "x").write_bytes(b"mine")
    with pytest.raises(StoreExists):
        copy_store(opened.file, tmp_path / "x", rewritten={})
    assert b"mine" == (tmp_path / "x").read_bytes()


def test_corrupt_row_fails_the_copy_and_leaves_no_file(tmp_path: Path) -> None:
    opened = Opened(tmp_path / "a")
    opened.write(*RECORDS)
    opened.store.close()
    with sqlite3.connect(opened.file) as connection:
        connection.execute("UPDATE log SET data = ? WHERE id = 1", (b"On!",))
    connection.close()
    with pytest.raises(CorruptRecord, match="log row 1"):
        copy_store(opened.file, tmp_path / "x", rewritten={})
    assert [tmp_path / "a"] == list(tmp_path.iterdir())


def test_a_copy_for_which_there_is_no_room_leaves_nothing(tmp_path: Path) -> None:
    opened = Opened(tmp_path / "a")
    opened.write(*(StateRecord(b"%d" % number, bytes(3_000)) for number in range(1_000)))
    opened.store.close()
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (1 << 20, limits[1]))
    try:
        with pytest.raises(CorruptRecord, match="can't be copied to"):
            copy_store(opened.file, tmp_path / "x", rewritten={})
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
    assert [tmp_path / "a"] == list(tmp_path.iterdir())


def test_store_of_a_newer_version_is_refused(tmp_path: Path) -> None:
    opened = Opened(tmp_path / "a")
    opened.store.close()
    with sqlite3.connect(opened.file) as connection:
        connection.execute("UPDATE meta SET value = '99' WHERE name = 'format_version'")
    connection.close()
    with pytest.raises(StoreTooNew):
        copy_store(opened.file, tmp_path / "x", rewritten={})


def test_file_that_is_not_a_store_is_refused(tmp_path: Path) -> None:
    (tmp_path / "noise").write_bytes(b"noise" * 1000)
    with pytest.raises(CorruptRecord):
        copy_store(tmp_path / "noise", tmp_path / "x", rewritten={})
    with pytest.raises(StoreUnusable, match="unable to open"):
        copy_store(tmp_path / "missing", tmp_path / "x", rewritten={})
    assert [tmp_path / "noise"] == list(tmp_path.iterdir())
