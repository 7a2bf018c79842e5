"""An actor's node crashes after a peer has stored a turn, and before it has relayed the turn's outbox call.

The caller gets no reply, and nobody calls the actor again. The call must still run, also if all nodes restart.
"""

import contextlib
from typing import Final

from crdtmesh.runtime.address import ActorAddress
from simulations.actors.actors import GONG
from simulations.actors.plan import with_actors
from simulations.actors.workload import ActorWork
from simulations.clients.workload import SYSTEM
from simulations.runs.plan import ActorPlan, RunPlan
from simulations.runs.run import Run
from simulations.scenarios.outbox_call_of_a_lost_turn import call_ledger

_LEDGER: Final = ActorAddress(SYSTEM, "ledger-0")


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    return [*_crash(restarts_all=False), *_crash(restarts_all=True)]


def _crash(*, restarts_all: bool) -> list[str]:
    plan = with_actors(RunPlan(seed=1, nodes=3, faulty_ns=0), ActorPlan(clients=0, outbox_share=1.0, turns_waiting=0.0))
    with contextlib.closing(Run(plan)) as mesh:
        cluster = mesh.cluster
        mesh.start()
        mesh.advance(10)
        work = next(each for each in cluster.workloads if isinstance(each, ActorWork))
        call_ledger(mesh, work, cluster.names[0], rings=False)
        mesh.advance(1)
        owner = work.actor_history.runs[-1].node
        others = [name for name in cluster.names if name != owner]
        cluster.network.cut([(name, owner) for name in others])  # the write arrives, but its confirmation does not
        call_ledger(mesh, work, owner, rings=True)
        mesh.advance(1)
        cluster.crash(owner, wipe=False)
        if restarts_all:
            for name in others:
                cluster.crash(name, wipe=False)
                cluster.restart(name)
        mesh.advance(30)
        stored = work.held(cluster.nodes[others[0]])
        turns, rung = stored[_LEDGER.name].state, stored[GONG].state
        return [] if turns == (0, 1) and rung == (1,) else [f"of the turns {turns}, the outbox calls of {rung} ran"]
