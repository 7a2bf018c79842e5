"""Measures what a start, an idle second and a single-writer call cost each node of a simulated mesh."""

import asyncio
import contextlib
import random
from collections import Counter
from collections.abc import Iterator
from typing import Final, NamedTuple

from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS
from crdtmesh.testing.cluster.world.shapes import DiskShape, PathShape
from simulations.blackbox.actors import TALLY
from simulations.blackbox.clients import Invocation
from simulations.blackbox.simulated import SimulatedMesh
from simulations.checks.logs import complaints
from simulations.large.traffic import Traffic
from simulations.runs.plan import BlackBoxPlan, RunPlan, WorkloadPlan
from simulations.runs.run import Run
from simulations.runs.stories import play

FORMING_S: Final = 4.0
IDLE_S: Final = 2.0

STARVED_S: Final = 20.0
"""How long the nodes of a starved start stay slow."""

# The delay of each loop iteration in a starved start. Some round trips then take longer than a lease lasts.
_LAG_NS: Final = (200 * MILLISECOND_NS, 600 * MILLISECOND_NS)
_STARVED_GAP_S: Final = 0.3

# Fixed times, so that a call's latency shows how many hops and syncs it has waited for in a row.
HOP_MS: Final = 1
SYNC_MS: Final = 20
_CALLS: Final = 10

# What a call sends and receives before it replies. Its pushes to the other nodes are not waited for.
_AWAITED_KINDS: Final = ("PREPARE", "ACCEPT", "ACCEPTED", "CONFIRM", "CONFIRMED", "LACKS", "CALL", "REPLY")


class StartCost(NamedTuple):
    """The messages of a start, by kind.

    Attributes:
        start: the messages of all nodes until the mesh has formed.
        idle: the messages of the last node during `IDLE_S` after that.
        problems: why the mesh has not formed; empty if it has.
    """

    start: Counter[str]
    idle: Counter[str]
    problems: list[str]


class CallCost(NamedTuple):
    """What one call to a single-writer actor waits for, when it is made at the voter that runs the actor.

    Attributes:
        messages: requests to other nodes, and their responses.
        syncs: the disk commits that it waits for one after the other.
    """

    messages: float
    syncs: int


@contextlib.contextmanager
def _observed(plan: RunPlan) -> Iterator[tuple[Run, Traffic]]:
    traffic = Traffic()
    with contextlib.closing(Run(plan, observer=traffic)) as run, complaints(run.cluster.failed):
        yield run, traffic


def start_cost(nodes: int, voters: int, *, is_starved: bool = False, expected_nodes: int = 0) -> StartCost:
    """Starts empty nodes with hosts at once or, with `is_starved`, in turn on an overloaded machine."""
    plan = RunPlan(
        seed=1,
        nodes=nodes,
        non_voters=nodes - voters,
        faulty_ns=0,
        workload=WorkloadPlan(clients=0),
        replication=ReplicationOptions(expected_nodes=expected_nodes),
    )
    rng = random.Random(plan.seed)
    with _observed(plan) as (run, traffic):
        cluster = run.cluster
        for name in cluster.names:
            cluster.restart(name)
            if is_starved:
                cluster.slow_down(name, rng.randint(*_LAG_NS), int(STARVED_S * SECOND_NS))
                run.advance(_STARVED_GAP_S)
        run.advance(FORMING_S + STARVED_S * is_starved)
        start = traffic.total()
        traffic.clear()
        run.advance(IDLE_S)
        behind = [name for name, node in cluster.nodes.items() if not node.replica.is_reconciled]
        problems = [*run.pending_problems(), *cluster.breakages, *(f"{name} has not caught up" for name in behind)]
        return StartCost(start, traffic.sent[cluster.names[-1]], problems)


def call_cost(nodes: int, voters: int) -> CallCost:
    """Measures calls to an active single-writer actor, one at a time. Only the first node has a host."""
    hop_ns, sync_ns = HOP_MS * MILLISECOND_NS, SYNC_MS * MILLISECOND_NS
    plan = RunPlan(
        seed=1,
        nodes=nodes,
        non_voters=nodes - voters,
        hostless=nodes - 1,
        faulty_ns=0,
        segments=PathShape(delay_ns_min=hop_ns, delay_ns_max=hop_ns),
        disk=DiskShape(sync_ns_min=sync_ns, sync_ns_max=sync_ns),
        workload=WorkloadPlan(clients=0),
        blackbox=BlackBoxPlan(promises=(), clients=0),
    )

    async def calls(client: SimulatedMesh) -> CallCost:
        actor, latencies_ms = ActorRef(client.system, "measured", TALLY), []
        await client.invoke("n1", actor, Invocation("add", "first"))
        await asyncio.sleep(1.0)
        traffic.clear()
        for number in range(_CALLS):
            began_ns = client.now_ns()
            await client.invoke("n1", actor, Invocation("add", str(number)))
            latencies_ms.append((client.now_ns() - began_ns) // MILLISECOND_NS)
            await asyncio.sleep(3 * SYNC_MS / 1_000)  # the disks become idle
        sent = traffic.total()
        return CallCost(sum(sent[kind] for kind in _AWAITED_KINDS) / _CALLS, max(latencies_ms) // SYNC_MS)

    with _observed(plan) as (run, traffic):
        run.start()
        run.advance(FORMING_S)
        return play(run, calls)
