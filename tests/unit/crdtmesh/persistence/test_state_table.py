"""The migration of a `state` table without row ids, in which large entries slow down small writes."""

import contextlib
import shutil
import signal
import sqlite3
import subprocess
import sys
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from crdtmesh.persistence import state_table
from crdtmesh.persistence.base import StateRecord, StateRows, StoreMeta
from crdtmesh.persistence.errors import CorruptRecord
from crdtmesh.persistence.sqlite import SqliteOptions, SqliteStore
from crdtmesh.persistence.store_files import DATABASE_NAME, PAGE_SIZE_BYTES, STATE_SCHEMA, read_meta

ROWS = [StateRecord(b"%04d" % number, bytes([number]) * (50 if number % 5 else 300_000)) for number in range(200)]


def store_in(directory: Path, size_bytes_max: int | None = None) -> SqliteStore:
    options = SqliteOptions(directory=directory, node="a", cluster="c", size_bytes_max=size_bytes_max)
    return SqliteStore(options, lambda seq, error: None)


def is_outdated(path: Path) -> bool:
    with contextlib.closing(sqlite3.connect(path)) as connection:
        return state_table.is_outdated(connection)


def opened(path: Path, size_bytes_max: int | None = None) -> StoreMeta:
    """Opens a store, and checks that it has all rows."""
    with contextlib.closing(store_in(path.parent, size_bytes_max)) as store:
        meta = store.open()
        assert ROWS == [row for rows in store.load() if isinstance(rows, StateRows) for row in rows.records()]
    return meta


@pytest.fixture
def old(tmp_path: Path) -> Path:
    """The file of a store with the old table."""
    with contextlib.closing(store_in(tmp_path)) as store:
        store.open()
        store.write(1, ROWS)
    path = tmp_path / DATABASE_NAME
    assert not is_outdated(path)
    with contextlib.closing(sqlite3.connect(path)) as connection:
        connection.executescript(
            f"ALTER TABLE state RENAME TO new; {STATE_SCHEMA} WITHOUT ROWID; INSERT INTO state SELECT * FROM new; "
            "DROP TABLE new; VACUUM"
        )
    assert is_outdated(path)
    return path


@pytest.mark.slow
def test_migration_keeps_the_rows_and_the_format_and_does_not_double_the_file(old: Path) -> None:
    before, size_bytes = read_meta(old), old.stat().st_size
    assert before == replace(opened(old), disk_id="")
    assert not is_outdated(old)
    assert before == read_meta(old)
    assert old.stat().st_size < 1.5 * size_bytes


@pytest.mark.sampled(1)
@pytest.mark.slow
@pytest.mark.parametrize("is_foreseen", [True, False])
def test_store_without_room_opens_on_the_old_table(old: Path, monkeypatch, is_foreseen: bool) -> None:
    with monkeypatch.context() as full:
        if is_foreseen:
            full.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(total=1 << 30, free=1 << 20))
        problem = opened(old, None if is_foreseen else old.stat().st_size + 100_000).migration_problem
    assert ("MiB of free space" if is_foreseen else "disk is full") in problem
    assert is_outdated(old)
    assert "" == opened(old).migration_problem
    assert not is_outdated(old)


KILLED = """
import os, signal, sys
from pathlib import Path
from crdtmesh.persistence import state_table
from crdtmesh.persistence.sqlite import SqliteOptions, SqliteStore

def migrate(connection, path, original=state_table.migrate):
    connection.set_trace_callback(lambda text: text.startswith(sys.argv[2]) and os.kill(os.getpid(), signal.SIGKILL))
    return original(connection, path)

state_table.migrate = migrate
SqliteStore(SqliteOptions(directory=Path(sys.argv[1]), node="a", cluster="c"), print).open()
"""


@pytest.mark.sampled(1)
@pytest.mark.slow
@pytest.mark.parametrize("statement", ["DELETE", "COMMIT", "PRAGMA wal_checkpoint"])
def test_kill_during_the_migration_loses_nothing(old: Path, statement: str) -> None:
    ran = subprocess.run([sys.executable, "-c", KILLED, str(old.parent), statement], check=False)
    assert -signal.SIGKILL == ran.returncode
    assert "" == opened(old).migration_problem
    assert not is_outdated(old)


@pytest.mark.slow
def test_page_that_hides_a_row_is_not_migrated(old: Path) -> None:
    data = bytearray(old.read_bytes())
    leaves = (at for at in range(3 * PAGE_SIZE_BYTES, len(data), PAGE_SIZE_BYTES) if data[at] == 0x0A)
    data[next(at for at in leaves if data[at + 4] > 1) + 4] -= 1  # its count of rows
    old.write_bytes(data)
    with pytest.raises(CorruptRecord, match="restore a backup"):
        store_in(old.parent).open()
