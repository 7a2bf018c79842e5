"""Black-box clients in the simulator: a process of their own, whose calls reach each node's edge without gRPC."""

import asyncio
import random
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final, Protocol

from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.edge.grpc_api.calls.errors import ERROR_TRAILER, TOKEN_TRAILER
from crdtmesh.edge.grpc_api.state.state import StateServicer
from crdtmesh.edge.unary_calls import PendingCalls
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.errors import Outcome as CallOutcome
from crdtmesh.runtime.messages import CallExtra, CallFailure
from crdtmesh.sdk.actors.system import System
from crdtmesh.sdk.errors import CallError, CallTimeout, ConnectionLost, NotConnected, error_for
from crdtmesh.sdk.errors import Outcome as SdkOutcome
from crdtmesh.sdk.state import StateClient
from crdtmesh.sdk.transport.multiplex import whole
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.testing.cluster.world.clocks import MachineClock
from crdtmesh.testing.cluster.world.loop import VirtualLoop
from crdtmesh.testing.cluster.world.network import Path
from crdtmesh.testing.cluster.world.scheduler import Scheduler, SeedStreams
from crdtmesh.wire import payloads
from simulations.blackbox import actors
from simulations.blackbox.clients import Invocation
from simulations.blackbox.promises import broken
from simulations.blackbox.record import Record, Request
from simulations.blackbox.workload import BlackBox
from simulations.clients.history import History
from simulations.clients.workload import SYSTEM
from simulations.runs.plan import BlackBoxPlan
from simulations.world.edge import Aborted, EdgeContext
from simulations.world.node import SimulatedNode
from simulations.world.trace import Trace
from simulations.world.workloads import Workload

# As in the SDK, wait a little past the timeout for the node's reply, which may give a definite outcome.
GRACE_S: Final = 0.25


class Nodes(Protocol):
    """The mesh, as its clients find it."""

    names: list[str]
    nodes: dict[str, SimulatedNode]
    off: dict[str, list[Path]]
    guests: set[str]

    def failed(self, what: str) -> None:
        """Fails the run because of an uncaught exception."""
        ...


class NodeEndpoint:
    """The endpoint of one node process for black-box clients."""

    def __init__(self, node: SimulatedNode) -> None:
        self.calls = PendingCalls(node.engine)
        self.state = StateServicer(node.engine, self.calls, system=SYSTEM)


Send = Callable[[NodeEndpoint, SimulatedNode, EdgeContext], Awaitable[Any]]


class SimulatedMesh:
    """Carries calls from the clients' simulated process to the nodes' processes, and the replies back."""

    def __init__(self, mesh: Nodes, loop: VirtualLoop, *, scheduler: Scheduler, trace: Trace) -> None:
        self.system = SYSTEM
        self.prefix = ""
        self.names: Sequence[str] = tuple(mesh.names)
        self._mesh = mesh
        self._loop = loop
        self._scheduler = scheduler
        self._trace = trace
        self._endpoints: dict[str, tuple[SimulatedNode, NodeEndpoint]] = {}
        self._open: dict[asyncio.Future[Any], SimulatedNode] = {}

    def now_ns(self) -> int:
        """Virtual time."""
        return self._scheduler.now_ns

    def on_completed(self, request: Request) -> None:
        """Adds a request's outcome to the trace, and records whether its node had yet to join a voter list."""
        node = self._mesh.nodes.get(request.node)
        if node is not None and node.is_ready:
            others = [each for each in self._mesh.nodes.values() if each.is_ready and each is not node]
            lists = [each.replica.voter_list().voters for each in others]
            is_unknown = any(lists) and not any(node.name in voters for voters in lists)
            request.is_by_newcomer = is_unknown or node.name not in node.replica.voter_list().voters
        answer = repr(request.answer)
        self._trace.note("told", request.node, request.number, str(request), request.outcome, request.reason, answer)

    def lost(self, node: SimulatedNode) -> None:
        """Breaks the connections of a dead process, unless its machine is powered off."""
        if node.name in self._mesh.off:
            return
        for future in [future for future, at in self._open.items() if at is node]:
            self._loop.call_soon(_settle, future, ConnectionLost("the node is gone", outcome="unknown"))

    def state(self, node: str) -> StateClient:
        """The SDK's client of a node's state."""

        async def unary(method: str, request: Any, timeout: Any = None, *, metadata: Any = ()) -> Any:  # noqa: ASYNC109
            del metadata
            name = method.partition(".")[2]
            return await self._call(
                node,
                timeout or GRACE_S,
                lambda endpoint, _, context: getattr(endpoint.state, name)(whole(request), context),
            )

        return StateClient(unary)

    async def invoke(self, node: str, actor: ActorRef, call: Invocation) -> Any:
        """Calls an actor at a node. For a delayed call, the reply means that the call is stored."""
        return await self._call(node, call.timeout_s, partial(_invoke, actor, call))

    async def _call(self, name: str, timeout_s: float, send: Send) -> Any:
        node = self._mesh.nodes.get(name)
        if name in self._mesh.off:
            await asyncio.sleep(timeout_s + GRACE_S)
            raise CallTimeout("no answer in time")
        if node is None:
            raise NotConnected("the node is down", outcome="not_applied")
        answer: asyncio.Future[Any] = self._loop.create_future()
        self._open[answer] = node
        node.when_ready(partial(self._send, node, partial(self._arrive, node, timeout_s, send, answer)))
        try:
            async with asyncio.timeout(timeout_s + GRACE_S):
                found = await answer
        except TimeoutError:
            raise CallTimeout("no answer in time") from None
        finally:
            del self._open[answer]
        if isinstance(found, CallError):
            raise found
        return found

    def _send(self, node: SimulatedNode, arrive: Callable[[], None]) -> None:
        node.loop.call_soon(arrive)

    def _arrive(self, node: SimulatedNode, timeout_s: float, send: Send, answer: asyncio.Future[Any]) -> None:
        known = self._endpoints.get(node.name)
        if known is None or known[0] is not node:
            known = self._endpoints[node.name] = (node, NodeEndpoint(node))
        node.loop.create_task(self._serve(known[1], node, timeout_s, send, answer))

    async def _serve(
        self, endpoint: NodeEndpoint, node: SimulatedNode, timeout_s: float, send: Send, answer: asyncio.Future[Any]
    ) -> None:
        due_s = node.loop.time() + timeout_s
        try:
            async with asyncio.timeout(timeout_s + GRACE_S):
                found = await send(endpoint, node, EdgeContext(lambda: max(0.0, due_s - node.loop.time())))
        except Aborted as error:
            trailers = dict(error.trailers)
            found = error_for(trailers.get(ERROR_TRAILER, ""), str(error), _outcome(error.is_certain))
            found.token = trailers.get(TOKEN_TRAILER, "")
        except TimeoutError:
            return
        self._loop.call_soon(_settle, answer, found)


