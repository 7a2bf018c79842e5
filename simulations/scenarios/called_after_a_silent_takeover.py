"""Another node takes the ballot of a single-writer actor and writes nothing. Then a delayed call comes due, and fails.

Nodes that start together each activate the actor, until they learn of each other's hosts. The owner ran the handler
under its preempted ballot, although its own voter had promised the higher one, and then had to run it again.
"""

import contextlib

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress, state_key
from crdtmesh.runtime.definition import OPAQUE_TYPE
from crdtmesh.testing.cluster.world.scheduler import SECOND_NS
from simulations.actors.history import ActorCall
from simulations.actors.plan import with_actors
from simulations.actors.workload import ActorWork
from simulations.clients.workload import SYSTEM
from simulations.runs.plan import ActorPlan, RunPlan
from simulations.runs.run import Run
from simulations.scenarios.outbox_call_of_a_lost_turn import call_ledger


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    ledger = ActorAddress(SYSTEM, "ledger-0")
    key = EntryKey(SYSTEM, state_key(ledger), OPAQUE_TYPE)
    plan = with_actors(RunPlan(seed=1, nodes=3, faulty_ns=0), ActorPlan(clients=0, turns_failing=1.0))
    with contextlib.closing(Run(plan)) as mesh:
        cluster = mesh.cluster
        mesh.start()
        mesh.advance(10)
        work = next(each for each in cluster.workloads if isinstance(each, ActorWork))
        call_ledger(mesh, work, cluster.names[0], rings=False)
        mesh.advance(0.5)
        owner = work.actor_history.runs[-1].node
        rival = next(node for name, node in cluster.nodes.items() if name != owner)
        promise = rival.loop.create_task(rival.engine.requests.prepare(key, timeout_ns=SECOND_NS))
        mesh.advance(0.1)
        promise.result()
        now_ns = cluster.scheduler.now_ns
        call = ActorCall(number=1, node=owner, actor=ledger, delay_ms=100, timeout_ms=60_000, invoked_ns=now_ns)
        work.actor_history.calls.append(call)
        work.endpoints.submit(call, lambda _: None)
        mesh.advance(10)
        runs = work.actor_history.runs_of().get(call.number, ())
        return [] if len(runs) == 1 else [f"the delayed call ran {len(runs)} times"]
