"""Stores that no process holds: listing, reading and deleting them.

Each step names the store's row as the caller has read it, and raises `StoreInUse` if that row has changed. The contents
that a caller has examined are therefore the contents that it deletes. Errors of the database are `StoreUnusable`.
"""

import contextlib
from collections.abc import Iterator, Mapping
from typing import Any

from crdtmesh.persistence.backend import StoreTable
from crdtmesh.persistence.errors import StoreForeign, StoreInUse, shown
from crdtmesh.persistence.meta_checks import check_format
from crdtmesh.persistence.row_codec import RowCodec
from crdtmesh.persistence.sql import leases
from crdtmesh.persistence.sql.connection import Connection, atomically
from crdtmesh.persistence.sql.leases import StoreRow
from crdtmesh.persistence.sql.store import SqlOptions, refusing
from crdtmesh.persistence.sql.tables import StoreRows, has_schema


@contextlib.contextmanager
def _connected(options: SqlOptions) -> Iterator[Connection]:
    with refusing(options.url), contextlib.closing(options.connect()) as connection:
        yield connection


def list_stores(options: SqlOptions) -> leases.Listing:
    """Returns the stores of the cluster. It takes a few seconds if a holder does not renew its lease."""
    with _connected(options) as connection:
        if not has_schema(connection, str(options.url)):
            return leases.Listing()
        return leases.await_listing(connection, options.cluster, options.times)


def read_rows(
    options: SqlOptions, row: StoreRow, after: Mapping[StoreTable, Any]
) -> Iterator[tuple[StoreTable, Any, bytes]]:
    """Yields table, key and contents of the rows that follow the given key in each table.

    Raises:
        StoreKeyMissing, StoreTooNew, CorruptRecord: the store can't be read.
    """
    check_format(row.meta, where="the store")
    codec = RowCodec(options.keys)
    codec.admit(row.encryption, "the store")
    with _connected(options) as connection:
        connection.begin_snapshot()
        if leases.named(connection, row.cluster, row.node) != row:
            raise _taken(row)
        for table, first in after.items():
            for page in StoreRows(connection, row.id).pages(table, after=first):
                for key, data in zip(*codec.decode(table, page), strict=True):
                    yield table, key, data


def revoke_lease(options: SqlOptions, row: StoreRow) -> None:
    """Ends an expired lease, so that its holder can't write again even if it was only frozen."""
    with _connected(options) as connection:
        connection.prepare_writer()
        if leases.take(connection, row, pool=row.pool, holder="", is_set_back=bool(row.is_set_back)) is None:
            raise _taken(row)


def delete_store(options: SqlOptions, row: StoreRow) -> None:
    """Deletes a store in one transaction."""
    with _connected(options) as connection:
        connection.prepare_writer()
        with atomically(connection):
            delete_rows(connection, row)


def delete_named(options: SqlOptions, node: str) -> None:
    """Deletes the store of a node that does not run. Raises `StoreForeign` if it has none."""
    listing = list_stores(options)
    if any(row.node == node for row in listing.held):
        raise StoreInUse(f"the store of node {shown(node)} is in use; stop its node first")
    row = next((row for row in listing.unheld if row.node == node), None)
    if row is None:
        raise StoreForeign(f"{options.url} has no store of node {shown(node)}; crdtmesh stores lists them")
    delete_store(options, row)


def delete_rows(connection: Connection, row: StoreRow) -> None:
    """Deletes a store within the caller's transaction. Deleting its row first takes the lease."""
    sql = "DELETE FROM crdtmesh_stores WHERE id = %s AND commits = %s AND renewed_ms = %s"
    if not connection.execute(sql, (row.id, row.commits, row.renewed_ms)):
        raise _taken(row)
    StoreRows(connection, row.id).clear()


def _taken(row: StoreRow) -> StoreInUse:
    return StoreInUse(f"node {shown(row.node)} was started meanwhile; stop it, and try again")
