"""Errors of the stores.

MeshError
└── StorageError           carries `outcome`
    ├── StoreRefused       this node can't use the store; nothing in it was touched
    │   ├── StoreInUse         another process holds its lock or its lease
    │   ├── StoreForeign       it belongs to another node or another cluster, or is missing
    │   ├── StoreVanished      the database does not have the store that this node used
    │   ├── StoreTooNew        a newer version wrote it
    │   ├── StoreTooOld        it predates the first release
    │   ├── StoreUnusable      the disk or the database did not let it be opened
    │   ├── StoreKeyMissing    it is encrypted with a key that was not given
    │   └── StoreExists        something exists where a new store was to be made
    ├── CorruptRecord      a row is not what was written, or the file is no store at all
    ├── StoreUnreachable   the database does not answer; the store retries
    └── StoreFailed        a commit failed; nothing after it is written
        ├── WriteRefused       the disk is full or reports an I/O error; the same commit may be repeated
        │   └── WriteLocked        another program holds the write lock of the SQLite file
        └── StoreLost          another process took the store, or the database lost commits
"""

from typing import Final, Literal

from crdtmesh.errors import MeshError

Outcome = Literal["not_applied", "unknown"]


class StorageError(MeshError):
    """Base class of all storage errors."""

    outcome: Outcome = "not_applied"


class StoreRefused(StorageError):
    """The store can't be used by this node; nothing in it was touched."""


class StoreInUse(StoreRefused):
    """Another process, or another store of this process, holds the directory's lock or the store's lease."""


class StoreForeign(StoreRefused):
    """The store belongs to another node or another cluster, or the store or backup to be read does not exist."""


class StoreVanished(StoreRefused):
    """The database does not have the store that this node used in its last run."""


class StoreTooNew(StoreRefused):
    """The store has a format that only a newer version understands."""


class StoreTooOld(StoreRefused):
    """The store has a format from before the first release, which is no longer supported."""


class StoreUnusable(StoreRefused):
    """The store could not be opened: the disk or the database fails, access is denied, or a driver is missing."""


class StoreKeyMissing(StoreRefused):
    """The store is encrypted with a key that was not given."""


class StoreExists(StoreRefused):
    """Something already exists where a store was to be created. It was left unchanged."""


class CorruptRecord(StorageError):
    """Bytes on disk are not what was written; the store is not opened, or not loaded further."""


class StoreFailed(StorageError):
    """A commit failed. Whether its records survive is unknown; nothing after it is written."""

    outcome: Outcome = "unknown"


class WriteRefused(StoreFailed):
    """The disk is full or reports an I/O error. Repeating the commit is safe, and succeeds once the disk is fixed."""


class WriteLocked(WriteRefused):
    """Another program holds the write lock of the SQLite file. The commit succeeds once the lock is released."""


class StoreLost(StoreFailed):
    """Another process has taken the store, or the database has lost commits that it had confirmed."""


class StoreUnreachable(StorageError):
    """The database does not answer, or reports an error. The last commit may have happened."""

    outcome: Outcome = "unknown"


REPR_CHARS_MAX: Final = 64


def shown(value: object) -> str:
    """Returns the `repr` of a value, truncated for an error message."""
    text = repr(value)
    return text if len(text) <= REPR_CHARS_MAX else text[: REPR_CHARS_MAX - 1] + "…"
