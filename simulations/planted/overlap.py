"""Planted bugs of concurrent actors."""

from collections.abc import Sequence

from crdtmesh.runtime.model.objects import CallSlots, Host
from crdtmesh.runtime.routing.targets import TargetSelector
from crdtmesh.testing.cluster.world.scheduler import SECOND_NS
from simulations.planted.patching import Patch
from simulations.planted.replication import Planted
from simulations.runs.plan import RunPlan, WorkloadPlan


def give_each_instance_its_own_slots(patch: Patch) -> None:
    """Violates: a host runs no more calls of a concurrent template at once than its limit."""
    patch.setattr(Host, "slots_of", lambda self, definition: CallSlots(definition.calls_max))


def run_concurrent_calls_at_one_owner(patch: Patch) -> None:
    """Violates: a call of a concurrent actor runs at its own node."""
    patch.setattr(TargetSelector, "_concurrent", lambda self, turn, **_: None)


def only_concurrent_calls(plan: RunPlan) -> RunPlan:
    """Biases a run to the calls of a concurrent actor, without faults or other clients."""
    workload = WorkloadPlan(clients=0)
    return RunPlan(seed=plan.seed, nodes=2, faulty_ns=7 * SECOND_NS, workload=workload, has_concurrent=True)


PLANTED: Sequence[Planted] = (
    Planted(give_each_instance_its_own_slots, only_concurrent_calls),
    Planted(run_concurrent_calls_at_one_owner, only_concurrent_calls),
)
"""The bugs of this module."""
