"""Store in one SQLite file.

In WAL mode with `synchronous=FULL`, SQLite syncs the write-ahead log before a commit returns.

SQLite handles a **torn tail**: it checksums each frame of its write-ahead log, and drops a transaction with missing
frames at the next open. Such a transaction was never completed, hence never acknowledged; `wal` verifies that. A row
with a wrong checksum was damaged after it was written, so loading stops with an error. Loading also stops if a damaged
page hides rows, because rows missing at one node would count as removed and be removed on all other nodes.

A killed process may leave commits that are only in the page cache. Opening the store therefore rewrites the log and
copies it into the database (a checkpoint), so that everything it loads survives a power failure.
"""

import contextlib
import sqlite3
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final

from crdtmesh.persistence import state_table
from crdtmesh.persistence.backend import TABLES, Checksums, MetaCheck, StoredRow, StoreTable, Transaction
from crdtmesh.persistence.base import Completion, StoreMeta
from crdtmesh.persistence.directory_lock import PATIENCE_S, DirectoryLock, lock
from crdtmesh.persistence.errors import CorruptRecord, StoreFailed, WriteLocked, WriteRefused, shown
from crdtmesh.persistence.meta_checks import check_meta
from crdtmesh.persistence.node_files import NodeFiles
from crdtmesh.persistence.row_codec import StorageKeys
from crdtmesh.persistence.store_files import (
    DATABASE_NAME,
    FILES_SCHEMA,
    PAGE_SIZE_BYTES,
    close_to_others,
    create,
    disk_id_of,
    file_at,
    log_of,
    not_opened,
    read_meta,
    secure_log,
)
from crdtmesh.persistence.threaded import ThreadedStore

# Rows that are read, verified and returned as one batch. Each row is a tuple, and Python collects garbage after 700 new
# objects, so with batches of 1,000 a load takes a seventh longer.
_ROWS_AT_ONCE: Final = 512

# How often a commit checks whether the store's files were moved or deleted. All their contents are lost in that case,
# so the few writes that are acknowledged until the next check make little difference.
_FILE_CHECK_S: Final = 1.0

# Maximum number of rows in one INSERT. Each has three parameters, and SQLite allows at least 999.
_INSERTED_AT_ONCE: Final = 64

# Size to which the write-ahead log's file is truncated. SQLite normally restarts the log at about 4 MB, but a long read
# such as a backup makes it grow, and the file would keep that size.
LOG_FILE_BYTES_RETAINED: Final = 16 * 1024 * 1024

# Bounds of one re-encryption transaction, which delays the next commit while it runs.
_SLICE_ROWS: Final = 1_024
_SLICE_BYTES: Final = 4 << 20

_KEY_COLUMNS: Final[dict[StoreTable, str]] = {"files": "key", "state": "key", "log": "id"}

_SET_META: Final = "INSERT OR REPLACE INTO meta (name, value) VALUES (?, ?)"


@dataclass(frozen=True, slots=True, kw_only=True)
class SqliteOptions:
    """How a `SqliteStore` uses its directory.

    Attributes:
        directory: created with mode 0700 if it does not exist.
        node: name of the owner; a directory of another node is rejected.
        cluster: name of its cluster; a directory of another cluster is rejected.
        size_bytes_max: maximum file size, or None for no limit. A commit that needs more fails as on a full disk.
        keys: storage keys; with none, rows are not encrypted.
        awaits_disk: a commit that the disk refuses is repeated until it succeeds, instead of failing the store.
    """

    directory: Path
    node: str
    cluster: str
    size_bytes_max: int | None = None
    keys: StorageKeys = field(default_factory=dict, repr=False)
    awaits_disk: bool = False

    def __post_init__(self) -> None:
        """Rejects a size limit that is too small even for the empty tables."""
        if self.size_bytes_max is not None and self.size_bytes_max < 16 * PAGE_SIZE_BYTES:
            raise ValueError(
                f"size_bytes_max={self.size_bytes_max} is below {16 * PAGE_SIZE_BYTES}; leave it out for no limit"
            )


class SqliteStore(ThreadedStore):
    """A `Store` in one SQLite file; see `ThreadedStore`."""

    def __init__(self, options: SqliteOptions, completion: Completion) -> None:
        super().__init__(_SqliteBackend(options), completion, options.keys, awaits_disk=options.awaits_disk)


class SqliteSnapshot:
    """The rows that one read transaction sees."""

    def __init__(self, connection: sqlite3.Connection, path: Path) -> None:
        self._connection = connection
        self._path = path

    def pages(self, table: StoreTable) -> Iterator[Sequence[StoredRow]]:
        """Yields all rows of a table; see `Snapshot.pages`. The file's pages are verified before the state rows."""
        if table == "state":
            check_pages(self._connection, self._path)
        if _has_table(self._connection, table):
            key = _KEY_COLUMNS[table]
            found = self._connection.execute(f"SELECT {key}, checksum, data FROM {table} ORDER BY {key}")
            while rows := found.fetchmany(_ROWS_AT_ONCE):
                yield rows