class BlackBoxWork(Workload):
    """The black-box clients of one simulated run."""

    def __init__(
        self,
        plan: BlackBoxPlan,
        mesh: Nodes,
        *,
        scheduler: Scheduler,
        streams: SeedStreams,
        trace: Trace,
        history: History,
    ) -> None:
        self.record = Record(nodes=len(mesh.names), losses=history.wipes, still_lost=history.still_lost)
        self._plan = plan
        self._nodes = mesh
        self._history = history
        self._loop = VirtualLoop(  # type: ignore[abstract]  # it has what production uses
            "black-box clients",
            scheduler=scheduler,
            clock=MachineClock(scheduler),
            rng=streams.stream("blackbox", "loop"),
            failed=mesh.failed,
        )
        self._mesh = SimulatedMesh(mesh, self._loop, scheduler=scheduler, trace=trace)
        self._mesh.names = self._mesh.names[:: plan.stride]
        self._skipped = frozenset(mesh.names).difference(self._mesh.names)
        self._work = BlackBox(
            plan, self._mesh, self.record, stream=lambda kind, number: streams.stream("blackbox", kind, number)
        )

    def declare(self, system: System, node: str, *, rng: random.Random, clock: MachineClock) -> None:
        """Declares the actors on a host."""
        del node, rng, clock
        actors.declare(system)

    def start(self) -> None:
        """Starts the clients."""
        self._loop.call_soon(lambda: self._loop.create_task(self._work.work()))

    def stop(self) -> None:
        """Stops the clients, because the faults are over."""
        self._work.stop()

    def opened(self, node: SimulatedNode) -> None:
        """Tells the clients that a node has started."""
        if node.name not in self._skipped:
            self._loop.call_soon(self._work.opened, node.name)

    def lost(self, node: SimulatedNode) -> None:
        """Breaks the connections to a node whose process has ended."""
        self._mesh.lost(node)

    def close(self) -> None:
        """Ends the clients' process."""
        self._loop.kill()

    def unfinished(self) -> list[str]:
        """Reports outstanding replies and final reads. The final reads need all nodes to be up."""
        is_whole = all(name in self._nodes.nodes for name in self._nodes.names)
        return ["black-box clients are still waiting for replies"] if is_whole and not self._work.is_done else []

    def verdict(self, *, was_fault_free: bool) -> list[str]:
        """Returns the violated guarantees."""
        del was_fault_free
        self.record.clocks_erred = self._history.clocks_erred
        self.record.guests = frozenset(self._nodes.guests)
        return broken(self.record, self._plan.promises)

    def counted(self) -> Mapping[str, int]:
        """Returns event counts for the report."""
        return {"blackbox.requests": len(self.record.requests)}


async def _invoke(
    actor: ActorRef, call: Invocation, endpoint: NodeEndpoint, node: SimulatedNode, context: EdgeContext
) -> Any:
    del context
    type_url, payload = payloads.encode(call.argument)
    metadata = {OPERATION_METADATA: call.operation_id} if call.operation_id else {}
    scheduled_ms = node.wall_ms() + int(call.delay_s * 1000) if call.delay_s else 0
    reply = await endpoint.calls.invoke(
        ActorAddress(*actor),
        call.action,
        type_url=type_url,
        payload=payload,
        timeout_ms=int(call.timeout_s * 1000),
        extra=CallExtra(metadata, None, scheduled_ms=scheduled_ms) if metadata or scheduled_ms else None,
    )
    if isinstance(reply, CallFailure):
        return error_for(reply.code.name.lower(), reply.message, _outcome(reply.outcome is CallOutcome.NOT_APPLIED))
    return None if call.delay_s else payloads.decode(*reply)


def _outcome(is_certain: bool) -> SdkOutcome:
    return "not_applied" if is_certain else "unknown"


def _settle(future: asyncio.Future[Any], found: Any) -> None:
    if not future.done():
        future.set_result(found)
