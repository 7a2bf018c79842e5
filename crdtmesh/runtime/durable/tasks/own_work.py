"""Decides which tasks a node may run without a majority: the tasks that were submitted at this node.

A task that was written as part of an opaque state under a ballot belongs to no particular node. Another node may take
over the actor, find the task in the state, and run it too.
"""

from crdtmesh.crdts.core.dots import Dot
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.definition import OPAQUE_TYPE
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.state.opaque_state import lineage_in


def is_own(kernel: Kernel, key: EntryKey, dot: Dot, state_key: str) -> bool:
    """Whether a task was submitted at this node, even if the node has restarted since.

    A node without a majority runs only such tasks. There is one exception: if the task was written with an actor's
    state under a ballot, another node could take over the state and run the task too. The result is then False, unless
    no majority can form without this node.

    Args:
        key: the entry that holds the task.
        dot: the dot of the write that stored the task.
        state_key: the key of the state whose turn requested the task; empty if there is none.
    """
    replica = kernel.replica
    writer = replica.writer_of(key, dot)
    # A restored disk has taken back what its node has acknowledged since the backup, so its tasks may have ended.
    is_restored = kernel.is_restored
    if writer != replica.replica_id and writer not in (kernel.new_disk_runs if is_restored else kernel.earlier_runs):
        return False
    state = replica.written(EntryKey(key.system, state_key, OPAQUE_TYPE)) if state_key else None
    return state is None or not lineage_in(state.store).stamps or kernel.lease.is_indispensable
