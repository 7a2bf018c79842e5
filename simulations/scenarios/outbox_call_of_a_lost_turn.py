"""An actor's node is partitioned just before a turn that requests a durable call, and its peers take over.

The turn's value loses, and its caller is told so. When the outbox call was stored in a companion entry, it replicated
after the partition healed and ran although its turn had no effect.
"""

import contextlib
from typing import Final

from crdtmesh.runtime.address import ActorAddress
from simulations.actors.actors import GONG
from simulations.actors.history import ActorCall
from simulations.actors.plan import with_actors
from simulations.actors.workload import ActorWork
from simulations.clients.workload import SYSTEM
from simulations.runs.plan import ActorPlan, RunPlan
from simulations.runs.run import Run
from simulations.world.partitions import around

_LEDGER: Final = ActorAddress(SYSTEM, "ledger-0")


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    plan = with_actors(RunPlan(seed=1, nodes=3, faulty_ns=0), ActorPlan(clients=0, outbox_share=1.0, turns_waiting=0.0))
    with contextlib.closing(Run(plan)) as mesh:
        return _lose(mesh)


def _lose(mesh: Run) -> list[str]:
    cluster = mesh.cluster
    mesh.start()
    mesh.advance(10)
    work = next(each for each in cluster.workloads if isinstance(each, ActorWork))
    call_ledger(mesh, work, cluster.names[0], rings=False)
    mesh.advance(1)
    owner = work.actor_history.runs[-1].node
    cut = around(owner, cluster.names)
    cluster.network.cut(cut)
    call_ledger(mesh, work, owner, rings=True)
    mesh.advance(15)
    call_ledger(mesh, work, next(name for name in cluster.names if name != owner), rings=False)
    mesh.advance(5)
    cluster.network.heal(cut)
    mesh.advance(30)
    kept = work.held(cluster.nodes[owner])
    calls, rung = kept[_LEDGER.name].state, kept[GONG].state
    return [
        *([] if calls == (0, 2) else [f"the ledger holds {calls}: no turn was lost"]),
        *(f"the outbox call ran for lost call {number}" for number in rung),
    ]


def call_ledger(mesh: Run, work: ActorWork, node: str, *, rings: bool) -> None:
    """Calls the first ledger at a node. With `rings`, its turn requests an outbox call."""
    now_ns = mesh.cluster.scheduler.now_ns
    number = len(work.actor_history.calls)
    call = ActorCall(
        number=number, node=node, actor=_LEDGER, delay_ms=0, timeout_ms=60_000, invoked_ns=now_ns, rings=rings
    )
    work.actor_history.calls.append(call)
    work.endpoints.submit(call, lambda _: None)
