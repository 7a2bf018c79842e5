"""Keeps an expired or deleted single-writer value while a retry needs the deduplication records in it.

    A durable `check_out` charges, and its pipe waits. The cart expires, and its pin goes with it.
    The retry then runs the handler again, and charges twice.

Such a value stays hidden. Calls see an empty state, and their writes carry the records on (`Lineage.restarted`).
"""

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.state import applied_ids
from crdtmesh.runtime.state.held_ids import split_held
from crdtmesh.runtime.state.opaque_state import lineage_in
from crdtmesh.runtime.turns.deduplication.site_work import receipt_owners
from crdtmesh.runtime.turns.deduplication.task_pins import pinned_owners
from crdtmesh.runtime.turns.writes.deletions import DELETION_ID


def is_needed(replica: Replica, state: EntryKey, wall_ms: int) -> bool:
    """Whether work that can still run has a pin, a hold or a receipt in a hidden register, or a deletion its id."""
    entry = replica.written(state)
    if entry is None:
        return False
    lineage = lineage_in(entry.store)
    if applied_ids.has_done(replica, state, lineage, DELETION_ID, wall_ms=replica.ids_now_ms(wall_ms)):
        return True
    held, _ = split_held(lineage.operations)
    owners = [*pinned_owners(lineage.pins), *receipt_owners(lineage.receipts), *([] if held is None else held.owners())]
    if lineage.journal:
        owners += replica.journal.owners(state, lineage.generation)
    return any(map(replica.can_run, owners))
