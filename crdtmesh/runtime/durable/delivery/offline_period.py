"""Tells the tasks that this node accepted offline from those that a majority without it may have.

    n1 stores a payment, and is partitioned. The majority makes the payment, while n1's own attempt fails. If n1 wrote a
    dead letter, an operator's retry would pay again, long after the payment's deduplication records have gone.

The dispatcher therefore postpones the dead letter of such a task until this node has caught up with a majority. The
task is gone by then if it was finished. The start of the period is stored, so that it outlasts a restart.
"""

from contextlib import suppress
from typing import Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.hidden import mesh_kinds
from crdtmesh.replication.quorum.lease.lease import FRESH_NS
from crdtmesh.runtime.kernel.kernel import Kernel

_MS_NS: Final = 1_000_000


class OfflinePeriod:
    """Since when this node has been without a majority, by its own wall clock."""

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel
        self._lease = kernel.replica.lease
        self._key = mesh_kinds.OFFLINE_SINCE.key(kernel.placement.node)

    def may_finish_elsewhere(self, stored_ms: int) -> bool:
        """Whether a majority may finish a task without this node knowing. `stored_ms` is by this node's wall clock."""
        if self._kernel.lease.is_current or self._kernel.lease.is_indispensable:
            return False
        self.update()
        since_ms = self._since_ms()
        parted_ns = self._kernel.standing.parted_ns  # that peer may carry the task to the majority
        parted_ms = 0 if parted_ns is None else self._kernel.wall_ms - (self._kernel.now_ns - parted_ns) // _MS_NS
        return since_ms is None or stored_ms <= max(since_ms, parted_ms)

    def update(self) -> None:
        """Stores the start of a period without a majority, or removes it at the period's end."""
        kernel = self._kernel
        if self._since_ms() is not None:
            if kernel.now_ns < self._lease.until_ns:
                self._write(Operation("clear"))
            return
        duration_ns = self._lease.offline_for_ns(kernel.now_ns)
        if duration_ns >= FRESH_NS and not kernel.lease.is_indispensable:  # a start or a stall is worth no write
            self._write(Operation("set", (kernel.wall_ms - duration_ns // _MS_NS,)))

    def _since_ms(self) -> int | None:
        view = self._kernel.replica.read(self._key)
        since_ms = None if view is None else view.value()
        return since_ms if isinstance(since_ms, int) else None

    def _write(self, operation: Operation) -> None:
        with suppress(ReplicationError):  # the node is read-only, and writes no dead letter either
            self._kernel.replica.update(self._key, [operation], ticket=None, wall_ms=self._kernel.wall_ms)
