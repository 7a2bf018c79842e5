"""Copies of stores, row by row and with every row verified: backups, and the stores that are restored from them.

A copy is read within one transaction, so it holds the state after one commit even while the node keeps writing. Rows
are decoded and encoded again, so a copy is encrypted only with the current key, whichever keys its source uses.
"""

import contextlib
import sqlite3
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from crdtmesh.persistence.backend import TABLES, Rewritten, Snapshot, StoredRow, StoreTable
from crdtmesh.persistence.base import StoreMeta
from crdtmesh.persistence.errors import CorruptRecord, StoreExists, StoreInUse, StoreUnusable
from crdtmesh.persistence.meta_checks import check_format
from crdtmesh.persistence.node_files import COPIED_RUNS, POOL, POOL_RESTORED, RUNS, encode_node_names, node_names_in
from crdtmesh.persistence.row_codec import FORMAT_ENCRYPTED, RowCodec, StorageKeys
from crdtmesh.persistence.sqlite import SqliteSnapshot
from crdtmesh.persistence.store_files import COPY, FILES_SCHEMA, drafted, log_of, not_opened, read_meta


class Copied(NamedTuple):
    """Summary of a finished copy.

    Attributes:
        meta: the copy's owner and format.
        state_rows: number of state rows: entries, parts of indexes, and a few others.
        log_rows: number of log rows, which hold the changes since the last checkpoint.
        replaced, kept: the nodes of the copy's pool whose stores it has replaced, and those whose stores remain.
    """

    meta: StoreMeta
    state_rows: int
    log_rows: int
    size_bytes: int
    replaced: Sequence[str] = ()
    remaining: Sequence[str] = ()


class Source(NamedTuple):
    """A store that is open for copying.

    Attributes:
        where: its file or URL, for messages.
        pool: the nodes of its pool, if it is a claimed store.
    """

    meta: StoreMeta
    snapshot: Snapshot
    where: str
    pool: Sequence[str] = ()


class Copy:
    """The rows of a copy, read lazily from its source.

    Args:
        rewritten: rewrites the state rows that are specific to one disk.
        node: the node that will own the copy; None for the node of the source.
        keys: decrypt the source; the first key encrypts the copy.
        files: the node's small files, to replace those of the source; None copies those of the source.

    Attributes:
        meta: the copy's metadata.

    Raises:
        StoreTooNew, StoreTooOld, StoreKeyMissing: the source can't be read.
    """

    def __init__(
        self,
        source: Source,
        *,
        rewritten: Rewritten,
        node: str | None = None,
        keys: StorageKeys | None = None,
        files: dict[str, bytes] | None = None,
    ) -> None:
        check_format(source.meta, where=source.where)
        self._source = source
        self._rewritten = rewritten
        self._files = files
        self._pool_files = {POOL: encode_node_names(source.pool)} if source.pool else {}
        self._codec = RowCodec(keys or {})
        self._codec.admit(source.meta.encryption, source.where)
        self._counts = dict.fromkeys(TABLES, 0)
        self.meta = StoreMeta(
            node=node or source.meta.node,
            cluster=source.meta.cluster,
            format_version=max(source.meta.format_version, FORMAT_ENCRYPTED if keys else 0),
            encryption=self._codec.encryption(),
        )

    def replace_pool(self, nodes: Sequence[str]) -> None:
        """Records that the copy replaces the stores of these nodes, and those of the pool that its backup came from."""
        earlier = node_names_in(self._source_files().get(POOL))
        self._pool_files = {POOL_RESTORED: encode_node_names([*nodes, *earlier])}

    def _source_files(self) -> dict[str, bytes]:
        pages = (self._codec.decode("files", page) for page in self._source.snapshot.pages("files"))
        return {name.decode(): data for page in pages for name, data in zip(*page, strict=True)}

    def pages(self, table: StoreTable) -> Iterator[Sequence[StoredRow]]:
        """Yields the copy's rows of a table. Complexity: O(rows), with a bounded number of them in memory.

        Raises:
            CorruptRecord: a row of the source is not what was written.
        """
        if table == "files":
            files = self._source_files() if self._files is None else self._files
            files = {name: data for name, data in files.items() if name not in (POOL, POOL_RESTORED)}
            files |= self._pool_files
            if RUNS in files:
                files[COPIED_RUNS] = files[RUNS]
            if files:
                yield self._codec.encode(table, [name.encode() for name in files], [*files.values()])
            return
        for stored in self._source.snapshot.pages(table):
            rows = dict(zip(*self._codec.decode(table, stored), strict=True))
            for key in self._rewritten.keys() & rows.keys() if table == "state" else ():
                rows[key] = self._rewritten[key](rows[key], self.meta.node)
                if not rows[key]:
                    del rows[key]
            self._counts[table] += len(rows)
            if rows:
                yield self._codec.encode(table, list(rows), list(rows.values()))

    def result(self, size_bytes: int) -> Copied:
        """Returns what was copied, once all pages have been read."""
        return Copied(self.meta, self._counts["state"], self._counts["log"], size_bytes)


