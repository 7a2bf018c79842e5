"""Backend protocol: what `ThreadedStore` needs from SQLite or from a database server.

A backend holds three tables of rows and interprets none of them. Checksums, encryption, group commit and retries are
done once, above it. Once the writer thread runs, other threads call only `snapshot`.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from typing import Any, Final, Literal, Protocol

from crdtmesh.persistence.base import StoreMeta

StoreTable = Literal["files", "state", "log"]
TABLES: Final[tuple[StoreTable, ...]] = ("files", "state", "log")

StoredRow = tuple[Any, int, bytes]
"""Key, checksum and data as stored. The key is a number in the log, and bytes in the other tables."""

Checksums = tuple[int, int]
"""The lowest and the highest checksum of rows that one key has encrypted."""

Rewritten = Mapping[bytes, Callable[[bytes, str], bytes]]
"""Maps a state row's key to a function `(data, node name)` that returns the row's data in that node's copy.

If the function returns empty data, the row is dropped.
"""

MetaCheck = Callable[[StoreMeta, str], None]
"""Called with a store's metadata and its location before anything is changed; raises to refuse the store."""


@dataclass(slots=True)
class Transaction:
    """The changes of one commit. A key occurs at most once in each table.

    Attributes:
        appended: new log rows.
        replaced: rows that are inserted or overwritten.
        deleted: keys of rows to delete.
        log_first: log rows below this id are deleted; 0 deletes none.
        format_version: the store's new format; 0 keeps it.
        encryption: the new `StoreMeta.encryption`; empty keeps it.
        ends_set_back: whether to clear `StoreMeta.is_set_back`.
    """

    appended: list[StoredRow] = field(default_factory=list)
    replaced: dict[StoreTable, list[StoredRow]] = field(default_factory=dict)
    deleted: dict[StoreTable, list[bytes]] = field(default_factory=dict)
    log_first: int = 0
    format_version: int = 0
    encryption: str = ""
    ends_set_back: bool = False

    @property
    def only_appends(self) -> bool:
        """Whether the transaction only appends to the log, as most do."""
        changes_meta = self.format_version or self.encryption or self.ends_set_back
        return not (self.replaced or self.deleted or self.log_first or changes_meta)


class Snapshot(Protocol):
    """A consistent view of a store's rows as of one commit."""

    def pages(self, table: StoreTable) -> Iterator[Sequence[StoredRow]]:
        """Yields all rows of a table in key order, a few hundred at a time.

        Raises:
            StorageError: the rows can't be read.
        """
        ...


class Backend(Protocol):
    """One node's rows in a database.

    The methods of the writer thread raise `StoreUnreachable` if the same call may be repeated later, and
    `StoreFailed` if the store takes no more writes.

    Attributes:
        renewal_s: how often `renew` must be called while nothing is committed; None if the backend has no lease.
    """

    renewal_s: float | None

    def open(self, check: MetaCheck) -> StoreMeta:
        """Takes the store for this process, and creates it if necessary; see `Store.open`."""
        ...

    def log_ids(self) -> range:
        """Returns the range of log row ids at the time of `open`."""
        ...

    def snapshot(self) -> AbstractContextManager[Snapshot]:
        """Opens a read transaction on a connection of its own."""
        ...

    def commit(self, transaction: Transaction) -> None:
        """Writes a transaction durably. Repeating the call after `StoreUnreachable` never applies it twice."""
        ...

    def renew(self) -> None:
        """Renews the lease."""
        ...

    def count_outside(self, checksums: Checksums) -> int:
        """Counts the rows to re-encrypt: those whose checksum, which names the encryption key, is outside the range."""
        ...

    def rows_outside(self, table: StoreTable, checksums: Checksums, after: Any) -> list[StoredRow]:
        """Returns the next rows whose checksum is outside the range, in key order; a few megabytes at most."""
        ...

    def erase_free_space(self) -> str:
        """Erases the remains of overwritten rows, if the backend can. Returns an error message, or an empty string."""
        ...

    def close(self) -> None:
        """Releases the store. Closing twice is harmless."""
        ...


def before_first(table: StoreTable) -> Any:
    """Returns a key that sorts before all rows of a table."""
    return 0 if table == "log" else b""
