"""Planted bugs in the control of queues: pauses and rate limits."""

from collections.abc import Sequence

from crdtmesh.runtime.durable.delivery.dispatcher import Dispatcher
from crdtmesh.runtime.durable.jobs.pacing import Pacing
from crdtmesh.runtime.kernel.pauses import Pauses
from crdtmesh.runtime.model.objects import Turn
from crdtmesh.testing.cluster.world.scheduler import SECOND_NS
from simulations.planted.patching import Patch
from simulations.planted.replication import Planted
from simulations.runs.plan import RunPlan, WorkloadPlan
from simulations.runs.run import execute


def operator_controls_a_queue(seed: int) -> list[str]:
    """A run with the operator of `tasks.queues`, and no other clients."""
    plan = RunPlan(
        seed=seed, nodes=3, faulty_ns=40 * SECOND_NS, workload=WorkloadPlan(clients=0), has_queue_control=True
    )
    return list(execute(plan).failures)


def lose_paused_calls(patch: Patch) -> None:
    """Violates: paused work runs after the resume."""

    def pauses_changed(self: Dispatcher) -> list[Turn]:
        self._held.clear()
        return original(self)

    original = Dispatcher.pauses_changed
    patch.setattr(Dispatcher, "pauses_changed", pauses_changed)


def start_paused_work(patch: Patch) -> None:
    """Violates: paused work does not start."""
    patch.setattr(Pauses, "holds", lambda self, actor, action: False)


def pace_each_node_alone(patch: Patch) -> None:
    """Violates: a rate limit applies to the whole mesh."""
    patch.setattr(Pacing, "_pacer_of", lambda self, actor: self._kernel.placement.node)


PLANTED: Sequence[Planted] = (
    Planted(lose_paused_calls, history=operator_controls_a_queue),
    Planted(pace_each_node_alone, history=operator_controls_a_queue),
    Planted(start_paused_work, history=operator_controls_a_queue),
)
"""The bugs of this module."""
