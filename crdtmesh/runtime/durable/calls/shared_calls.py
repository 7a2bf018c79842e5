"""Remembers across restarts which of this node's delayed calls a majority has received.

    A laptop schedules a payment and is switched off. The majority runs the payment, or cancels it.
    The laptop starts without a network, and finds the payment overdue.

The laptop must leave that call alone, but must still run the calls that it accepted offline. A task is never rewritten,
so each node stores one watermark: the time up to which a majority has its delayed calls. The watermark advances after a
quorum read of the latest call, whose read repair proves contact. It lags by up to `PAUSE_NS`, so a call from the last
moment before a crash still counts as unshared, and runs.
"""

from collections.abc import Hashable
from contextlib import suppress
from typing import Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.registers.register_lww import LWW_REGISTER
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.hidden import mesh_kinds
from crdtmesh.replication.levels import MAJORITY
from crdtmesh.replication.outputs import EntryKey, ReadAt, TicketEvent
from crdtmesh.replication.quorum.lease.lease import FRESH_NS
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.model.phases import TimedTask

PAUSE_NS: Final = 250_000_000
"""The shortest interval between two writes of the watermark."""

_TICKET: Final[Hashable] = ("shared calls", 0)


class SharedCalls:
    """Maintains this node's watermark.

    Args:
        has_calls: calls were stored at the start. An earlier run may have accepted them offline.
    """

    def __init__(self, kernel: Kernel, *, has_calls: bool) -> None:
        self._kernel = kernel
        self._key = mesh_kinds.SHARED_CALLS.key(kernel.placement.node)
        # The entry to read next, and the watermark that the read in flight will prove.
        self._pending: EntryKey | None = self._key if has_calls else None
        self._proving_ms = 0
        self._next_ns = 0
        kernel.lease.listeners.append(self._arm)

    def __contains__(self, key: EntryKey) -> bool:
        """Whether a majority is known to have received a delayed call that this node wrote."""
        view = self._kernel.replica.read(self._key)
        shared_ms = None if view is None else view.value()
        return isinstance(shared_ms, int) and self.written_ms(key) <= shared_ms

    def stored(self, key: EntryKey) -> None:
        """Handles a new delayed call of any node."""
        replica = self._kernel.replica
        view = replica.peek(key)
        if view is not None and replica.writer_of(key, min(view.store)) == replica.replica_id:
            self._pending = key
            self._arm()

    def tick(self, *, now_ns: int) -> None:
        """Starts the quorum read for the calls that the watermark does not cover yet."""
        kernel = self._kernel
        if self._pending is None or self._proving_ms or kernel.lease.is_indispensable or not kernel.lease.is_current:
            return
        key, self._pending = self._pending, None
        self._proving_ms = max(kernel.wall_ms, self.written_ms(key))
        self._next_ns = now_ns + PAUSE_NS
        kernel.replica.read_at(key, level=MAJORITY, ticket=_TICKET, timeout_ns=FRESH_NS, now_ns=now_ns)

    def answered(self, event: TicketEvent) -> None:
        """Advances the watermark if the quorum read has succeeded. Ignores other components' tickets."""
        if event.ticket != _TICKET:
            return
        operations, self._proving_ms = [Operation("set", (self._proving_ms,))], 0
        if isinstance(event, ReadAt):
            with suppress(ReplicationError):  # the node is read-only
                self._kernel.replica.update(self._key, operations, ticket=None, wall_ms=self._kernel.wall_ms)
        elif self._pending is None:
            self._pending = self._key
        self._arm()

    def _arm(self) -> None:
        if self._pending is not None and not self._kernel.lease.is_indispensable:
            self._kernel.timers.arm_by(TimedTask.SHARE, self._next_ns)

    def written_ms(self, key: EntryKey) -> int:
        """Returns the timestamp of the write that stored a call; 0 if the call is gone."""
        view = self._kernel.replica.peek(key)
        stamp = None if view is None else LWW_REGISTER.stamp(view.store)  # an outbox call's store has the same shape
        return 0 if stamp is None else stamp.physical_ms
