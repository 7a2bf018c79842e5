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
    plan = with_actors(RunPlan(seed=1, nodes=3, faulty_ns=0), ActorPlan(clients=0, asking=1.0, turns_waiting=0.0))
    with contextlib.closing(Run(plan)) as mesh:
        return _lose(mesh)


def _lose(mesh: Run) -> list[str]:
    cluster = mesh.cluster
    mesh.start()
    mesh.advance(10)
    work = next(each for each in cluster.workloads if isinstance(each, ActorWork))
    _ask(mesh, work, cluster.names[0], rings=False)
    mesh.advance(1)
    owner = work.book.runs[-1].node
    cut = around(owner, cluster.names)
    cluster.network.cut(cut)
    _ask(mesh, work, owner, rings=True)
    mesh.advance(15)
    _ask(mesh, work, next(name for name in cluster.names if name != owner), rings=False)
    mesh.advance(5)
    cluster.network.heal(cut)
    mesh.advance(30)
    kept = work.held(cluster.nodes[owner])
    calls, rung = kept[_LEDGER.name].state, kept[GONG].state
    return [
        *([] if calls == (0, 2) else [f"the ledger holds {calls}: no turn was lost"]),
        *(f"the gong has sounded for call {number}" for number in rung),
    ]


def _ask(mesh: Run, work: ActorWork, node: str, *, rings: bool) -> None:
    now_ns = mesh.cluster.scheduler.now_ns
    number = len(work.book.asks)
    ask = ActorCall(
        number=number, node=node, actor=_LEDGER, later_ms=0, timeout_ms=60_000, invoked_ns=now_ns, rings=rings
    )
    work.book.asks.append(ask)
    work.endpoints.submit(ask, lambda _: None)
