"""Finds the entries that may hold the id of a stateless turn's outbox (`held_outboxes`).

An outbox is stored beside its actor or its topic, and another release may have published to any topic.
"""

from crdtmesh.common.entry_keys import INSTANCE_SEPARATOR
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.operation_ids import IDS_MARK, IDS_TYPE, ids_key, searchable
from crdtmesh.replication.state.journal.journal import JOURNAL_MARK
from crdtmesh.runtime.address import state_key
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.model.objects import Turn


class OutboxAnchors:
    """Reads a system's ids at most once in a loop iteration, so that a backlog's results do not stall the node.

    What it has read stays until the next search replaces it.
    """

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel
        self._read_at = ("", 0)
        self._contents: list[tuple[str, bytes]] = []

    def ids_keys(self, turn: Turn) -> list[EntryKey]:
        """Returns the entries with ids that may be held for a turn's work. Complexity: O(keys with ids)."""
        system, owner = turn.actor.system, turn.work.owner
        if self._read_at != (system, self._kernel.now_ns):
            self._read_at, self._contents = (system, self._kernel.now_ns), self._read(system)
        found = [EntryKey(system, name, IDS_TYPE) for name, content in self._contents if content.find(owner) >= 0]
        return [ids_key(EntryKey(system, state_key(turn.actor), IDS_TYPE)), *found]

    def _read(self, system: str) -> list[tuple[str, bytes]]:
        replica = self._kernel.replica
        return [
            (name, row or searchable(replica.read(EntryKey(system, name, IDS_TYPE))))
            for name, row in replica.marked_rows(system, IDS_TYPE, IDS_MARK)
            if INSTANCE_SEPARATOR not in name and JOURNAL_MARK not in name
        ]
