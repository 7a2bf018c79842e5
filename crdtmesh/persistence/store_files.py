"""Files of a SQLite store: creating, naming and validating them.

A new store is written under a temporary name and renamed when complete, so a crash leaves a complete store or none.
"""

import os
import secrets
import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from crdtmesh.common.file_owners import create_file
from crdtmesh.common.operating_system import sync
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
"""Suffixes of the temporary files of a new empty store and of a copy."""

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
"""SQLite error codes that don't indicate damaged data. Even opening an intact store writes to the disk."""

_INSERT_META: Final = "INSERT INTO meta (name, value) VALUES (?, ?)"

_DISK_ID: Final = "disk_id"
_DISK_ID_BYTES: Final = 6

_PIECE_BYTES: Final = 1 << 20

STATE_SCHEMA: Final = "CREATE TABLE state (key BLOB PRIMARY KEY, checksum INTEGER NOT NULL, data BLOB NOT NULL)"
"""It has row ids, so that its keys are in an index of their own; see `state_table`."""

SCHEMA: Final = (
    "CREATE TABLE meta (name TEXT PRIMARY KEY, value TEXT NOT NULL) WITHOUT ROWID",
    "CREATE TABLE log (id INTEGER PRIMARY KEY, checksum INTEGER NOT NULL, data BLOB NOT NULL)",
    STATE_SCHEMA,
)

FILES_SCHEMA: Final = (
    "CREATE TABLE IF NOT EXISTS files (key BLOB PRIMARY KEY, checksum INTEGER NOT NULL, data BLOB NOT NULL)"
)
"""Created with its first row. Earlier versions ignore this table."""


def log_of(path: Path) -> Path:
    """The write-ahead log of a store."""
    return path.with_name(path.name + "-wal")


def _index_of(path: Path) -> Path:
    """Returns the path of the index file of a store's write-ahead log."""
    return path.with_name(path.name + "-shm")


def file_at(path: Path) -> tuple[int, int] | None:
    """Returns the device and inode that a path currently refers to, or None."""
    try:
        found = path.stat()
    except OSError:
        return None
    return found.st_dev, found.st_ino


def create(path: Path, *, node: str, cluster: str) -> None:
    """Creates an empty store atomically.

    Raises:
        StoreExists: an interrupted restore has left its temporary file, so the node must not start empty.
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
    """Returns a store's disk id. Writes a new id into an older store without one; returns "" if that fails."""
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
    """Returns the temporary files that `drafted` leaves behind if it is killed. Its next call replaces them."""
    return path.with_name(path.name + suffix), path.with_name(f"{path.name}{suffix}-journal")


@contextmanager
def drafted(path: Path, meta: StoreMeta, *, suffix: str) -> Iterator[sqlite3.Connection]:
    """Yields a transaction on a new store. The store is synced and renamed if the block succeeds, and else deleted.

    Args:
        meta: the new store's metadata.
        suffix: `EMPTY` or `COPY`, appended to the temporary name so that a leftover file shows what was interrupted.
    """
    draft, journal = drafts_of(path, suffix)
    draft.unlink(missing_ok=True)
    journal.unlink(missing_ok=True)
    os.close(create_file(draft, os.O_RDONLY))  # SQLite gives its auxiliary files the same owner and mode
    connection = sqlite3.connect(draft, isolation_level=None)
    try:
        connection.execute(f"PRAGMA page_size={PAGE_SIZE_BYTES}")
        connection.execute("PRAGMA fullfsync=ON")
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
        for file in (draft, journal):  # SQLite leaves its journal behind if the disk is full
            file.unlink(missing_ok=True)
        raise
    connection.close()
    # A deleted store of the same name may have left these files, and SQLite would replay its log into the new store.
    for file in (log_of(path), _index_of(path)):
        file.unlink(missing_ok=True)
    draft.rename(path)
    sync_names(path.parent)


def read_meta(path: Path, *, is_locked: bool = False, checks_log: bool = True) -> StoreMeta:
    """Reads the meta table without changing the store.

    After a crash the main file alone may be incomplete, because a power failure or a full disk may have interrupted a
    checkpoint. It is then read together with the write-ahead log, for which SQLite creates an index file.

    Args:
        is_locked: whether the caller holds the directory lock. Only then is an index file that did not exist before
            removed again, because without the lock it may belong to a node that started during the read.
        checks_log: with `is_locked`, whether to check the log for lost commits.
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
            if is_locked and checks_log:  # without the lock, another process may be writing to the log
                taken = frames_taken(index) if has_log else 0
                if has_log:
                    check_log(log, taken)
                check_end(log, noted_in(before or b""), taken)
        finally:
            connection.close()
            # On a read-only disk, deleting even a missing file fails.
            if is_locked and before is None and index.exists():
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
            index.write_bytes(before)  # SQLite has rebuilt it, but the next start needs the original
        raise


def close_to_others(path: Path) -> None:
    """Makes a store's files readable only by their owner. Earlier releases left that to the umask."""
    for file in (path, log_of(path), _index_of(path)):
        with suppress(OSError):  # the file does not exist, or belongs to another user
            file.chmod(0o600)


def secure_log(path: Path) -> None:
    """Makes the current contents of a store's write-ahead log durable.

    If a process was killed during a sync, or its sync failed, some commits exist only in the page cache. They can be
    read like any others, but a power failure loses them. Another sync is not enough, because Linux marks the pages as
    clean after a failed sync. The log is therefore written again.

    Raises:
        StoreUnusable: the log could not be written or synced.
    """
    log = log_of(path)
    if not log.exists():
        return
    try:
        with log.open("r+b", buffering=0) as file:
            at = 0
            while piece := os.pread(file.fileno(), _PIECE_BYTES, at):
                at += os.pwrite(file.fileno(), piece, at)
            sync(file.fileno())
        sync_names(path.parent)
    except OSError as error:
        raise StoreUnusable(
            f"{log} can't be synced: {error.strerror}; see whether the disk is full, read-only or broken"
        ) from error


def sync_names(folder: Path) -> None:
    """Makes the renames in a folder durable."""
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        sync(descriptor)
    finally:
        os.close(descriptor)


def not_opened(path: Path, error: Exception) -> StorageError:
    """Classifies an error from opening a store as a problem of the disk or as damaged data."""
    code = getattr(error, "sqlite_errorcode", None)
    if code is not None and code & 0xFF in _DISK_CODES:  # the higher bits hold the extended result code
        return StoreUnusable(
            f"{path} can't be used: {error}; see whether the disk is full, read-only or broken, whose file it is, and "
            "who else has it open"
        )
    return CorruptRecord(
        f"{path} is not a crdtmesh store, or is damaged ({error}); use another --data-dir or restore a backup"
    )
