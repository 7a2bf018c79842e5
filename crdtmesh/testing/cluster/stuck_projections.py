"""Explains a run that cannot come to rest because a projection's event is retried forever."""

from crdtmesh.common.terminal_text import visible
from crdtmesh.node.work import work_of
from crdtmesh.testing.cluster.simulation import Simulation


def stuck_projections(simulation: Simulation) -> str:
    """Returns the projections that the nodes report as failing, and the remedy; empty if there are none."""
    lines = []
    for name in simulation.names:
        if (node := simulation.machines[name].node) is not None:
            lags = work_of(node.engine.runtime, wall_ms=simulation.true_ms()).projections
            lines += [
                visible(f"The projection {lag.system}/{lag.actor} is stuck on an event of {lag.source}: {lag.problem}")
                for lag in lags
                if lag.problem
            ]
    remedy = "Such an event is retried forever, and never becomes a dead letter. Fix the handler, or drop the event."
    return "\n".join(["", *lines, remedy]) if lines else ""
