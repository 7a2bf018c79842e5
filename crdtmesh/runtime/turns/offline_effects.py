"""Warns of durable calls and messages that a task requests at a node without a majority.

The other side of the partition may run the task too, and store its own copy of that work. The copies share an operation
id, but nothing holds that id until the partition heals, so only the deduplication window covers them. The turn is not
refused, because a till must finish its chains of tasks offline.
"""

from crdtmesh.runtime.address import ActorAddress, declared_as
from crdtmesh.runtime.events import EffectRequestedOffline
from crdtmesh.runtime.registry.kernel import Kernel
from crdtmesh.runtime.registry.records import Turn


class OfflineEffectAdvice:
    """Reports each declared actor once in each period without a majority."""

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel
        # By actor: the end of the last lease before its report.
        self._reported_ns: dict[ActorAddress, int] = {}

    def requested(self, turn: Turn) -> None:
        """Handles a turn that has requested durable calls or a durable message."""
        activation = turn.activation
        if not turn.work.owner or activation is None or activation.asks_majority:
            return
        actor = declared_as(turn.actor)
        lease_end_ns = self._kernel.replica.lease.until_ns
        if not self._kernel.lease.lacks_majority or self._reported_ns.get(actor) == lease_end_ns:
            return
        self._reported_ns[actor] = lease_end_ns
        message = (
            f"a task of {turn.action[:64]!r} requested durable work without a majority. If the task is from before the "
            "partition, the other side may request that work too, and after ten minutes it is applied twice"
        )
        self._kernel.emit(EffectRequestedOffline(actor, message))
