"""Leases: which process holds a store, and how a starting process finds a store that it may take.

The row of a store names its `holder`, a random token of one process, and counts its `commits`. Every transaction of the
holder begins with an UPDATE that matches only if both are as it expects. That check is the fence: once another process
has taken the row, no write of the earlier holder succeeds. Clocks only decide when a takeover is attempted.

A holder renews `renewed_ms` with every commit, and twice a second while idle. A starting process watches the row. If
the row changes, the holder is alive. If it does not, the holder is presumed dead, but only after the process has
watched it for some seconds itself: after an outage of the database, all leases look expired until their holders have
reconnected. Session locks are not used, because a restart of the database frees them too.
"""

import secrets
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from crdtmesh.persistence.base import StoreMeta
from crdtmesh.persistence.errors import StoreInUse, shown
from crdtmesh.persistence.sql.connection import Connection
from crdtmesh.persistence.store_files import new_disk_id


@dataclass(frozen=True, slots=True, kw_only=True)
class LeaseTimes:
    """The timing of leases, in seconds.

    Attributes:
        renewal_s: the interval at which an idle holder renews its lease.
        watch_s: how long a starting process must see no renewal before it takes a held store.
        expiry_s: how old the last renewal must be before a node of the pool claims a held store.
    """

    renewal_s: float = 0.5
    watch_s: float = 3.0
    expiry_s: float = 10.0


class StoreRow(NamedTuple):
    """A row of `crdtmesh_stores`.

    Attributes:
        pool: nodes of this pool may claim the store; empty if it belongs to a node with a stable name.
        has_left: its node is not a voter, as far as its last holder knew.
        holder: empty if the last holder has released the store.
    """

    id: int
    cluster: str
    node: str
    format_version: int
    disk_id: str
    encryption: str
    pool: str
    has_left: bool
    is_set_back: bool
    holder: str
    commits: int
    renewed_ms: int

    @property
    def meta(self) -> StoreMeta:
        """The store's metadata."""
        return StoreMeta(
            node=self.node,
            cluster=self.cluster,
            format_version=self.format_version,
            disk_id=self.disk_id,
            encryption=self.encryption,
            is_set_back=bool(self.is_set_back),
        )


class Listing(NamedTuple):
    """Stores at one moment. A store is unheld if it was released, or if its holder is presumed dead."""

    held: Sequence[StoreRow] = ()
    unheld: Sequence[StoreRow] = ()

    @property
    def rows(self) -> list[StoreRow]:
        """All stores."""
        return [*self.held, *self.unheld]

    def where(self, is_wanted: Callable[[StoreRow], bool]) -> Listing:
        """Returns the stores that meet a condition."""
        return Listing([*filter(is_wanted, self.held)], [*filter(is_wanted, self.unheld)])


class LeaseWatch:
    """Finds expired leases by listing a cluster's stores repeatedly. After an outage, begin a new watch."""

    def __init__(self, cluster: str, expiry_s: float) -> None:
        self._cluster = cluster
        self._expiry_s = expiry_s
        self._since_s: dict[StoreRow, float] = {}

    def poll(self, connection: Connection) -> Listing:
        """Lists the stores. A lease has expired once this watch has seen its row unchanged for `expiry_s`."""
        now_s = time.monotonic()
        rows = select(connection, "cluster = %s ORDER BY node", self._cluster)
        self._since_s = {row: self._since_s.get(row, now_s) for row in rows}
        held = [row for row in rows if row.holder and now_s - self._since_s[row] < self._expiry_s]
        return Listing(held, [row for row in rows if row not in held])


_COLUMNS: Final = ", ".join(StoreRow._fields)


def select(connection: Connection, condition: str, *parameters: object) -> list[StoreRow]:
    """Returns the stores that match a SQL condition."""
    return [
        StoreRow(*row)
        for row in connection.query(f"SELECT {_COLUMNS} FROM crdtmesh_stores WHERE {condition}", parameters)
    ]


def named(connection: Connection, cluster: str, node: str) -> StoreRow | None:
    """Returns the store of a node, if there is one."""
    return next(iter(select(connection, "cluster = %s AND node = %s", cluster, node)), None)


