"""Migrates the `state` table of a SQLite store from `WITHOUT ROWID` to an ordinary table with an index of its keys.

A `WITHOUT ROWID` table stores its rows in the tree of its keys, and SQLite reads a whole row to compare its key. A few
large entries then slow down every write. Both tables accept the same statements, so the storage format is unchanged.

The migration is one transaction, so a crash leaves the old table.
"""

import contextlib
import shutil
import sqlite3
from pathlib import Path
from typing import Final

from crdtmesh.persistence.store_files import STATE_SCHEMA

# Rows are moved in batches of this size. Each reuses the pages that the previous one has freed, so that the file does
# not double.
_BATCH_BYTES: Final = 4 << 20

# The write-ahead log takes a copy of the table, and the file grows by the index and one batch. The check comes first,
# because a disk that fills up after the commit would leave the node unable to write.
_FREE_FACTOR: Final = 2

_REFUSALS: Final = (sqlite3.SQLITE_BUSY, sqlite3.SQLITE_FULL, sqlite3.SQLITE_IOERR)


def is_outdated(connection: sqlite3.Connection) -> bool:
    """Whether the store has the old table."""
    # stored data: in formats 2 to 9, `state` may be a `WITHOUT ROWID` table.
    query = "SELECT 1 FROM sqlite_master WHERE name = 'state' AND sql LIKE '%WITHOUT ROWID'"
    return bool(connection.execute(query).fetchall())


def migrate(connection: sqlite3.Connection, path: Path) -> str:
    """Replaces the old table. Returns why that is not possible now, in which case nothing was changed; else "".

    The caller must have checked the file's pages, because a copy would hide that a damaged page has lost rows.

    Complexity: O(size of the table).
    """
    needed_bytes = _FREE_FACTOR * path.stat().st_size
    disk = shutil.disk_usage(path)
    if disk.total and disk.free < needed_bytes:  # some network file systems report no size
        return f"it needs {(needed_bytes >> 20) + 1} MiB of free space, and the disk has {disk.free >> 20} MiB"
    try:
        connection.execute("BEGIN IMMEDIATE")
        _move_rows(connection)
        connection.execute("COMMIT")
    except sqlite3.OperationalError as error:
        if error.sqlite_errorcode & 0xFF not in _REFUSALS:
            raise
        return str(error)
    finally:
        connection.rollback()
        with contextlib.suppress(sqlite3.OperationalError):  # a later checkpoint frees the log's space instead
            connection.execute("PRAGMA wal_checkpoint(TRUNCATE)")
    return ""


def _move_rows(connection: sqlite3.Connection) -> None:
    ends = _batch_ends(connection)
    connection.execute("ALTER TABLE state RENAME TO old_state")
    connection.execute(STATE_SCHEMA)
    for end in ends:
        connection.execute("INSERT INTO state SELECT * FROM old_state WHERE key <= ?", (end,))
        connection.execute("DELETE FROM old_state WHERE key <= ?", (end,))
    connection.execute("INSERT INTO state SELECT * FROM old_state")
    connection.execute("DROP TABLE old_state")


def _batch_ends(connection: sqlite3.Connection) -> list[bytes]:
    """Returns the last key of each full batch."""
    ends, batch_bytes = [], 0
    for key, row_bytes in connection.execute("SELECT key, length(key) + length(data) FROM state ORDER BY key"):
        batch_bytes += row_bytes
        if batch_bytes >= _BATCH_BYTES:
            ends.append(key)
            batch_bytes = 0
    return ends
