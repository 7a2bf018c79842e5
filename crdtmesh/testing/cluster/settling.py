"""Waits until a cluster is up, and until its work is done."""

import asyncio
import contextlib
from collections.abc import Callable, Coroutine
from typing import Any, Final

from crdtmesh.node.node import Node
from crdtmesh.node.rights.counter_rights import replica_ids_of
from crdtmesh.replication.levels import MAJORITY
from crdtmesh.sdk.client.client import Client
from crdtmesh.sdk.client.durable_calls import KeptCall, dead_and_next_calls
from crdtmesh.sdk.errors import CallError
from crdtmesh.sdk.transport.in_process import polling
from crdtmesh.testing.cluster.deployment import Deployment
from crdtmesh.testing.cluster.simulation import CALM_NS, Simulation
from crdtmesh.testing.cluster.stuck_projections import stuck_projections
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS
from crdtmesh.testing.system.kit import NotSettled

_START_POLL_S: Final = 0.1
_NODE_POLL_S: Final = 0.02
_START_S_MAX: Final = 120
_SETTLE_POLL_S: Final = 1
_SETTLE_S_MAX: Final = 600
_RETRY_MS_MAX: Final = 60_000


async def start_all(simulation: Simulation, deployment: Deployment) -> None:
    """Starts the nodes and hosts that are down, and waits until all serve."""
    for _ in range(round(_START_S_MAX / _START_POLL_S)):
        for name in deployment.names:
            deployment.start(name)
        if not (problems := [*filter(None, map(deployment.problem, simulation.names))]):
            return
        await asyncio.sleep(_START_POLL_S)
    warnings = "".join(f"\n  {line}" for line in simulation.log[-3:])
    raise NotSettled(f"after {_START_S_MAX} simulated seconds, {', '.join(problems)}. The last warnings:{warnings}")


async def at_node(simulation: Simulation, name: str, work: Callable[[Node], Coroutine[Any, Any, None]]) -> None:
    """Runs a coroutine in the process of a node, unless that node is down or crashes meanwhile."""
    if (node := simulation.machines[name].node) is not None:
        process = simulation.processes[name]
        task = process.spawn(work(node))
        while not (task.done() or process.is_gone):  # noqa: ASYNC110 - the task belongs to another loop
            await asyncio.sleep(_NODE_POLL_S)
        if not process.is_gone:
            task.result()


async def converge(simulation: Simulation) -> None:
    """Waits until all links work, and every node has the writes that any node has now."""
    timeout_ns = _START_S_MAX * SECOND_NS

    async def reach(node: Node) -> None:
        # After a partition of a few seconds, a link may still count as up, but stall and then fail the next call.
        peers = [name for name in simulation.names if name != node.name]
        until_ns = simulation.scheduler.now_ns + timeout_ns
        while simulation.scheduler.now_ns < until_ns:
            responded = await replica_ids_of(node.engine, peers)
            if len(responded) == len(peers) and not any(member.state == "suspect" for member in node.members()):
                return
            await asyncio.sleep(_START_POLL_S)

    async def send(node: Node) -> None:
        await node.engine.requests.confirm_applied(timeout_ns=timeout_ns)

    async def receive(node: Node) -> None:
        for system in list(node.engine.replica.systems()):
            await node.engine.requests.read_range_at(system, "", MAJORITY, timeout_ns=timeout_ns)

    for step in (reach, send, receive):
        await asyncio.gather(*(at_node(simulation, name, step) for name in simulation.names))


async def settle(simulation: Simulation, deployment: Deployment, client_of: Callable[[str], Client]) -> list[KeptCall]:
    """Waits until no handler has run for a whole poll, and no work is due. Returns the durable work that is left."""
    scheduler, began_ns = simulation.scheduler, simulation.scheduler.now_ns
    while True:
        since_ns = scheduler.now_ns
        await asyncio.sleep(_SETTLE_POLL_S)
        calls = await _listed(simulation, deployment, client_of)
        pending = [name for process in simulation.processes.values() for name in process.handlers]
        if calls is None:
            pending.append("no node answers")
        elif deployment.holds_hosts:
            return calls
        else:
            due = [call for call in calls if _is_pending(simulation, call, began_ns)]
            pending += [f"{call.kind} {call.actor}.{call.action}" for call in due]
            if not pending and simulation.last_work_ns <= since_ns:
                return calls
        if scheduler.now_ns - began_ns > _SETTLE_S_MAX * SECOND_NS:
            names = ", ".join(sorted(set(pending))[:5]) or "calls that keep causing further calls"
            raise NotSettled(
                f"not settled after {_SETTLE_S_MAX} simulated seconds: {names}{stuck_projections(simulation)}"
            )


def _is_pending(simulation: Simulation, call: KeptCall, began_ns: int) -> bool:
    if call.phase == "given up" or call.times:
        return False
    wait_ms = call.at_ms - simulation.true_ms()
    patience_ns = CALM_NS
    if wait_ms > 0 and call.phase != "running":
        if not call.reason or wait_ms >= _RETRY_MS_MAX:
            return False
        patience_ns += _RETRY_MS_MAX * MILLISECOND_NS
    # Work that has reached no handler for so long waits for the test: it is paused, no host can read it, or its host or
    # majority is away.
    moved_ns = max(simulation.last_work_ns, began_ns)
    return simulation.scheduler.now_ns < max(moved_ns + patience_ns, simulation.calm_at_ns)


async def _listed(
    simulation: Simulation, deployment: Deployment, client_of: Callable[[str], Client]
) -> list[KeptCall] | None:
    """Asks each working node, because one may not know yet what another has accepted. Returns None if none answers."""
    lists: list[list[KeptCall]] = []

    async def ask(node: str) -> None:
        with polling(), contextlib.suppress(CallError):
            async with client_of(node) as client:
                lists.append(await dead_and_next_calls(client.unary))

    await asyncio.gather(*(ask(node) for node in simulation.names if deployment.is_working(node)))
    found = list({(call.id, call.phase): call for calls in lists for call in calls}.values())
    if simulation.is_rehearsal:
        unhosted = {call.system for call in found} - deployment.hosted()
        simulation.findings.unhosted |= unhosted
        found = [call for call in found if call.system not in unhosted]
    return found if lists else None
