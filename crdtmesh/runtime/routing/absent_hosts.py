"""Lets a nested call of stored work wait for the host of its actor, because an error would make a dead letter.

The host may be part of a deployment that replaces all hosts at once, or may not have connected since this node's
restart. If the wait ends without a host and the handler then fails, its attempt counts as interrupted (`tasks.retry`).
"""

from typing import Final

from crdtmesh.common.call_metadata import WAITING_METADATA
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.model.objects import Turn
from crdtmesh.runtime.origins import Origin
from crdtmesh.runtime.registry.instances import Instances
from crdtmesh.runtime.registry.undeclared import UndeclaredActors
from crdtmesh.runtime.routing.unplaced import RETRY_NS, RETRY_PART, Unplaced, waited_ns
from crdtmesh.runtime.turns.replies.waiting_turns import waiting_turn

# How many intervals between two placements must remain for a call of an unknown actor to wait once more.
_LAST_INTERVALS: Final = 2


class AbsentHosts:
    """Decides which nested calls wait for a host."""

    def __init__(self, kernel: Kernel, instances: Instances, unplaced: Unplaced) -> None:
        self._kernel = kernel
        self._unplaced = unplaced
        self._undeclared = UndeclaredActors(kernel, instances)

    def waits(self, turn: Turn, now_ns: int) -> bool:
        """Queues a call whose actor has no host. Returns False if it may not wait."""
        waiting = self._stored_caller(turn)
        if waiting is None:
            return False
        waiting.lacks_host = True
        return self._unplaced.wait(turn, now_ns)

    def waits_for_unknown(self, turn: Turn, now_ns: int) -> bool:
        """Like `waits`, for an actor that no host has declared to this run of the node.

        The wait ends before the deadline, so that a misspelt name gets its own error instead of a timeout.
        """
        kernel, actor = self._kernel, turn.actor
        if self._stored_caller(turn) is None or kernel.per_node.includes(actor) or self._undeclared.includes(actor):
            return False
        has_restarted = any(run != kernel.replica.replica_id for run in kernel.earlier_runs)
        if not has_restarted and self._undeclared.is_unknown(actor):
            return False
        interval_ns = max(RETRY_NS, waited_ns(turn, now_ns) // RETRY_PART)
        return now_ns + _LAST_INTERVALS * interval_ns < turn.deadline_ns and self.waits(turn, now_ns)

    def found(self, turn: Turn) -> None:
        """Records that a call which has waited is sent to a host or a peer."""
        if (waiting := self._stored_caller(turn)) is not None:
            waiting.lacks_host = False

    def _stored_caller(self, turn: Turn) -> Turn | None:
        """Returns the turn of this node that makes a nested call for stored work; None for any other call."""
        if turn.origin is not Origin.NESTED or not turn.work.owner:
            return None
        return waiting_turn(self._kernel, turn.metadata.get(WAITING_METADATA, ""))
