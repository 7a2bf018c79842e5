"""A corrupt write-ahead log prevents startup, but a log that a crash truncated does not."""

from __future__ import annotations

import itertools
import shutil
import sqlite3
import threading
from collections.abc import Callable
from pathlib import Path
from queue import SimpleQueue

import pytest

from crdtmesh.node.data.backups import back_up
from crdtmesh.persistence.base import LogRecord
from crdtmesh.persistence.errors import CorruptRecord
from crdtmesh.persistence.sqlite import SqliteStore
from crdtmesh.persistence.store_files import DATABASE_NAME, PAGE_SIZE_BYTES, read_meta
from tests.unit.crdtmesh.persistence.sqlite_helpers import options

FRAME = 24 + PAGE_SIZE_BYTES
COMMITS = 6


@pytest.fixture
def crashed(tmp_path: Path) -> Path:
    """A directory as a killed process leaves it, with several commits in its log."""
    done: SimpleQueue[int] = SimpleQueue()
    store = SqliteStore(options(tmp_path / "live"), lambda seq, _: done.put(seq))
    store.open()
    for seq in range(COMMITS):
        store.write(seq, [LogRecord(b"%d" % seq)])
        assert seq == done.get(timeout=30)
    shutil.copytree(tmp_path / "live", tmp_path / "crashed")
    store.close()
    return tmp_path / "crashed"


def log_of(directory: Path) -> Path:
    return directory / f"{DATABASE_NAME}-wal"


def flip(path: Path, at: int) -> None:
    data = bytearray(path.read_bytes())
    data[at] ^= 0x10
    path.write_bytes(data)


def lose_index(directory: Path) -> None:
    """Deletes the unsynced WAL index, as a machine crash would."""
    (directory / f"{DATABASE_NAME}-shm").unlink()


def rows(directory: Path) -> int:
    """How many log rows are there after a start."""
    store = SqliteStore(options(directory), lambda seq, error: None)
    store.open()
    try:
        return sum(isinstance(record, LogRecord) for record in store.load())
    finally:
        store.close()


def test_a_flipped_bit_stops_the_start_each_time(crashed: Path) -> None:
    log = log_of(crashed)
    frames = (log.stat().st_size - 32) // FRAME
    assert frames >= COMMITS
    flip(log, 32 + FRAME + 24 + 100)

    for _ in range(2):
        with pytest.raises(CorruptRecord, match="complete commits follow frame 2"):
            rows(crashed)


@pytest.mark.parametrize("kept", [0.3, 0.5, 0.99])
def test_a_log_that_was_cut_short_is_read_as_far_as_it_goes(crashed: Path, kept: float) -> None:
    log = log_of(crashed)
    log.write_bytes(log.read_bytes()[: int(kept * log.stat().st_size)])
    lose_index(crashed)

    assert rows(crashed) < COMMITS


def test_damaged_last_commit_looks_like_a_torn_tail_without_the_index(crashed: Path) -> None:
    log = log_of(crashed)
    flip(log, log.stat().st_size - 100)
    lose_index(crashed)

    assert COMMITS - 1 == rows(crashed)


def cut(log: Path) -> None:
    log.write_bytes(log.read_bytes()[:-FRAME])


@pytest.mark.parametrize(
    "harm",
    [
        pytest.param(lambda log: flip(log, log.stat().st_size - 100), id="last commit"),
        pytest.param(lambda log: flip(log, log.stat().st_size - FRAME), id="header of the last commit"),
        pytest.param(lambda log: flip(log, 20), id="salts"),
        pytest.param(cut, id="end"),
        pytest.param(Path.unlink, id="all"),
    ],
)
def test_missing_commits_that_the_index_knows_of_stop_the_start_each_time(
    crashed: Path, harm: Callable[[Path], object]
) -> None:
    harm(log_of(crashed))

    for _ in range(2):
        with pytest.raises(CorruptRecord, match="pages of acknowledged commits"):
            rows(crashed)
    lose_index(crashed)
    assert rows(crashed) < COMMITS


def test_index_of_an_older_log_is_ignored(crashed: Path, tmp_path: Path) -> None:
    index = (crashed / f"{DATABASE_NAME}-shm").read_bytes()
    assert COMMITS == rows(crashed)  # this also closes the store, so the next log starts empty
    done: SimpleQueue[int] = SimpleQueue()
    store = SqliteStore(options(crashed), lambda seq, _: done.put(seq))
    store.open()
    store.write(1, [LogRecord(b"new")])
    assert 1 == done.get(timeout=30)
    shutil.copytree(crashed, tmp_path / "again")
    store.close()
    (tmp_path / "again" / f"{DATABASE_NAME}-shm").write_bytes(index)

    assert COMMITS + 1 == rows(tmp_path / "again")


def test_index_is_ignored_once_the_database_is_complete(crashed: Path) -> None:
    connection = sqlite3.connect(crashed / DATABASE_NAME)
    connection.execute("PRAGMA wal_checkpoint(PASSIVE)")
    shutil.copytree(crashed, crashed.with_name("copied"))
    connection.close()
    log_of(crashed.with_name("copied")).unlink()

    assert COMMITS == rows(crashed.with_name("copied"))


def test_a_store_that_is_written_to_meanwhile_is_not_taken_for_damaged(tmp_path: Path) -> None:
    store = SqliteStore(options(tmp_path / "live"), lambda seq, error: None)
    store.open()
    is_done = threading.Event()

    def write() -> None:
        for seq in itertools.takewhile(lambda _: not is_done.is_set(), itertools.count(1)):
            store.write(seq, [LogRecord(bytes(20_000))])
            is_done.wait(0.0002)

    writer = threading.Thread(target=write)
    writer.start()
    try:
        for _ in range(100):
            read_meta(tmp_path / "live" / DATABASE_NAME)
    finally:
        is_done.set()
        writer.join()
        store.close()


def test_an_unharmed_log_is_read_whole(crashed: Path) -> None:
    assert COMMITS == rows(crashed)


def test_store_that_was_deleted_without_its_log_starts_empty(crashed: Path) -> None:
    (crashed / DATABASE_NAME).unlink()

    assert 0 == rows(crashed)
    assert 0 == rows(crashed)


def test_a_backup_of_a_killed_node_does_not_hide_that_its_log_is_damaged(crashed: Path, tmp_path: Path) -> None:
    flip(log_of(crashed), -1)

    with pytest.raises(CorruptRecord, match="acknowledged"):
        back_up(crashed, tmp_path / "file")
    assert not (tmp_path / "file").exists()
    with pytest.raises(CorruptRecord, match="acknowledged"):
        rows(crashed)


def test_an_unlocked_read_keeps_the_index_of_a_node_that_starts_meanwhile(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    earlier, starting = (SqliteStore(options(tmp_path), lambda seq, error: None) for _ in range(2))
    earlier.open()
    earlier.close()
    index, connect = tmp_path / f"{DATABASE_NAME}-shm", sqlite3.connect
    assert not index.exists()

    def start_and_connect(*arguments, **keywords):
        monkeypatch.undo()
        starting.open()
        assert index.exists()
        return connect(*arguments, **keywords)

    monkeypatch.setattr(sqlite3, "connect", start_and_connect)
    try:
        read_meta(tmp_path / DATABASE_NAME)
        assert index.exists()
    finally:
        starting.close()
