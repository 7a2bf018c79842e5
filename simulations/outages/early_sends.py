"""Directed runs for early sends: the writer crashes, or its disk fails, after the voters have got a write.

`n1` has the only host, so it is the writer. Each story returns its violations.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Any, Final, Literal

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.sdk.errors import CallError
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.testing.cluster.world.scheduler import SECOND_NS
from crdtmesh.testing.cluster.world.shapes import PathShape
from simulations.blackbox.actors import TALLY
from simulations.blackbox.clients import Invocation
from simulations.blackbox.simulated import SimulatedMesh
from simulations.clients.workload import SYSTEM
from simulations.runs.plan import BlackBoxPlan, FaultPlan, RunPlan, WorkloadPlan
from simulations.runs.run import Run
from simulations.runs.stories import play
from simulations.world.partitions import around, between

Fault = Literal["crash", "disk_failure"]
Request = Callable[[SimulatedMesh], Awaitable[Any]]

WRITER: Final = "n1"
_LIST: Final = ActorRef(SYSTEM, "list", TALLY)
_TIMEOUT_S: Final = 1.0


def writer_loses_what_it_has_sent(seed: int, *, voters: int = 3, fault: Fault = "crash") -> list[str]:
    """The voters get an actor's turn and a compare-and-set, which the writer loses. Retries take effect once."""
    with contextlib.closing(_started(seed, voters)) as run:
        _, *other_voters, non_voter = run.cluster.names
        indirect_paths = between(other_voters, [non_voter])  # a voter that has stored the writes may pass them on
        run.cluster.network.cut(indirect_paths)
        writer_id = run.cluster.nodes[WRITER].replica.replica_id
        violations = _lose(run, fault, _append("second"), _set_seat("anna", "ben"))
        *voter_counts, non_voter_count = [
            node.replica.applied_by_run([writer_id])[writer_id] for node in run.cluster.nodes.values()
        ]
        if any(count <= voter_counts[0] for count in voter_counts[1:]):
            violations.append(f"the voters did not get the writes early: they have {voter_counts} events")
        if non_voter_count > voter_counts[0]:
            violations.append("the non-voter has a write that the writer has lost")
        run.cluster.network.heal(indirect_paths)
        _reconnect(run)
        play(run, _append("second"))
        play(run, _set_seat("anna", "ben"))
        for name in run.cluster.names:
            elements, seat = play(run, _read_list(name)), play(run, _read(name, "seat", "LWWRegister", "majority"))
            if (elements, seat) != (["first", "second"], "ben"):
                violations.append(f"{name} reads {elements} and {seat!r}")
        return [*run.cluster.breakages, *violations]


def increment_shares_a_lost_commit(seed: int, *, voters: int = 3, fault: Fault = "crash") -> list[str]:
    """An increment is lost beside a compare-and-set. Its retry comes before the writer's catch-up, and counts once."""
    with contextlib.closing(_started(seed, voters)) as run:
        violations = _lose(run, fault, _set_seat("anna", "ben"), _increment)
        play(run, _increment)
        _reconnect(run)
        totals = [play(run, _read(name, "sold", "PNCounter", "local")) for name in run.cluster.names]
        if set(totals) != {5}:
            violations.append(f"one increment of 5 was counted as {totals}")
        return [*run.cluster.breakages, *violations]


def _started(seed: int, voters: int) -> Run:
    """Returns a mesh with one non-voter, in which the writer holds the ballots of an actor and of a register."""
    plan = RunPlan(
        seed=seed,
        nodes=voters + 1,
        non_voters=1,
        hostless=voters,
        faulty_ns=0,
        workload=WorkloadPlan(clients=0),
        blackbox=BlackBoxPlan(promises=(), clients=0),
        replication=ReplicationOptions(expected_nodes=voters),
    )
    run = Run(plan)
    run.start()
    run.advance(4)
    play(run, _append("first"))
    play(run, _set_seat(None, "anna"))
    run.advance(0.1)
    return run


def _lose(run: Run, fault: Fault, *requests: Request) -> list[str]:
    """Sends requests to the writer at once, and restarts it in a partition, on a disk without their writes."""
    cluster, violations = run.cluster, list[str]()
    disk, store = cluster.copy_disk(WRITER), cluster.nodes[WRITER].store
    store.hold(error="")

    async def send(client: SimulatedMesh, request: Request) -> None:
        try:
            await request(client)
        except CallError as error:
            if error.outcome != "unknown":
                violations.append(f"a write that a peer may have failed as {error.outcome}")
        else:
            violations.append("a write was acknowledged before its commit")

    async def story(client: SimulatedMesh) -> None:
        sent = asyncio.gather(*[send(client, request) for request in requests])
        await asyncio.sleep(_TIMEOUT_S / 2)
        if fault == "disk_failure":
            cluster.fill_disk(WRITER, 1)
            store.release()
        await sent

    play(run, story)
    cluster.network.cut(around(WRITER, cluster.names))
    cluster.start_on(WRITER, disk)  # unlike a plain crash, this never keeps the commit in flight
    return violations


def _reconnect(run: Run) -> None:
    run.cluster.network.heal(around(WRITER, run.cluster.names))
    run.advance(12)  # for gossip and the links' backoff


def _append(element: str) -> Callable[[SimulatedMesh], Any]:
    return lambda client: client.invoke(WRITER, _LIST, Invocation("add", element, _TIMEOUT_S, operation_id=element))


def _read_list(node: str) -> Callable[[SimulatedMesh], Any]:
    return lambda client: client.invoke(node, _LIST, Invocation("show"))


def _set_seat(expected: str | None, name: str) -> Callable[[SimulatedMesh], Any]:
    return lambda client: client.state(WRITER).compare_and_set(
        SYSTEM, "seat", expected, name, operation_id=name, timeout=_TIMEOUT_S
    )


async def _increment(client: SimulatedMesh) -> None:
    operation = Operation("increment", (5,))
    await client.state(WRITER).update(SYSTEM, "sold", "PNCounter", operation, operation_id="sale", timeout=_TIMEOUT_S)


def _read(node: str, key: str, type_name: str, level: str) -> Callable[[SimulatedMesh], Any]:
    async def read(client: SimulatedMesh) -> Any:
        entry = await client.state(node).get(SYSTEM, key, type_name, read=level)
        return None if entry is None else entry.value

    return read


def with_lost_sends(plan: RunPlan) -> RunPlan:
    """Returns a plan with few other faults, so that many writes are sent early and then lost."""
    faults = FaultPlan(lost_sends=8, partitions=1, partition_ns_max=3 * SECOND_NS, link_resets=2)
    replication = replace(plan.replication, push_interval_ns=0)
    return replace(plan, faults=faults, replication=replication, segments=PathShape(), datagrams=PathShape())
