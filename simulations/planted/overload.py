"""Planted bugs of a node under a burst of calls."""

from collections.abc import Sequence

from crdtmesh.runtime.model.objects import Turn
from crdtmesh.runtime.model.queue_times import Shedder
from crdtmesh.runtime.turns.mailboxes.fair_order import FairOrder
from crdtmesh.testing.cluster.world.scheduler import SECOND_NS
from simulations.planted.patching import Patch
from simulations.planted.replication import Planted
from simulations.runs.plan import RunPlan, WorkloadPlan


def queue_calls_that_cannot_end_in_time(patch: Patch) -> None:
    """Violates: an overloaded host serves at its capacity."""
    patch.setattr(Shedder, "is_too_late", lambda self, wait_ns, *, left_ns, timeout_ns, now_ns: False)


def serve_calls_in_the_order_of_arrival(patch: Patch) -> None:
    """Violates: a busy actor or caller does not starve the others on its host."""

    def by_arrival(self: FairOrder, turns: list[Turn], now_ns: int) -> list[Turn]:
        del self, now_ns
        return sorted(turns, key=lambda turn: turn.number)

    patch.setattr(FairOrder, "sorted", by_arrival)


def only_a_burst(plan: RunPlan) -> RunPlan:
    """Biases a run to a burst without other faults or clients."""
    return RunPlan(seed=plan.seed, nodes=2, faulty_ns=10 * SECOND_NS, workload=WorkloadPlan(clients=0), has_burst=True)


PLANTED: Sequence[Planted] = (
    Planted(queue_calls_that_cannot_end_in_time, only_a_burst),
    Planted(serve_calls_in_the_order_of_arrival, only_a_burst, first=4),
)
"""The bugs of this module."""
