"""The two times by which a site finds the calls of a backup that it may have confirmed since (`site_calls`).

    key      remote restored                    LWWMap   NODE: the clock bound of the backup that it came from
    key      remote delivered SYSTEM            LWWMap   NODE: the latest due time of a call that it has delivered

Whether a call came with the backup depends on the timestamp of the write that stored it, and not on its due time. Every
run after the restore writes from the backup's clock bound on, whatever its wall clock says.
"""

from contextlib import suppress
from typing import Final

from crdtmesh.crdts.core.clock import Stamp
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.hidden import mesh_kinds
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.durable.tasks.task import FORCED_NOTE, ScheduledCall
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.runtime.state.durable_calls import EMBEDDED_NOTE

FROM_BACKUP: Final = CallFailure(
    0,
    ErrorCode.INVALID_REQUEST,
    Outcome.UNKNOWN,
    "it came with a backup, and the other cluster may have applied it; if not, use crdtmesh calls retry --force",
)

_RESTORED_KEY: Final = mesh_kinds.RESTORED.key()


def is_restored(kernel: Kernel, task: ScheduledCall) -> bool:
    """Whether a call came with a backup. The forced retry of one does not count."""
    bound_ms, notes = max(kernel.restored_ms, _latest_ms(kernel, _RESTORED_KEY)), task.about.notes
    if not bound_ms or notes.get(FORCED_NOTE):
        return False
    # The write of a relayed or retried call is not the one that first stored it.
    if isinstance(embedded_ms := notes.get(EMBEDDED_NOTE), int):
        return embedded_ms < bound_ms
    view = kernel.replica.peek(task.key)
    if view is None or FORCED_NOTE in notes:
        return task.at_ms < bound_ms
    return any(Stamp(time, writer).physical_ms < bound_ms for time, writer, _ in view.store.values())


def share_restore(kernel: Kernel) -> None:
    """Stores this node's restore in the mesh, for the nodes that join later."""
    if kernel.restored_ms and kernel.remote_systems.names:
        _raise_to(kernel, _RESTORED_KEY, kernel.restored_ms)


def delivered_ms(kernel: Kernel, system: str) -> int:
    """Returns the latest due time of a call that may have reached a remote system."""
    return _latest_ms(kernel, mesh_kinds.DELIVERED.key(system))


def record_delivery(kernel: Kernel, task: ScheduledCall) -> None:
    """Raises `delivered_ms` to a call's due time. Call it before the call is removed."""
    _raise_to(kernel, mesh_kinds.DELIVERED.key(task.actor.system), task.at_ms)


def _latest_ms(kernel: Kernel, key: EntryKey) -> int:
    view = kernel.replica.read(key)
    times = None if view is None else view.value()
    return max([ms for ms in times.values() if isinstance(ms, int)], default=0) if isinstance(times, dict) else 0


def _raise_to(kernel: Kernel, key: EntryKey, time_ms: int) -> None:
    if time_ms > _latest_ms(kernel, key):
        put = Operation("put", (kernel.placement.node, time_ms))
        with suppress(ReplicationError):  # the node is read-only, so it removes no call either
            kernel.replica.update(key, [put], ticket=None, wall_ms=kernel.wall_ms)
