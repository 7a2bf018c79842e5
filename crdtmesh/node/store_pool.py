"""The life cycle of claimed stores: the nodes of a pool delete the stores that their predecessors have left.

Such a store is a full copy of the state. Nobody would re-encrypt it or apply deletions to it. It is deleted once:

1. This node has applied all events in it. They include its node's voter registration, so step 3 is not misled by a
   voter list that is out of date or belongs to another mesh.
2. Its holder can't write any more, and the counter rights of its runs have been reclaimed.
3. Its node is on no voter list, and a majority of the voters has stored all events of this node.

A store that fails a step stays for the next starting node, which claims it and replicates what only it has. Every node
of the pool tries, and the database lets one of them succeed.
"""

import asyncio
import logging
from collections.abc import Callable, Iterator
from typing import Any, Final, NamedTuple

from crdtmesh.crdts.errors import CrdtError
from crdtmesh.edge.unary_calls import PendingCalls
from crdtmesh.engine.engine import Engine
from crdtmesh.engine.ports import CommitLost, LevelUnreached
from crdtmesh.node.data.storage import NodeStorage
from crdtmesh.node.rights.counter_rights import held
from crdtmesh.node.rights.own_rights import NotAgreed, runs_in, take_back
from crdtmesh.node.voting.voters import Voters
from crdtmesh.node.warnings.catalog import Condition
from crdtmesh.observability import logs
from crdtmesh.persistence.backend import TABLES, StoreTable, before_first
from crdtmesh.persistence.errors import StorageError, StoreInUse
from crdtmesh.persistence.node_files import POOL_RESTORED, RUNS, node_names_in
from crdtmesh.persistence.sql import unheld
from crdtmesh.persistence.sql.leases import StoreRow
from crdtmesh.persistence.sql.store import SqlOptions
from crdtmesh.replication.log.checkpoint import SHARD_KIND, STEP_KIND
from crdtmesh.replication.stored_events import StoredEvents
from crdtmesh.runtime.announcements import is_entry_key
from crdtmesh.runtime.durable.tasks.absences import PARTINGS_KEY

_LOG: Final = logging.getLogger(__name__)

SWEEP_PERIOD_S: Final = 0.5
"""Interval of the check for stores to delete. While there are none, the check does not use the database."""

RETRY_S: Final = 5.0
"""Pause after a store could not be deleted."""

_CONFIRM_TIMEOUT_NS: Final = 5_000_000_000


class _Contents(NamedTuple):
    """What a store must not take with it: its events, and the replica ids that may hold counter rights."""

    events: StoredEvents
    runs: list[str]


class StorePool:
    """Deletes the unheld stores of this node's pool that the mesh does not need.

    Args:
        is_present: returns whether a node is alive or suspect. Such a node may only have lost its database for a while.
    """

    def __init__(self, storage: NodeStorage, engine: Engine, voters: Voters, is_present: Callable[[str], bool]) -> None:
        self._storage = storage
        self._engine = engine
        self._voters = voters
        self._is_present = is_present
        self._contents: dict[StoreRow, _Contents] = {}
        self._obstacles: dict[StoreRow, str] = {}

    def warnings(self) -> Iterator[str]:
        """Yields a warning for each store that should have been deleted."""
        for row in self._left_stores():
            if reason := self._obstacles.get(row):
                yield Condition.STORE_LEFT.says(name=row.node, reason=reason)

    async def run(self) -> None:
        """Runs until it is cancelled."""
        calls = PendingCalls(self._engine)
        while True:
            await asyncio.sleep(RETRY_S if any(self._obstacles.values()) else SWEEP_PERIOD_S)
            if self._engine.replica.is_reconciled and not self._storage.problem:
                rows = self._left_stores()
                self._contents = {row: contents for row, contents in self._contents.items() if row in rows}
                self._obstacles = {row: await self._attempt(row, calls) for row in rows}

    def _left_stores(self) -> list[StoreRow]:
        return [row for row in self._storage.pool.unheld if self._has_left(row.node)]

    def _has_left(self, node: str) -> bool:
        return not self._is_present(node) and not self._voters.systems_of(node)

    async def _attempt(self, row: StoreRow, calls: PendingCalls) -> str:
        """Tries to delete a store. Returns what an operator should know about a failure, or an empty string."""
        try:
            return await self._delete(row, calls)
        except StoreInUse:
            return ""  # another node has claimed or deleted it
        except LevelUnreached, NotAgreed, CommitLost:
            return "no majority of the voters has confirmed its data"
        except (StorageError, CrdtError) as error:
            return str(error)

    async def _delete(self, row: StoreRow, calls: PendingCalls) -> str:
        options, replica = self._storage.sql_options(), self._engine.replica
        if row not in self._contents:
            self._contents[row] = await asyncio.to_thread(_read_contents, options, row)
        events, runs = self._contents[row]
        if not replica.has_applied(events):
            return "it has updates that this node lacks, which the next node that starts will replicate"
        if not self._has_left(row.node):
            return ""
        if row.holder:
            await asyncio.to_thread(unheld.revoke_lease, options, row)
            return ""  # the next sweep sees the released store
        await take_back(self._engine, calls, runs)
        await self._engine.requests.confirm_applied(timeout_ns=_CONFIRM_TIMEOUT_NS)
        if held(replica, set(runs)):
            return "its node still holds rights of a bounded counter"
        await asyncio.to_thread(unheld.delete_store, options, row)
        logs.event(_LOG, logging.INFO, "store.deleted", node=row.node)
        return ""


def _read_contents(options: SqlOptions, row: StoreRow) -> _Contents:
    # Nobody needs a node's last announcement, or its last partings, which the other side of each link has stored too.
    contents = _Contents(StoredEvents(is_ignored=lambda key: is_entry_key(key) or key == PARTINGS_KEY), [])
    for _, key, data in unheld.read_rows(options, row, {"state": STEP_KIND}):
        if not key.startswith(STEP_KIND):
            break
        contents.events.add_state_row(key, data)
    after: dict[StoreTable, Any] = {table: before_first(table) for table in TABLES}
    after["state"] = SHARD_KIND
    for table, key, data in unheld.read_rows(options, row, after):
        if table == "state":
            contents.events.add_state_row(key, data)
        elif table == "log":
            contents.events.add_log_row(data)
        elif key == RUNS.encode():
            contents.runs.extend(runs_in(data))
    return contents


async def finish_restore(storage: NodeStorage, engine: Engine, voters: Voters) -> None:
    """Makes the first node of a restored pool the successor of the pool's voters, whose stores `restore` has deleted.

    Call it before the node has links.
    """
    record = storage.store.read_file(POOL_RESTORED)
    if record is not None:
        voters.succeed(node_names_in(record))
        await engine.flushed()  # the store writes in order, so the new lists are stored before the record is deleted
        storage.store.write_file(POOL_RESTORED, None, wait=False)
