"""Compaction of Yjs documents. Each document has one owner, chosen by the hash that also places actors.

Writers merge their own updates. The owner rewrites the rest: updates of nodes that are gone, and content that others
have deleted. It starts some seconds after a change, and each step handles a bounded part of the document.

The owner is chosen among the reachable voters. A node that is away for weeks therefore does not delay compaction, and
gets the compacted document when it returns. Two owners on both sides of a partition are harmless.
"""

import asyncio
from collections.abc import Callable
from typing import Any, Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import CrdtError
from crdtmesh.crdts.yjs.yjs_rewriting import STEP_BYTES_MAX
from crdtmesh.engine.engine import Engine, wall_clock_ms
from crdtmesh.replication.errors import ReplicationError, SnapshotInUse
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.entry_sizes import length_of
from crdtmesh.replication.state.entries.large_pieces import DOCUMENT_TYPE
from crdtmesh.replication.update import Update
from crdtmesh.runtime.address import address_of
from crdtmesh.runtime.placement.placement import owner

DELAY_S: Final = 10.0
"""Delay from a change to the first compaction check, and between checks.

Changes within this time are compacted together.
"""

STEP_S: Final = 0.5
"""Pause between the steps for a large document. Each step takes up to 0.2 s in a thread."""

_REWRITE: Final = Operation("rewrite")


class DocumentCompaction:
    """Compacts the changed documents that this node owns.

    Args:
        placement_key: the cluster's key for the placement hash.
        later: schedules a callback after a delay in seconds.
    """

    def __init__(
        self, engine: Engine, node: str, placement_key: bytes, later: Callable[[float, Callable[[], None]], Any]
    ) -> None:
        self._engine = engine
        self._node = node
        self._placement_key = placement_key
        self._later = later
        self._waiting: set[EntryKey] = set()
        self._working: set[asyncio.Task[None]] = set()
        self._is_closed = False

    def changed(self, key: EntryKey) -> None:
        """Schedules a check if the changed entry is a document and no check is pending."""
        if key.type_name == DOCUMENT_TYPE and key not in self._waiting:
            self._waiting.add(key)
            self._later(DELAY_S, lambda: self._check(key))

    def close(self) -> None:
        """Stops compacting."""
        self._is_closed = True

    def _check(self, key: EntryKey) -> None:
        replica = self._engine.replica
        entry = replica.read(key)
        if self._is_closed or not self._is_owner(key) or entry is None:
            self._waiting.discard(key)
        elif replica.is_large(entry):
            working = asyncio.create_task(self._rewrite_large(key))
            self._working.add(working)
            working.add_done_callback(self._working.discard)
        else:
            self._rewrite(Update(key, [_REWRITE]))

    async def _rewrite_large(self, key: EntryKey) -> None:
        update = Update(key, [_REWRITE])
        await self._engine.requests.precompute(update)
        if not self._is_closed:
            self._rewrite(update)

    def _rewrite(self, update: Update) -> None:
        key = update.key
        try:
            done = self._engine.replica.apply(update, wall_ms=wall_clock_ms())
        except SnapshotInUse:  # a turn of the document's actor is running
            self._later(STEP_S, lambda: self._check(key))
            return
        except CrdtError, ReplicationError:  # the disk has failed, which the node reports
            self._waiting.discard(key)
            return
        if done.touched:
            self._engine.wake()
            delay_s = STEP_S if length_of(done.entry) > STEP_BYTES_MAX else DELAY_S
            self._later(delay_s, lambda: self._check(key))
        else:
            self._waiting.discard(key)

    def _is_owner(self, key: EntryKey) -> bool:
        voters = self._engine.replica.voters(key.system) or [self._node]
        present = [voter for voter in voters if voter == self._node or self._engine.runtime.reports.reaches(voter)]
        return owner(address_of(key.system, key.key), present, self._placement_key) == self._node


def start(engine: Engine, node: str, placement_key: bytes) -> Callable[[], None]:
    """Starts compaction, and returns the function that stops it. The engine's existing change hook is still called."""
    rewriting = DocumentCompaction(engine, node, placement_key, asyncio.get_running_loop().call_later)
    before = engine.hooks.changed

    def changed(key: EntryKey) -> None:
        before(key)
        rewriting.changed(key)

    engine.hooks.changed = changed
    engine.hooks.row_types.add(DOCUMENT_TYPE)
    return rewriting.close
