"""Directed runs for what a voter hands over when it stops in order. Each takes a seed, and returns the violations."""

import contextlib
from dataclasses import replace
from typing import Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.state.counter_shares import rights_in
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS
from crdtmesh.testing.cluster.world.shapes import PathShape
from simulations.clients.workload import SYSTEM
from simulations.runs.plan import RunPlan, WorkloadPlan
from simulations.runs.run import Run

_STOCK: Final = EntryKey(SYSTEM, "stock", "BoundedCounter")


def only_voter_stops(seed: int) -> list[str]:
    """The other node gets the vote and the stock, although the handover takes longer than the rest of the stop."""
    plan = RunPlan(seed=seed, nodes=2, faulty_ns=0, workload=WorkloadPlan(clients=0), voters_max=1)
    far = PathShape(delay_ns_min=100 * MILLISECOND_NS, delay_ns_max=100 * MILLISECOND_NS)
    with contextlib.closing(Run(replace(plan, segments=far))) as run:
        run.start()
        voter, heir = run.cluster.nodes.values()
        with voter.loop.entered():
            voter.replica.update(_STOCK, [Operation("increment", (10,))], ticket=None, wall_ms=voter.wall_ms())
            voter.engine.wake()
        run.advance(2)
        assert heir.all_voters() == {voter.name}
        voter.stop()
        run.advance(20)
        violations = list(run.cluster.breakages)
        if heir.all_voters() != {heir.name}:
            violations.append(f"after {voter.name} has stopped, {sorted(heir.all_voters())} vote")
        if (rights := rights_in(heir.replica, _STOCK).get(heir.replica.replica_id, 0)) != 10:
            violations.append(f"after {voter.name} has stopped, {heir.name} can sell {rights} of 10")
        return violations
