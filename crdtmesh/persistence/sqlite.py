"""Store in one SQLite file: one writer thread, group commit.

All groups that are queued while a commit runs become the next transaction, so a busy node shares one sync among many
writes. In WAL mode with `synchronous=FULL` SQLite syncs the write-ahead log before a commit returns.

SQLite handles a **torn tail**: it checksums each frame of its write-ahead log, and drops a transaction with missing
frames at the next open. Such a transaction was never completed, hence never acknowledged; `wal` verifies that. A row
with a wrong checksum was damaged after it was written, so loading stops with an error. Loading stops as well when a
damaged page hides rows: rows missing at one node would count as removed, and be removed on all others.

A start writes the log once more and copies it into the database (a checkpoint), since a killed process may have left
commits that are on no disk yet. So everything that a store shows survives a power cut.

The store doesn't interpret rows and doesn't retry. After a failed commit it writes nothing more; the node reloads.
"""

import sqlite3
import threading
import time
import zlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import chain
from pathlib import Path
from queue import SimpleQueue
from typing import Any, Final

from crdtmesh.persistence.base import (
    FORMAT_FIRST,
    FORMAT_VERSION,
    Completion,
    Loaded,
    LogRecord,
    Record,
    RequireFormat,
    StateRows,
    StoreMeta,
    TrimLog,
    format_with,
)
from crdtmesh.persistence.directory_lock import PATIENCE_S, DirectoryLock, lock
from crdtmesh.persistence.errors import (
    CorruptRecord,
    StoreFailed,
    shown,
)
from crdtmesh.persistence.memory import check_meta
from crdtmesh.persistence.store_files import (
    DATABASE_NAME,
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

# Rows that are read, compared with their checksums and handed on in one go. Each is a tuple until then, and Python
# collects garbage after 700 new ones: with 1,000 at a time a load takes a seventh longer.
_ROWS_AT_ONCE: Final = 512

# How often the thread looks whether its files were moved or deleted. All that they hold is lost then anyway, so what is
# acknowledged until the next look makes little difference.
_LOOK_EVERY_S: Final = 1.0

# So many log rows go in by one statement: three values each, of which SQLite takes 999 at least.
_LOG_ROWS_AT_ONCE: Final = 64

# SQLite begins its write-ahead log anew once it has some 4 MB. A reader that stays longer, as a backup does, makes it
# grow, and its file would keep that size.
LOG_FILE_BYTES_KEPT: Final = 16 * 1024 * 1024

_RAISE_FORMAT: Final = (
    "UPDATE meta SET value = CAST(:format AS TEXT) WHERE name = 'format_version' AND CAST(value AS INTEGER) < :format"
)

_INSERT_LOG: Final = "INSERT INTO log (id, checksum, data) VALUES"


@dataclass(frozen=True, slots=True, kw_only=True)
class SqliteOptions:
    """How a `SqliteStore` uses its directory.

    Attributes:
        directory: made with mode 0700 when it does not exist.
        node: name of the owner; a directory of another node is refused.
        cluster: name of its cluster; likewise.
        size_bytes_max: the file may not grow beyond this; a commit that needs more fails as on a full disk. None: no
            limit but the disk's own.
    """

    directory: Path
    node: str
    cluster: str
    size_bytes_max: int | None = None

    def __post_init__(self) -> None:
        """Refuses a limit that holds not even the empty tables."""
        if self.size_bytes_max is not None and self.size_bytes_max < 16 * PAGE_SIZE_BYTES:
            raise ValueError(
                f"size_bytes_max={self.size_bytes_max} is below {16 * PAGE_SIZE_BYTES}; leave it out for no limit"
            )


class SqliteStore:
    """A `Store` in one SQLite file.

    Args:
        options: where, and for whom.
        completion: told of finished groups on the writer thread; it should only hand over to the owner's thread.

    Attributes:
        disk_id: see `StoreMeta`; known once the store is open.
    """

    def __init__(self, options: SqliteOptions, completion: Completion) -> None:
        self._options = options
        self._completion = completion
        self.disk_id = ""
        self._path = options.directory / DATABASE_NAME
        self._lock: DirectoryLock | None = None
        # Of groups; None ends the thread.
        self._queue: SimpleQueue[tuple[int, Sequence[Record]] | None] = SimpleQueue()
        self._is_open = False
        self._thread: threading.Thread | None = None
        self._connection: sqlite3.Connection | None = None
        # Which files are written to, and when to look next whether others would find them.
        self._files: dict[Path, tuple[int, int] | None] = {}
        self._look_s = 0.0
        # Rows of the log: `first` is the oldest id, `next` the id of the next one. Only the writer thread uses them.
        self._log_first = 1
        self._log_next = 1
        self._format = FORMAT_FIRST

    def open(self) -> StoreMeta:
        """Locks and checks the directory, then starts the writer thread; see `Store.open`."""
        options = self._options
        options.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._lock = lock(options.directory, patience_s=PATIENCE_S)
        try:
            is_fresh = not self._path.exists()
            if is_fresh:
                create(self._path, node=options.node, cluster=options.cluster)
            else:
                check_meta(
                    read_meta(self._path, is_locked=True),
                    node=options.node,
                    cluster=options.cluster,
                    where=str(options.directory),
                )
                close_to_others(self._path)
                secure_log(self._path)
            self._connection = self._connect()
            self.disk_id = disk_id_of(self._connection)
        except BaseException as error:
            self._release()
            if isinstance(error, sqlite3.Error):
                raise not_opened(self._path, error) from error
            raise
        self._files = {path: file_at(path) for path in (self._path, log_of(self._path))}
        self._thread = threading.Thread(target=self._run, name="crdtmesh-store", daemon=True)
        self._thread.start()
        self._is_open = True
        return StoreMeta(node=options.node, cluster=options.cluster, is_fresh=is_fresh, disk_id=self.disk_id)

    def load(self) -> Iterator[Loaded]:
        """State rows by key, then the log, on a connection of its own; see `Store.load`."""
        connection = sqlite3.connect(f"{self._path.absolute().as_uri()}?mode=ro", uri=True)
        try:
            check_pages(connection, self._path)
            state = connection.execute("SELECT key, checksum, data FROM state ORDER BY key")
            while rows := state.fetchmany(_ROWS_AT_ONCE):
                keys, checksums, contents = zip(*rows, strict=True)
                _check_rows(checksums, keys, contents, "state")
                yield StateRows(keys, contents)
            following = None
            for row, checksum, data in connection.execute("SELECT id, checksum, data FROM log ORDER BY id"):
                # A damaged page can hide rows without a wrong checksum.
                if following not in (None, row):
                    raise CorruptRecord(f"log row {following} expected, {row} found; restore a backup")
                following = row + 1
                check_row(checksum, b"", data, where=f"log row {row}")
                yield LogRecord(data)
        except sqlite3.DatabaseError as error:
            raise CorruptRecord(f"{self._path} can't be read: {error}; restore a backup") from error
        finally:
            connection.close()

    def write(self, seq: int, records: Sequence[Record]) -> None:
        """Queues a group for the writer thread; see `Store.write`."""
        if not self._is_open:
            raise StoreFailed("the store is not open; open it before writing")
        self._queue.put((seq, records))

    def close(self) -> None:
        """Commits what is queued, ends the thread and releases the directory; closing twice is harmless."""
        self._is_open = False
        if self._thread is not None:
            self._queue.put(None)
            self._thread.join()
            self._thread = None
        self._release()

    # --- the writer thread

    def _run(self) -> None:
        failure: str | None = None
        take = self._queue.get
        while (group := take()) is not None:
            groups = [group]
            # All that came while the last ones were written; only this thread takes from the queue, so none blocks.
            for _ in range(self._queue.qsize()):
                if (group := take()) is None:
                    self._queue.put(None)
                    break
                groups.append(group)
            if failure is None:
                failure = self._misplaced() or self._commit([records for _, records in groups])
            # A failed transaction is answered with its first group, a good one with its last.
            self._completion(groups[0 if failure else -1][0], failure)

    def _misplaced(self) -> str | None:
        """Says when a file was moved or deleted: SQLite would go on writing to it, and a restart would not find it."""
        now_s = time.monotonic()
        if now_s < self._look_s:
            return None
        self._look_s = now_s + _LOOK_EVERY_S
        gone = [path for path, file in self._files.items() if file_at(path) != file]
        return f"{gone[0]} was moved or deleted while the node ran" if gone else None

    def _commit(self, groups: Sequence[Sequence[Record]]) -> str | None:
        connection = self._connection
        assert connection is not None
        first, following = self._log_first, self._log_next
        try:
            log = [record.data for records in groups for record in records if isinstance(record, LogRecord)]
            needed = self._format
            if needed < FORMAT_VERSION:
                needed = format_with(chain.from_iterable(groups), needed)
            if len(log) == sum(map(len, groups)) <= _LOG_ROWS_AT_ONCE and needed == self._format:
                self._append(connection, log)
                return None
            connection.execute("BEGIN IMMEDIATE")
            if needed > self._format:
                connection.execute(_RAISE_FORMAT, {"format": needed})
                self._format = needed
            self._execute(connection, groups)
            connection.execute("COMMIT")
        except (sqlite3.Error, OSError, MemoryError) as error:
            self._log_first, self._log_next = first, following
            if connection.in_transaction:
                connection.rollback()
            return f"{type(error).__name__}: {error}"
        return None

    def _append(self, connection: sqlite3.Connection, contents: Sequence[bytes]) -> None:
        """Adds to the log by one statement, which is a transaction of its own.

        Most groups are so. Around each statement this thread gives up the interpreter's lock, and waits for it again
        while the event loop is busy.
        """
        first, self._log_next = self._log_next, self._log_next + len(contents)
        rows = zip(range(first, self._log_next), map(zlib.crc32, contents), contents, strict=True)
        statement = f"{_INSERT_LOG} {', '.join(['(?, ?, ?)'] * len(contents))}"
        connection.execute(statement, [*chain.from_iterable(rows)])

    def _execute(self, connection: sqlite3.Connection, groups: Sequence[Sequence[Record]]) -> None:
        """Neighbouring state rows, and all log rows, go through one `executemany` each."""
        log: list[tuple[int, int, bytes]] = []
        state: list[tuple[bytes, int, bytes]] = []
        for records in groups:
            own = self._log_next  # the first log row of this group, which it does not trim itself
            for record in records:
                if isinstance(record, LogRecord):
                    log.append((self._log_next, checksum_of(b"", record.data), record.data))
                    self._log_next += 1
                elif isinstance(record, TrimLog):
                    self._log_first = min(self._log_first + record.rows, own)
                elif isinstance(record, RequireFormat):
                    continue  # `_commit` has recorded it
                elif record.data is None:
                    # Rows of one key must stay in order, so what is collected so far goes first.
                    _put(connection, state)
                    state = []
                    connection.execute("DELETE FROM state WHERE key = ?", (record.key,))
                else:
                    state.append((record.key, checksum_of(record.key, record.data), record.data))
        connection.execute("DELETE FROM log WHERE id < ?", (self._log_first,))
        _put(connection, state)
        # What one group brings, another one of the same transaction may have trimmed.
        connection.executemany(f"{_INSERT_LOG} (?, ?, ?)", [row for row in log if row[0] >= self._log_first])

    # --- opening

    def _connect(self) -> sqlite3.Connection:
        connection = sqlite3.connect(self._path, isolation_level=None, check_same_thread=False)
        try:
            connection.execute("PRAGMA journal_mode=WAL")
            connection.execute("PRAGMA synchronous=FULL")
            connection.execute(f"PRAGMA journal_size_limit={LOG_FILE_BYTES_KEPT}")
            connection.execute("PRAGMA wal_checkpoint(TRUNCATE)")
            if self._options.size_bytes_max is not None:
                pages = self._options.size_bytes_max // PAGE_SIZE_BYTES
                connection.execute(f"PRAGMA max_page_count={pages}")
            low, high = connection.execute("SELECT min(id), max(id) FROM log").fetchone()
        except sqlite3.Error:
            connection.close()
            raise
        if high is not None:
            self._log_first, self._log_next = low, high + 1
        return connection

    def _release(self) -> None:
        if self._connection is not None:
            self._connection.close()
            self._connection = None
        if self._lock is not None:
            self._lock.release()
            self._lock = None


def _put(connection: sqlite3.Connection, rows: list[tuple[bytes, int, bytes]]) -> None:
    if rows:
        connection.executemany(
            "INSERT INTO state (key, checksum, data) VALUES (?, ?, ?)"
            " ON CONFLICT (key) DO UPDATE SET checksum = excluded.checksum, data = excluded.data",
            rows,
        )


def checksum_of(key: bytes, data: bytes) -> int:
    """What stands beside a row."""
    return zlib.crc32(data, zlib.crc32(key))


def _check_rows(checksums: Sequence[Any], keys: Sequence[Any], contents: Sequence[Any], table: str) -> None:
    """Compares many rows with their checksums, in loops of C: the checksum of a row is that of its key and data."""
    try:
        if list(map(zlib.crc32, contents, map(zlib.crc32, keys))) == list(checksums):
            return
    except TypeError:
        pass  # a damaged page: which row it is says the look at each
    for checksum, key, data in zip(checksums, keys, contents, strict=True):
        check_row(checksum, key, data, where=f"{table} row {shown(key)}")


def check_pages(connection: sqlite3.Connection, path: Path) -> None:
    """Has SQLite compare its pages: a damaged one can hide rows, of which no checksum tells.

    Raises:
        CorruptRecord: one is damaged.

    Complexity: O(rows), a quarter of the time that reading them takes.
    """
    found = connection.execute("PRAGMA quick_check(1)").fetchone()[0]
    if found != "ok":
        raise CorruptRecord(f"{path} is damaged: {shown(found)}; restore a backup")


def check_row(checksum: object, key: object, data: object, *, where: str) -> None:
    """Compares a row with its checksum; SQLite may return any type from a damaged page."""
    if not isinstance(key, bytes) or not isinstance(data, bytes):
        raise CorruptRecord(f"{where}: bytes expected, {type(data).__name__} found; restore a backup")
    expected = checksum_of(key, data)
    if expected != checksum:
        raise CorruptRecord(f"{where}: checksum {expected:#x} expected, {shown(checksum)} found; restore a backup")