def create(connection: Connection, meta: StoreMeta, *, pool: str, holder: str) -> StoreRow:
    """Inserts the row of a new store. Raises `StoreUnreachable` if the node has a store already."""
    identity = secrets.randbits(62), meta.cluster, meta.node, meta.format_version, new_disk_id(), meta.encryption
    row = StoreRow(*identity, pool, has_left=bool(holder), is_set_back=False, holder=holder, commits=0, renewed_ms=0)
    values = f"{'%s, ' * (len(row) - 1)}{connection.now_ms}"
    connection.execute(f"INSERT INTO crdtmesh_stores ({_COLUMNS}) VALUES ({values})", row[:-1])
    return row


def take(connection: Connection, row: StoreRow, *, pool: str, holder: str, is_set_back: bool) -> StoreRow | None:
    """Takes a store and returns its new row. Returns None if the row has changed since it was read.

    A store that was set back gets a new disk id, because session tokens rely on a disk never losing events.
    """
    disk_id = new_disk_id() if is_set_back else row.disk_id
    is_taken = connection.execute(
        "UPDATE crdtmesh_stores SET holder = %s, pool = %s, disk_id = %s, is_set_back = %s,"
        f" commits = commits + 1, renewed_ms = {connection.now_ms}"
        " WHERE id = %s AND holder = %s AND commits = %s AND renewed_ms = %s",
        (holder, pool, disk_id, is_set_back, row.id, row.holder, row.commits, row.renewed_ms),
    )
    changed = row._replace(holder=holder, pool=pool, disk_id=disk_id, is_set_back=is_set_back, commits=row.commits + 1)
    return changed if is_taken else None


def await_named(connection: Connection, cluster: str, node: str, times: LeaseTimes, where: str) -> StoreRow | None:
    """Returns the store of a node once no live process holds it; None if the node has no store.

    Raises:
        StoreInUse: its holder has renewed the lease.
    """
    first = row = named(connection, cluster, node)
    until_s = time.monotonic() + times.watch_s
    while row is not None and row.holder:
        if row != first:
            raise StoreInUse(
                f"the store of node {shown(node)} in {where} is in use by another process; "
                "stop that process, or use another --name"
            )
        if time.monotonic() >= until_s:
            break
        time.sleep(times.renewal_s / 4)
        row = named(connection, cluster, node)
    return row


def await_listing(connection: Connection, cluster: str, times: LeaseTimes) -> Listing:
    """Lists a cluster's stores, once each holder has renewed its lease or has been silent for `watch_s`."""
    watch = LeaseWatch(cluster, times.watch_s)
    listing = watch.poll(connection)
    first_seen = set(listing.held)
    while first_seen.intersection(listing.held):
        time.sleep(times.renewal_s / 4)
        listing = watch.poll(connection)
    return listing


def await_claimable(
    connection: Connection,
    cluster: str,
    pool: str,
    node: str,
    times: LeaseTimes,
    *,
    can_open: Callable[[StoreRow], bool],
) -> StoreRow | None:
    """Returns the store of a pool that a starting node should claim; None if live processes hold all of them.

    A free store of a voter is claimed first. Until there is such a store, it waits for every held store to be renewed
    or to expire. A pod that replaces a killed pod would otherwise begin a new store, and leave a voter behind that
    never returns. The store of a non-voter is skipped if this node can't open it, because it is not needed to start.
    """
    first_seen: dict[int, tuple[StoreRow, float]] = {}
    while True:
        [(server_ms,)] = connection.query(f"SELECT {connection.now_ms}")
        free: list[StoreRow] = []
        is_undecided = False
        for row in select(connection, "cluster = %s AND pool = %s", cluster, pool):
            if row.has_left and not can_open(row):
                continue
            now_s = time.monotonic()
            first, since_s = first_seen.setdefault(row.id, (row, now_s))
            # The server's clock may have been set back, so also count how long we have watched this lease.
            age_s = max(now_s - since_s, (server_ms - row.renewed_ms) / 1000)
            if not row.holder or (row == first and now_s - since_s >= times.watch_s and age_s >= times.expiry_s):
                free.append(row)
            elif row == first:
                is_undecided = True
        best = _best(free, node)
        if not is_undecided or (best is not None and not best.has_left):
            return best
        time.sleep(times.renewal_s / 4)


def _best(free: Sequence[StoreRow], node: str) -> StoreRow | None:
    return max(free, key=lambda row: (not row.has_left, row.node == node, row.renewed_ms), default=None)