class _SqliteBackend:
    """The `Backend` of a `SqliteStore`."""

    renewal_s: float | None = None

    def __init__(self, options: SqliteOptions) -> None:
        self._options = options
        self._path = options.directory / DATABASE_NAME
        self._lock: DirectoryLock | None = None
        self._opened: sqlite3.Connection | None = None
        # Device and inode of each open file, and when to check next that its path still refers to it.
        self._files: dict[Path, tuple[int, int] | None] = {}
        self._check_due_s = 0.0
        self._log_ids = range(1, 1)

    @property
    def _connection(self) -> sqlite3.Connection:
        assert self._opened is not None
        return self._opened

    def open(self, check: MetaCheck) -> StoreMeta:
        options = self._options
        options.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._lock = lock(options.directory, patience_s=PATIENCE_S)
        try:
            if self._path.exists():
                meta = read_meta(self._path, is_locked=True)
                check_meta(meta, node=options.node, cluster=options.cluster, where=str(options.directory))
                check(meta, str(options.directory))
                close_to_others(self._path)
                secure_log(self._path)
            else:
                NodeFiles(options.directory).mark_runs_as_copied()  # first, because no later `open` sees the loss
                create(self._path, node=options.node, cluster=options.cluster)
                meta = StoreMeta(node=options.node, cluster=options.cluster, is_fresh=True)
            self._connect()
            meta = replace(meta, disk_id=disk_id_of(self._connection))
            if state_table.is_outdated(self._connection):
                check_pages(self._connection, self._path)
                meta = replace(meta, migration_problem=state_table.migrate(self._connection, self._path))
        except BaseException as error:
            self.close()
            if isinstance(error, sqlite3.Error):
                raise not_opened(self._path, error) from error
            raise
        self._files = {path: file_at(path) for path in (self._path, log_of(self._path))}
        return meta

    def _connect(self) -> None:
        connection = self._opened = sqlite3.connect(self._path, isolation_level=None, check_same_thread=False)
        connection.execute("PRAGMA fullfsync=ON")  # on macOS, a plain sync leaves a commit in the drive's cache
        connection.execute("PRAGMA journal_mode=WAL")
        connection.execute("PRAGMA synchronous=FULL")
        connection.execute(f"PRAGMA journal_size_limit={LOG_FILE_BYTES_RETAINED}")
        connection.execute("PRAGMA wal_checkpoint(TRUNCATE)")
        if self._options.size_bytes_max is not None:
            connection.execute(f"PRAGMA max_page_count={self._options.size_bytes_max // PAGE_SIZE_BYTES}")
        low, high = connection.execute("SELECT min(id), max(id) FROM log").fetchone()
        self._log_ids = range(1, 1) if high is None else range(low, high + 1)

    def log_ids(self) -> range:
        return self._log_ids

    @contextlib.contextmanager
    def snapshot(self) -> Iterator[SqliteSnapshot]:
        connection = sqlite3.connect(f"{self._path.absolute().as_uri()}?mode=ro", uri=True, isolation_level=None)
        try:
            connection.execute("BEGIN")
            yield SqliteSnapshot(connection, self._path)
        except sqlite3.DatabaseError as error:
            raise CorruptRecord(f"{self._path} can't be read: {error}; restore a backup") from error
        finally:
            connection.close()

    def commit(self, transaction: Transaction) -> None:
        self._require_in_place()
        connection, rows = self._connection, transaction.appended
        try:
            if transaction.only_appends and 0 < len(rows) <= _INSERTED_AT_ONCE:
                # One statement is a transaction of its own. Around each statement this thread releases the GIL, and
                # has to wait for it again while the event loop is busy.
                connection.execute(f"INSERT INTO log VALUES {_placeholders(len(rows))}", [*row for row in rows])
                return
            connection.execute("BEGIN IMMEDIATE")
            if transaction.only_appends and not rows:
                # An empty commit tests the disk. SQLite writes and syncs the header even if this value is unchanged.
                connection.execute("PRAGMA user_version=0")
            self._execute(transaction)
            connection.execute("COMMIT")
        except (sqlite3.Error, OSError, MemoryError) as error:
            if connection.in_transaction:
                connection.rollback()
            code = getattr(error, "sqlite_errorcode", 0) & 0xFF
            if code == sqlite3.SQLITE_BUSY:
                raise WriteLocked(f"another program has locked {DATABASE_NAME}") from error
            # A repetition writes every frame of the transaction again, so it does not rely on pages that the kernel
            # may have dropped after a failed sync.
            is_refused = code in (sqlite3.SQLITE_FULL, sqlite3.SQLITE_IOERR)
            raise (WriteRefused if is_refused else StoreFailed)(f"{type(error).__name__}: {error}") from error

    def _require_in_place(self) -> None:
        """Fails if a file was moved or deleted: SQLite would go on writing to it, and a restart would not find it."""
        now_s = time.monotonic()
        if now_s >= self._check_due_s:
            self._check_due_s = now_s + _FILE_CHECK_S
            if gone := [path for path, file in self._files.items() if file_at(path) != file]:
                raise StoreFailed(f"{gone[0]} was moved or deleted while the node ran")

    def _execute(self, transaction: Transaction) -> None:
        connection = self._connection
        if transaction.format_version:
            connection.execute(_SET_META, ("format_version", str(transaction.format_version)))
        if transaction.encryption:
            connection.execute(_SET_META, ("encryption", transaction.encryption))
        if transaction.log_first:
            connection.execute("DELETE FROM log WHERE id < ?", (transaction.log_first,))
        if "files" in transaction.replaced or "files" in transaction.deleted:
            connection.execute(FILES_SCHEMA)
        for table, keys in transaction.deleted.items():
            connection.executemany(f"DELETE FROM {table} WHERE key = ?", zip(keys))
        for table, rows in transaction.replaced.items():
            # Many rows share a statement, because this thread must get the GIL back after each statement.
            batched = len(rows) - len(rows) % _INSERTED_AT_ONCE
            for first in range(0, batched, _INSERTED_AT_ONCE):
                batch = rows[first : first + _INSERTED_AT_ONCE]
                connection.execute(_upsert(table, len(batch)), [*row for row in batch])
            connection.executemany(_upsert(table, 1), rows[batched:])
        connection.executemany("INSERT INTO log VALUES (?, ?, ?)", transaction.appended)

    def renew(self) -> None:
        """The directory's lock needs no renewal."""

    def count_outside(self, checksums: Checksums) -> int:
        query = "SELECT count(*) FROM {} WHERE checksum NOT BETWEEN ? AND ?"
        tables = [table for table in TABLES if _has_table(self._connection, table)]
        return sum(self._connection.execute(query.format(table), checksums).fetchone()[0] for table in tables)

    def rows_outside(self, table: StoreTable, checksums: Checksums, after: Any) -> list[StoredRow]:
        if not _has_table(self._connection, table):
            return []
        key, rows, size_bytes = _KEY_COLUMNS[table], list[StoredRow](), 0
        query = f"SELECT {key}, checksum, data FROM {table} WHERE {key} > ? AND checksum NOT BETWEEN ? AND ?"
        with contextlib.closing(self._connection.execute(f"{query} ORDER BY {key}", (after, *checksums))) as found:
            for row in found:
                rows.append(row)
                size_bytes += len(row[2])
                if len(rows) >= _SLICE_ROWS or size_bytes >= _SLICE_BYTES:
                    break
        return rows

    def erase_free_space(self) -> str:
        """Rebuilds the file and empties the write-ahead log, because both keep the bytes of overwritten rows."""
        try:
            self._connection.execute("VACUUM")
            is_busy = self._connection.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()[0]
        except sqlite3.OperationalError as error:
            return str(error)
        return "another process, such as a backup, is reading the store" if is_busy else ""

    def close(self) -> None:
        if self._opened is not None:
            self._opened.close()
            self._opened = None
        if self._lock is not None:
            self._lock.release()
            self._lock = None


def _placeholders(rows: int) -> str:
    return ", ".join(["(?, ?, ?)"] * rows)


def _upsert(table: StoreTable, rows: int) -> str:
    return (
        f"INSERT INTO {table} VALUES {_placeholders(rows)} ON CONFLICT ({_KEY_COLUMNS[table]})"
        " DO UPDATE SET checksum = excluded.checksum, data = excluded.data"
    )


def _has_table(connection: sqlite3.Connection, table: StoreTable) -> bool:
    """Returns False only if the optional `files` table is missing. Any other missing table fails its query."""
    query = "SELECT 1 FROM sqlite_master WHERE name = 'files'"
    return table != "files" or bool(connection.execute(query).fetchall())


def check_pages(connection: sqlite3.Connection, path: Path) -> None:
    """Runs SQLite's page check, because a damaged page can hide rows without causing a checksum error.

    Raises:
        CorruptRecord: a page is damaged.

    Complexity: O(rows), a quarter of the time that reading them takes.
    """
    found = connection.execute("PRAGMA quick_check(1)").fetchone()[0]
    if found != "ok":
        raise CorruptRecord(f"{path} is damaged: {shown(found)}; restore a backup")
