"""Files of a SQLite store: making, naming, locking and recognising them.

A new store is written beside its final name and renamed when it is whole, so a crash leaves a whole store or none.
"""

import os
import secrets
import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from crdtmesh.persistence.base import StoreMeta
from crdtmesh.persistence.errors import (
    CorruptRecord,
    StorageError,
    StoreExists,
    StoreUnusable,
)
from crdtmesh.persistence.wal import check_end, check_log, frames_taken, noted_in

DATABASE_NAME: Final = "state.sqlite3"

EMPTY: Final = ".empty"
COPY: Final = ".new"
"""Suffixes of stores that are being made."""

PAGE_SIZE_BYTES: Final = 4096

_DISK_CODES: Final = frozenset(
    (
        sqlite3.SQLITE_BUSY,
        sqlite3.SQLITE_CANTOPEN,
        sqlite3.SQLITE_FULL,
        sqlite3.SQLITE_IOERR,
        sqlite3.SQLITE_PERM,
        sqlite3.SQLITE_READONLY,
    )
)
"""What SQLite answers where not the data is at fault. Opening a store that is whole writes to the disk, too."""

_INSERT_META: Final = "INSERT INTO meta (name, value) VALUES (?, ?)"

_DISK_ID: Final = "disk_id"
_DISK_ID_BYTES: Final = 6

_PIECE_BYTES: Final = 1 << 20

SCHEMA: Final = (
    "CREATE TABLE meta (name TEXT PRIMARY KEY, value TEXT NOT NULL) WITHOUT ROWID",
    "CREATE TABLE log (id INTEGER PRIMARY KEY, checksum INTEGER NOT NULL, data BLOB NOT NULL)",
    "CREATE TABLE state (key BLOB PRIMARY KEY, checksum INTEGER NOT NULL, data BLOB NOT NULL) WITHOUT ROWID",
)

FILES_SCHEMA: Final = (
    "CREATE TABLE IF NOT EXISTS files (key BLOB PRIMARY KEY, checksum INTEGER NOT NULL, data BLOB NOT NULL)"
)
"""Created with its first row. Earlier versions ignore this table."""


def log_of(path: Path) -> Path:
    """The write-ahead log of a store."""
    return path.with_name(path.name + "-wal")


def _index_of(path: Path) -> Path:
    """What SQLite needs to find something in the log."""
    return path.with_name(path.name + "-shm")


def file_at(path: Path) -> tuple[int, int] | None:
    """Which file has a name now."""
    try:
        found = path.stat()
    except OSError:
        return None
    return found.st_dev, found.st_ino


def create(path: Path, *, node: str, cluster: str) -> None:
    """Makes an empty store beside its final name and renames it, so that a crash leaves a whole one or none.

    Raises:
        StoreExists: the node was to begin with a copy.
    """
    draft = drafts_of(path, COPY)[0]
    if draft.exists():
        raise StoreExists(
            f"the restore of {path.parent} was cut short: run crdtmesh restore again, or delete {draft} to start empty"
        )
    with drafted(path, StoreMeta(node=node, cluster=cluster), suffix=EMPTY):
        pass


def new_disk_id() -> str:
    """Returns a random `StoreMeta.disk_id`."""
    return secrets.token_hex(_DISK_ID_BYTES)


def disk_id_of(connection: sqlite3.Connection) -> str:
    """The id of a store. Stores that were made without one get it at their next start, unless the disk is full."""
    found = connection.execute("SELECT value FROM meta WHERE name = ?", (_DISK_ID,)).fetchone()
    if found is not None:
        return str(found[0])
    disk_id = new_disk_id()
    try:
        connection.execute(_INSERT_META, (_DISK_ID, disk_id))
    except sqlite3.OperationalError:
        return ""
    return disk_id


def drafts_of(path: Path, suffix: str) -> tuple[Path, Path]:
    """The files that `drafted` leaves when it is killed; the next one makes them anew."""
    return path.with_name(path.name + suffix), path.with_name(f"{path.name}{suffix}-journal")


