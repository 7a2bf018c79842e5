"""The tables of the SQL store: creating and checking them, and reading and writing a store's rows.

`crdtmesh_stores` has one row for each node (see `leases`). The other tables hold the rows of all nodes, by the id of
their store. A large row is split into parts, because a document of 64 MiB would exceed MariaDB's `max_allowed_packet`.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final

from crdtmesh.persistence.backend import TABLES, Checksums, StoredRow, StoreTable, before_first
from crdtmesh.persistence.errors import StoreTooNew, StoreUnreachable
from crdtmesh.persistence.sql.connection import Connection, Part, atomically

SCHEMA_VERSION: Final = 1

PART_BYTES: Final = 64 * 1024

# Bounds of one statement. As hexadecimal text it stays below the smallest usual `max_allowed_packet` of 4 MiB.
STATEMENT_BYTES: Final = 1 << 20
STATEMENT_ROWS: Final = 1_024

# Rows that one statement deletes when a store is cleared, so that no statement comes near the reply timeout.
_CLEARED_ROWS: Final = 10_000

_STORES: Final = """crdtmesh_stores (
    id BIGINT PRIMARY KEY, cluster {name} NOT NULL, node {name} NOT NULL,
    format_version INTEGER NOT NULL, disk_id {name} NOT NULL, encryption TEXT NOT NULL,
    pool {name} NOT NULL, has_left BOOLEAN NOT NULL, is_set_back BOOLEAN NOT NULL,
    holder {name} NOT NULL, commits BIGINT NOT NULL, renewed_ms BIGINT NOT NULL,
    UNIQUE (cluster, node)){options}"""
_ROWS: Final = """crdtmesh_{table} (
    store BIGINT NOT NULL, id {id} NOT NULL, part INTEGER NOT NULL, checksum BIGINT NOT NULL, data {data} NOT NULL,
    PRIMARY KEY (store, id, part)){options}"""
_SCHEMA: Final = "crdtmesh_schema (version INTEGER PRIMARY KEY){options}"


def has_schema(connection: Connection, where: str) -> bool:
    """Returns whether the tables exist.

    Raises:
        StoreTooNew: a newer version has created them.
    """
    if not connection.has_table("crdtmesh_schema"):
        return False
    [(version,)] = connection.query("SELECT max(version) FROM crdtmesh_schema")
    if version is not None and version > SCHEMA_VERSION:
        raise StoreTooNew(
            f"{where} has schema version {version}, this version reads up to {SCHEMA_VERSION}; run the newer version"
        )
    return version is not None


def require_schema(connection: Connection, where: str) -> None:
    """Creates the tables if they do not exist, and checks that this user may read and change them."""
    if not has_schema(connection, where):
        try:
            _create_schema(connection)
        except StoreUnreachable:
            if not has_schema(connection, where):  # otherwise another node was faster
                raise
    # A missing privilege would otherwise show only at the first checkpoint, and stop all writes.
    for table in ("stores", *TABLES):
        connection.execute(f"INSERT INTO crdtmesh_{table} SELECT * FROM crdtmesh_{table} WHERE 1 = 0")
        change = "UPDATE crdtmesh_stores SET commits = 0" if table == "stores" else f"DELETE FROM crdtmesh_{table}"
        connection.execute(f"{change} WHERE 1 = 0")


def _create_schema(connection: Connection) -> None:
    types = connection.column_types
    rows = [_ROWS.format(table=table, id="BIGINT" if table == "log" else types["key"], **types) for table in TABLES]
    with atomically(connection):
        connection.lock_schema()
        # MariaDB commits each CREATE by itself, so the version comes last.
        for definition in (_STORES.format(**types), *rows, _SCHEMA.format(**types)):
            connection.execute(f"CREATE TABLE IF NOT EXISTS {definition}")
        if not connection.query("SELECT 1 FROM crdtmesh_schema"):
            connection.execute("INSERT INTO crdtmesh_schema VALUES (%s)", (SCHEMA_VERSION,))


def parts_of(rows: Iterable[StoredRow]) -> Iterator[Part]:
    """Splits rows into parts. The last part of a row is shorter than `PART_BYTES`, and may be empty."""
    for key, checksum, data in rows:
        for number in range(len(data) // PART_BYTES + 1):
            yield key, number, checksum, data[number * PART_BYTES : (number + 1) * PART_BYTES]


class StoreRows:
    """The rows of one store. Within a snapshot transaction it is a `Snapshot`."""

    def __init__(self, connection: Connection, store: int) -> None:
        self._connection = connection
        self._store = store

    def pages(self, table: StoreTable, *, after: Any = None) -> Iterator[Sequence[StoredRow]]:
        """Yields all rows of a table, or those after a key; see `Snapshot.pages`."""
        after = after or before_first(table)
        while rows := self.page(table, after):
            yield rows
            after = rows[-1][0]

    def page(self, table: StoreTable, after: Any, outside: Checksums | None = None) -> list[StoredRow]:
        """Returns the next rows after a key; with `outside`, only rows whose checksum is outside that range."""
        wanted = "" if outside is None else " AND checksum NOT BETWEEN %s AND %s"
        rows: list[StoredRow] = self._connection.query(
            f"SELECT id, checksum, data FROM crdtmesh_{table} WHERE store = %s AND id > %s AND part = 0{wanted}"
            f" ORDER BY id LIMIT {STATEMENT_ROWS // 2}",
            (self._store, after, *(outside or ())),
        )
        size_bytes = 0
        for index, (key, checksum, data) in enumerate(rows):
            if len(data) >= PART_BYTES:
                sql = f"SELECT data FROM crdtmesh_{table} WHERE store = %s AND id = %s AND part > 0 ORDER BY part"
                whole = b"".join([data, *(part for (part,) in self._connection.query(sql, (self._store, key)))])
                rows[index] = key, checksum, whole
                size_bytes += len(whole)
                if size_bytes >= 16 * STATEMENT_BYTES:
                    return rows[: index + 1]
        return rows

    def count_outside(self, checksums: Checksums) -> int:
        """Counts the rows to re-encrypt: those whose checksum, which names the encryption key, is outside the range."""
        sql = "SELECT count(*) FROM crdtmesh_{} WHERE store = %s AND part = 0 AND checksum NOT BETWEEN %s AND %s"
        return sum(self._connection.query(sql.format(table), (self._store, *checksums))[0][0] for table in TABLES)

    def log_ids(self) -> range:
        """Returns the ids of the log."""
        sql = "SELECT min(id), max(id) FROM crdtmesh_log WHERE store = %s"
        [(low, high)] = self._connection.query(sql, (self._store,))
        return range(1, 1) if high is None else range(low, high + 1)

    def insert(self, table: StoreTable, rows: Iterable[StoredRow]) -> None:
        """Inserts rows whose keys the table does not have."""
        parts: list[Part] = []
        size_bytes = 0
        for part in parts_of(rows):
            parts.append(part)
            size_bytes += len(part[3])
            if size_bytes >= STATEMENT_BYTES or len(parts) >= STATEMENT_ROWS:
                self._connection.insert(f"crdtmesh_{table}", self._store, parts)
                parts, size_bytes = [], 0
        if parts:
            self._connection.insert(f"crdtmesh_{table}", self._store, parts)

    def delete(self, table: StoreTable, keys: Sequence[Any]) -> None:
        """Deletes the rows of these keys, if there are any."""
        # MariaDB turns a list of 1,000 values into a subquery, for which it scans the table.
        for start in range(0, len(keys), STATEMENT_ROWS // 2):
            self._connection.delete(f"crdtmesh_{table}", self._store, keys[start : start + STATEMENT_ROWS // 2])

    def trim_log(self, first: int) -> None:
        """Deletes the log rows below an id."""
        self._connection.execute("DELETE FROM crdtmesh_log WHERE store = %s AND id < %s", (self._store, first))

    def clear(self) -> None:
        """Deletes all rows."""
        for table in TABLES:
            rows = f"FROM crdtmesh_{table} WHERE store = %s AND id > %s"
            batch_end = f"SELECT id {rows} ORDER BY id LIMIT 1 OFFSET {_CLEARED_ROWS - 1}"
            after = before_first(table)
            while found := self._connection.query(batch_end, (self._store, after)):
                self._connection.execute(f"DELETE {rows} AND id <= %s", (self._store, after, found[0][0]))
                after = found[0][0]
            self._connection.execute(f"DELETE FROM crdtmesh_{table} WHERE store = %s", (self._store,))