class _FileSnapshot(SqliteSnapshot):
    """Reads a store without locking it. Fails if a node opens the store that was closed when the read began."""

    def __init__(self, connection: sqlite3.Connection, path: Path, *, was_at_rest: bool) -> None:
        super().__init__(connection, path)
        self._was_at_rest = was_at_rest

    def pages(self, table: StoreTable) -> Iterator[Sequence[StoredRow]]:
        yield from super().pages(table)
        if self._was_at_rest and log_of(self._path).exists():
            raise StoreInUse(f"{self._path} was opened by its node meanwhile; try again")


def _begin_read(path: Path, options: str) -> tuple[sqlite3.Connection, dict[str, str]]:
    """Opens a store with these URI options. Returns a connection in a read transaction, and the meta table."""
    with contextlib.ExitStack() as on_failure:
        try:
            reader = sqlite3.connect(f"{path.absolute().as_uri()}?{options}", uri=True, isolation_level=None)
            on_failure.callback(reader.close)
            reader.execute("BEGIN")
            values = dict(reader.execute("SELECT name, value FROM meta"))
        except sqlite3.DatabaseError as error:
            raise not_opened(path, error) from error
        on_failure.pop_all()
    return reader, values


@contextlib.contextmanager
def file_source(path: Path) -> Iterator[Source]:
    """Opens a SQLite store, in use or not, or a backup.

    Raises:
        CorruptRecord: the file is not a store, or is damaged.
        StoreTooNew, StoreTooOld: it has an unsupported format.
        StoreUnusable: the disk does not allow reading it.
    """
    meta = read_meta(path)
    check_format(meta, where=str(path))
    # Without a write-ahead log, no process has the store open. Opening it as immutable creates no files next to it.
    is_at_rest = not log_of(path).exists()
    try:
        reader, values = _begin_read(path, "mode=ro&immutable=1" if is_at_rest else "mode=ro")
    except StoreUnusable:
        if is_at_rest:
            raise
        # A full disk has no space for the log's index file. With `readonly_shm`, SQLite builds the index in memory,
        # and still takes the locks that protect the read from a node that starts meanwhile.
        reader, values = _begin_read(path, "mode=ro&readonly_shm=1")
    try:
        # A running node may have raised the format or changed the keys since `read_meta`.
        meta = replace(meta, format_version=int(values["format_version"]), encryption=values.get("encryption", ""))
        yield Source(meta, _FileSnapshot(reader, path, was_at_rest=is_at_rest), str(path))
    except sqlite3.DatabaseError as error:
        raise CorruptRecord(f"{path} can't be copied: {error}") from error
    finally:
        reader.close()


def write_file_copy(copy: Copy, target: Path, *, suffix: str = COPY) -> Copied:
    """Writes a copy into a file that does not exist yet. The file appears complete or not at all.

    Args:
        suffix: appended to the target's name until the copy is complete. No other process may use that name meanwhile.

    Raises:
        StoreExists: the target exists.
        StoreInUse: a node began to use the source meanwhile.
        CorruptRecord: a row of the source is damaged.
        OSError: the target can't be written.
    """
    if target.exists():
        raise StoreExists(f"{target} exists; name another file, or move it away")
    try:
        with drafted(target, copy.meta, suffix=suffix) as writer:
            for table in TABLES:
                for rows in copy.pages(table):
                    if table == "files":
                        writer.execute(FILES_SCHEMA)
                    writer.executemany(f"INSERT INTO {table} VALUES (?, ?, ?)", rows)
            if target.exists():
                raise StoreExists(f"{target} was made by somebody else meanwhile; name another file")
    except sqlite3.DatabaseError as error:
        raise CorruptRecord(f"the store can't be copied to {target}: {error}") from error
    return copy.result(target.stat().st_size)


def copy_store(
    source: Path, target: Path, *, rewritten: Rewritten, node: str | None = None, keys: StorageKeys | None = None
) -> Copied:
    """Copies a SQLite store or a backup into a new file; see `Copy` and `write_file_copy`."""
    with file_source(source) as opened:
        return write_file_copy(Copy(opened, rewritten=rewritten, node=node, keys=keys), target)