@contextmanager
def drafted(path: Path, meta: StoreMeta, *, suffix: str) -> Iterator[sqlite3.Connection]:
    """A new store in a transaction; it gets its name when the block is left, whole and synced, and else is removed.

    Args:
        meta: whose it will be.
        suffix: of the name until then: `EMPTY` or `COPY`, so that what a crash leaves says what was lost.
    """
    draft, journal = drafts_of(path, suffix)
    draft.unlink(missing_ok=True)
    journal.unlink(missing_ok=True)
    os.close(os.open(draft, os.O_CREAT | os.O_EXCL, 0o600))  # what SQLite puts beside a file has the mode of that
    connection = sqlite3.connect(draft, isolation_level=None)
    try:
        connection.execute(f"PRAGMA page_size={PAGE_SIZE_BYTES}")
        connection.execute("PRAGMA synchronous=FULL")
        connection.execute("BEGIN IMMEDIATE")
        for statement in SCHEMA:
            connection.execute(statement)
        rows = [("format_version", str(meta.format_version)), ("node", meta.node), ("cluster", meta.cluster)]
        rows += [("encryption", meta.encryption)] if meta.encryption else []
        connection.executemany(_INSERT_META, [*rows, (_DISK_ID, new_disk_id())])
        yield connection
        connection.execute("COMMIT")
    except BaseException:
        connection.close()
        for file in (draft, journal):  # SQLite leaves its journal where the disk is full
            file.unlink(missing_ok=True)
        raise
    connection.close()
    # Left by a store of this name that was deleted after a crash: SQLite would play its log into the new one.
    for file in (log_of(path), _index_of(path)):
        file.unlink(missing_ok=True)
    draft.rename(path)
    sync_names(path.parent)


def read_meta(path: Path, *, is_locked: bool = False) -> StoreMeta:
    """Reads the meta table and leaves the directory as it is.

    After a crash the file alone is not a whole database: a copying of the write-ahead log into it (a checkpoint) may
    have been cut short, by a power cut or a full disk. Then it is read together with the log, for which SQLite wants an
    index file beside it; one that was not there is removed again.
    """
    log, index = log_of(path), _index_of(path)
    has_log = log.exists() and log.stat().st_size > 0
    before = index.read_bytes() if index.exists() else None
    try:
        connection = sqlite3.connect(
            f"{path.absolute().as_uri()}?{'mode=ro' if has_log else 'mode=ro&immutable=1'}", uri=True
        )
        try:
            values = dict(connection.execute("SELECT name, value FROM meta"))
            if is_locked:  # else somebody may be writing to it
                taken = frames_taken(index) if has_log else 0
                if has_log:
                    check_log(log, taken)
                check_end(log, noted_in(before or b""), taken)
        finally:
            connection.close()
            if before is None and index.exists():  # a disk that is read-only refuses to delete even what is not there
                index.unlink()
        return StoreMeta(
            node=values["node"],
            cluster=values["cluster"],
            format_version=int(values["format_version"]),
            encryption=str(values.get("encryption", "")),
        )
    except (sqlite3.Error, KeyError, ValueError) as error:
        raise not_opened(path, error) from error
    except CorruptRecord:
        if before is not None:
            index.write_bytes(before)  # SQLite has made it anew; the next start has to find what it said
        raise


def close_to_others(path: Path) -> None:
    """Lets only their owner read the files of a store; earlier releases left that to the umask."""
    for file in (path, log_of(path), _index_of(path)):
        with suppress(OSError):  # there is none, or it is another user's
            file.chmod(0o600)


def secure_log(path: Path) -> None:
    """Has the write-ahead log of a store on disk as it reads now.

    A process that was killed in a sync, or whose sync failed, leaves commits that only the page cache has. They read as
    any others, and a power cut takes them back. Another sync is not enough: after a failed one Linux takes the pages
    for written. So they are written once more.

    Raises:
        StoreUnusable: the disk did not take it.
    """
    log = log_of(path)
    if not log.exists():
        return
    try:
        with log.open("r+b", buffering=0) as file:
            at = 0
            while piece := os.pread(file.fileno(), _PIECE_BYTES, at):
                at += os.pwrite(file.fileno(), piece, at)
            os.fsync(file.fileno())
        sync_names(path.parent)
    except OSError as error:
        raise StoreUnusable(
            f"{log} can't be synced: {error.strerror}; see whether the disk is full, read-only or broken"
        ) from error


def sync_names(folder: Path) -> None:
    """Makes the renames in a folder durable."""
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def not_opened(path: Path, error: Exception) -> StorageError:
    """What a failure to open a store says of it."""
    code = getattr(error, "sqlite_errorcode", None)
    if code is not None and code & 0xFF in _DISK_CODES:  # the higher bits say more closely what happened
        return StoreUnusable(
            f"{path} can't be used: {error}; see whether the disk is full, read-only or broken, whose file it is, and "
            "who else has it open"
        )
    return CorruptRecord(
        f"{path} is not a crdtmesh store, or is damaged ({error}); use another --data-dir or restore a backup"
    )
