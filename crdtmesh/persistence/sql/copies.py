"""Backups of a store in a database, and restores into a database."""

import contextlib
from collections.abc import Iterator

from crdtmesh.persistence.backend import TABLES
from crdtmesh.persistence.copies import Copied, Copy, Source
from crdtmesh.persistence.errors import StoreExists, StoreForeign, StoreInUse, StoreUnreachable, shown
from crdtmesh.persistence.sql import leases
from crdtmesh.persistence.sql.connection import Connection, atomically
from crdtmesh.persistence.sql.leases import StoreRow
from crdtmesh.persistence.sql.store import SqlOptions, refusing
from crdtmesh.persistence.sql.tables import StoreRows, has_schema, require_schema


@contextlib.contextmanager
def database_source(options: SqlOptions) -> Iterator[tuple[Source, bool]]:
    """Opens the store of a node for reading, without its lease. Yields it, and whether its node has released it.

    Raises:
        StoreForeign: the node has no store there.
        StoreUnusable: the database can't be read.
    """
    with refusing(options.url), contextlib.closing(options.connect()) as connection:
        is_set_up = has_schema(connection, str(options.url))
        connection.begin_snapshot()
        stores = (
            {row.node: row for row in leases.select(connection, "cluster = %s", options.cluster)} if is_set_up else {}
        )
        if options.node not in stores:
            raise StoreForeign(
                f"{options.url} has no store of node {shown(options.node)} of cluster {shown(options.cluster)}; "
                + (f"use --name with one of: {', '.join(sorted(stores)):.400}" if stores else "check --cluster")
            )
        row = stores[options.node]
        where = f"the store of node {shown(row.node)} in {options.url}"
        yield Source(row.meta, StoreRows(connection, row.id), where), not row.holder


def write_database_copy(copy: Copy, options: SqlOptions, *, replaces: bool) -> Copied:
    """Writes a copy as the store of its node, in one transaction.

    Raises:
        StoreExists: the node has a store there, and `replaces` is not set.
        StoreInUse: the node is running.
        StoreUnusable: the database can't be written; nothing was changed.
        StoreUnreachable: the commit got no reply, so the outcome is unknown.
        CorruptRecord: a row of the source is not what was written.
    """
    meta, where, size_bytes = copy.meta, str(options.url), None
    with refusing(options.url), contextlib.closing(options.connect()) as connection:
        connection.prepare_writer()
        require_schema(connection, where)
        if not replaces and leases.named(connection, meta.cluster, meta.node) is not None:
            raise StoreExists(f"{where} has a store of node {shown(meta.node)}; use --replace to overwrite it")
        old = leases.await_named(connection, meta.cluster, meta.node, options.times, where) if replaces else None
        try:
            with atomically(connection):
                size_bytes = _write_rows(connection, copy, old, pool=options.pool)
        except StoreUnreachable as error:
            if size_bytes is None:  # the commit was not sent
                raise
            cause = str(error)
        else:
            return copy.result(size_bytes)
    raise StoreUnreachable(
        f"{where} did not confirm the commit ({cause}), so the store may have been restored; "
        "restore it again with --replace"
    )


def _write_rows(connection: Connection, copy: Copy, old: StoreRow | None, *, pool: str) -> int:
    """Deletes the old store if there is one, and inserts the copy. Returns the size of the copy's data in bytes."""
    if old is not None:
        sql = "DELETE FROM crdtmesh_stores WHERE id = %s AND commits = %s AND renewed_ms = %s"
        if not connection.execute(sql, (old.id, old.commits, old.renewed_ms)):
            raise StoreInUse(f"node {shown(old.node)} was started meanwhile; stop it, and try again")
        StoreRows(connection, old.id).clear()
    target = StoreRows(connection, leases.create(connection, copy.meta, pool=pool, holder="").id)
    size_bytes = 0
    for table in TABLES:
        for rows in copy.pages(table):
            target.insert(table, rows)
            size_bytes += sum(len(data) for _, _, data in rows)
    return size_bytes
