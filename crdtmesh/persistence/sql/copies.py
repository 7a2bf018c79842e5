"""Backups of a store in a database, and restores into a database."""

import contextlib
from collections.abc import Iterator, Sequence

from crdtmesh.persistence.backend import TABLES
from crdtmesh.persistence.copies import Copied, Copy, Source
from crdtmesh.persistence.errors import StoreExists, StoreForeign, StoreUnreachable, shown
from crdtmesh.persistence.sql import leases
from crdtmesh.persistence.sql.connection import Connection, atomically
from crdtmesh.persistence.sql.leases import StoreRow
from crdtmesh.persistence.sql.store import SqlOptions, refusing
from crdtmesh.persistence.sql.tables import StoreRows, has_schema, require_schema
from crdtmesh.persistence.sql.unheld import delete_rows


@contextlib.contextmanager
def database_source(options: SqlOptions) -> Iterator[tuple[Source, bool]]:
    """Opens the store of a node for reading, without its lease. Yields it, and whether its node has released it.

    The names in a pool change with each rollout. If the node has no store, the pool's most recently used store of a
    voter is opened.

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
        pool = [row for row in stores.values() if options.pool and row.pool == options.pool]
        row = stores.get(options.node) or max(pool, key=lambda row: (not row.has_left, row.renewed_ms), default=None)
        if row is None:
            raise StoreForeign(
                f"{options.url} has no store of node {shown(options.node)} of cluster {shown(options.cluster)}; "
                + (f"use --name with one of: {', '.join(sorted(stores)):.400}" if stores else "check --cluster")
            )
        members = [each.node for each in stores.values() if row.pool and each.pool == row.pool]
        where = f"the store of node {shown(row.node)} in {options.url}"
        yield Source(row.meta, StoreRows(connection, row.id), where, members), not row.holder


def write_database_copy(copy: Copy, options: SqlOptions, *, replaces: bool) -> Copied:
    """Writes a copy as the store of its node, in one transaction.

    With `replaces`, the copy replaces all stores of its pool unless one of them is in use. Any store that stayed would
    undo the restore as soon as a node claimed it.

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
        # Without `--store-claim` the store leaves its pool, and the result names the stores that stay there.
        pool = _other_stores(connection, options, options.pool or (old.pool if old else ""))
        replaced: Sequence[StoreRow] = ()
        if replaces and options.pool and not pool.held:
            replaced = pool.unheld
            copy.replace_pool([row.node for row in replaced])
        try:
            with atomically(connection):
                for row in filter(None, (old, *replaced)):
                    delete_rows(connection, row)
                size_bytes = _write_rows(connection, copy, pool=options.pool)
        except StoreUnreachable as error:
            if size_bytes is None:  # the commit was not sent
                raise
            cause = str(error)
        else:
            remaining = [row.node for row in pool.rows if row not in replaced]
            return copy.result(size_bytes)._replace(replaced=[row.node for row in replaced], remaining=remaining)
    raise StoreUnreachable(
        f"{where} did not confirm the commit ({cause}), so the store may have been restored; "
        "restore it again with --replace"
    )


def _other_stores(connection: Connection, options: SqlOptions, pool: str) -> leases.Listing:
    """Returns the stores of a pool, except that of `options.node`."""
    if not pool:
        return leases.Listing()
    listing = leases.await_listing(connection, options.cluster, options.times)
    return listing.where(lambda row: row.pool == pool and row.node != options.node)


def _write_rows(connection: Connection, copy: Copy, *, pool: str) -> int:
    """Inserts the copy. Returns the size of its data in bytes."""
    target = StoreRows(connection, leases.create(connection, copy.meta, pool=pool, holder="").id)
    size_bytes = 0
    for table in TABLES:
        for rows in copy.pages(table):
            target.insert(table, rows)
            size_bytes += sum(len(data) for _, _, data in rows)
    return size_bytes
