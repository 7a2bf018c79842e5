"""A store whose disk hangs or refuses writes."""

import contextlib
import sqlite3
import threading
from queue import SimpleQueue
from types import SimpleNamespace

import pytest

from crdtmesh.persistence import threaded
from crdtmesh.persistence.backend import Transaction
from crdtmesh.persistence.base import FORMAT_FIRST, LogRecord, RequireFormat
from crdtmesh.persistence.sqlite import SqliteOptions, SqliteStore
from crdtmesh.persistence.threaded import OUTAGE_S, commit_allowance_s


class Disk:
    """An open store with a clock and a writer thread that the test controls."""

    def __init__(self, folder, monkeypatch):
        self.now_s = 0.0
        self.paused = SimpleQueue()  # gets an item when the writer thread stops, before a retry or in a hung commit
        self.resumed = threading.Semaphore(0)
        self.completions = SimpleQueue()
        monkeypatch.setattr(threaded, "time", SimpleNamespace(monotonic=lambda: self.now_s, sleep=self._pause))
        self.options = SqliteOptions(directory=folder, node="a", cluster="c", awaits_disk=True)
        self.store = SqliteStore(self.options, lambda seq, error: self.completions.put((seq, error)))
        self.store.open()
        self.connection = self.store._backend._connection

    def _pause(self, _):
        self.paused.put(None)
        assert self.resumed.acquire(timeout=30)

    def fill(self):
        self.connection.execute("PRAGMA max_page_count=1")

    def free(self):
        self.connection.execute("PRAGMA max_page_count=100000")

    def hang_once(self):
        def hang(statement):
            self.connection.set_trace_callback(None)
            self._pause(statement)

        self.connection.set_trace_callback(hang)

    def stored(self):
        self.store.close()
        store = SqliteStore(self.options, lambda seq, error: None)
        store.open()
        try:
            return list(store.load())
        finally:
            store.close()


@pytest.fixture
def disk(tmp_path, monkeypatch):
    disk = Disk(tmp_path, monkeypatch)
    yield disk
    disk.resumed.release(100)
    disk.store.close()


LARGE = LogRecord(bytes(100_000))


def test_writes_wait_for_a_full_disk_and_are_stored_once(disk):
    disk.fill()
    disk.store.write(1, [LARGE])
    disk.paused.get(timeout=30)
    disk.store.write(2, [LogRecord(b"later")])
    assert disk.store.is_refusing
    assert "disk is full" in disk.store.outage
    assert disk.completions.empty()

    disk.free()
    disk.resumed.release()

    assert [(1, None), (2, None)] == [disk.completions.get(timeout=30) for _ in range(2)]
    assert not disk.store.is_refusing
    assert [LARGE, LogRecord(b"later")] == disk.stored()


@pytest.mark.slow
def test_store_that_is_closed_on_a_full_disk_reports_the_lost_write(disk):
    disk.fill()
    disk.store.write(1, [LARGE])
    disk.paused.get(timeout=30)
    disk.resumed.release(1_000_000)
    disk.store.close()
    assert "disk is full" in disk.completions.get(timeout=30)[1]


def test_disk_is_silent_only_while_a_commit_is_overdue(disk):
    disk.now_s = 3_600
    assert 0 == disk.store.silent_s
    disk.hang_once()
    disk.store.write(1, [LogRecord(b"1")])
    disk.paused.get(timeout=30)
    disk.now_s += 3.5  # three syncs of a second each
    assert disk.store.silent_s < OUTAGE_S
    disk.now_s += 1
    assert disk.store.silent_s >= OUTAGE_S

    disk.resumed.release()

    assert (1, None) == disk.completions.get(timeout=30)
    assert 0 == disk.store.silent_s


def test_large_commit_and_slow_disk_get_more_time():
    small, large = Transaction(), Transaction(replaced={"state": [(b"key", 0, bytes(8 << 20))]})
    assert 2 == commit_allowance_s(small, previous_s=0)
    assert 10 == commit_allowance_s(large, previous_s=0)
    assert 5 == commit_allowance_s(small, previous_s=1)
    assert 8 == commit_allowance_s(small, previous_s=3_600)


def test_writes_that_wait_for_a_hanging_disk_are_bounded(disk, monkeypatch):
    monkeypatch.setattr(threaded, "BACKLOG_BYTES_MAX", 1_000)
    disk.hang_once()
    disk.store.write(1, [LogRecord(b"1")])
    disk.paused.get(timeout=30)
    disk.now_s += 60
    disk.store.write(2, [LARGE])
    assert "of writes wait for the disk" in str(disk.store.failure)


def test_commit_without_changes_writes_to_the_disk(disk):
    log = disk.options.directory / "state.sqlite3-wal"
    disk.store.write(1, [RequireFormat(FORMAT_FIRST)])
    disk.completions.get(timeout=30)
    before = log.stat().st_size
    disk.store.write(2, [RequireFormat(FORMAT_FIRST)])
    assert (2, None) == disk.completions.get(timeout=30)
    assert before < log.stat().st_size


def test_write_waits_while_another_program_locks_the_file(disk, tmp_path):
    disk.connection.execute("PRAGMA busy_timeout=0")
    with contextlib.closing(sqlite3.connect(tmp_path / "state.sqlite3", isolation_level=None)) as other:
        other.execute("BEGIN IMMEDIATE")
        disk.store.write(1, [LARGE])
        disk.paused.get(timeout=30)
        assert disk.store.is_locked
        assert "another program has locked state.sqlite3" == disk.store.refusal
    disk.resumed.release()

    assert (1, None) == disk.completions.get(timeout=30)
    assert [LARGE] == disk.stored()
