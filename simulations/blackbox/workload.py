"""The black-box workload on one mesh: clients until the faults end, then a last read of each target at each node."""

import asyncio
import random
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, Final

from crdtmesh.sdk.errors import CallError
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.testing.cluster.world.scheduler import SECOND_NS
from simulations.blackbox.actors import BELL, TALLY
from simulations.blackbox.agreed_clients import AGREED, LockClient, SeatClient
from simulations.blackbox.clients import (
    SET,
    STATE_TIMEOUT_S,
    ActorClient,
    Client,
    Invocation,
    LaterClient,
    Mesh,
    SessionClient,
    TouchClient,
)
from simulations.blackbox.promises import PROMISES, Clients
from simulations.blackbox.record import Kind, Record
from simulations.clients.history import Outcome
from simulations.runs.plan import BlackBoxPlan

KINDS: Final[dict[Clients, type[Client]]] = {
    Clients.ACTORS: ActorClient,
    Clients.DELAYED_CALLS: LaterClient,
    Clients.SESSIONS: SessionClient,
    Clients.TOUCHES: TouchClient,
    Clients.SEATS: SeatClient,
    Clients.LOCKS: LockClient,
}
"""The class of each kind of clients."""

# How long to wait for delayed calls at the end. Such a call may wait for a takeover, and is retried every few seconds
# while the actor's queue is full.
LATE_S: Final = 40.0
READ_TIMEOUT_S: Final = 10.0
AGAIN_S: Final = 0.5


class BlackBox:
    """All black-box clients of one mesh.

    Args:
        stream: returns a client's random stream, given its kind and number.

    Attributes:
        is_done: every target was read at every node.
    """

    def __init__(
        self, plan: BlackBoxPlan, mesh: Mesh, record: Record, *, stream: Callable[[str, int], random.Random]
    ) -> None:
        self.is_done = False
        self._plan = plan
        self._mesh = mesh
        self._record = record
        wanted = [promise.clients for promise in PROMISES if promise.name in plan.promises]
        kinds = [kind for kind in KINDS if kind in wanted]
        self._clients = [
            KINDS[kind](number, plan, mesh, record, stream(kind, number))
            for number, kind in enumerate(kind for kind in kinds for _ in range(plan.clients))
        ]

    async def work(self) -> None:
        """Runs the clients until `stop`, waits for delayed calls and for convergence, and takes the final reads."""
        await asyncio.gather(*(client.work() for client in self._clients))
        give_up_ns = self._mesh.now_ns() + int((self._plan.later_s_max + LATE_S) * SECOND_NS)
        await self._read_all(self._targets())
        while (waiting := self._unsettled()) and self._mesh.now_ns() < give_up_ns:
            await asyncio.sleep(AGAIN_S)
            await self._read_all(waiting)
            if not self._unsettled():
                # A call with an unknown outcome may have reached the other nodes meanwhile.
                await self._read_all(self._targets())
        self.is_done = True

    def _targets(self) -> set[str]:
        return {request.target for request in self._record.requests}

    def _unsettled(self) -> set[str]:
        """Returns the targets that differ between nodes or that lack an acknowledged delayed call."""
        record = self._record
        unequal = {target for target, shown in record.finals.items() if len(set(shown.values())) > 1}
        kept = (request for request in record.of(Kind.LATER, Kind.RING) if request.outcome is Outcome.OK)
        lacking = {
            call.target for call in kept if not all(call.element in held for held in record.held(call.target).values())
        }
        return unequal | lacking

    async def _read_all(self, targets: set[str]) -> None:
        def targets_of(*kinds: Kind) -> list[str]:
            return [*dict.fromkeys(each.target for each in self._record.of(*kinds) if each.target in targets)]

        system = self._mesh.system
        named = (targets_of(Kind.ADD, Kind.LATER, Kind.SHOW), TALLY), (targets_of(Kind.RING), BELL)
        actors = [ActorRef(system, name, kind) for names, kind in named for name in names]
        sets, seats = targets_of(Kind.TOUCH), targets_of(Kind.SWAP, Kind.LOOK)
        await asyncio.gather(*(self._read(node, actors, sets) for node in self._mesh.names))
        await asyncio.gather(*(self._read_seats(node, seats) for node in self._mesh.names))

    def opened(self, node: str) -> None:
        """Tells the clients that a node has started."""
        for client in self._clients:
            client.opened(node)

    def stop(self) -> None:
        """Stops starting new calls, because the faults are over."""
        for client in self._clients:
            client.stop()

    async def _read(self, node: str, actors: list[ActorRef], sets: list[str]) -> None:
        mesh = self._mesh
        for actor in actors:
            show = partial(mesh.invoke, node, actor, Invocation("show", timeout_s=READ_TIMEOUT_S))
            self._record.finals.setdefault(actor.name, {})[node] = tuple(await _until_answered(show))
        for key in sets:
            get = partial(mesh.state(node).get, mesh.system, key, SET, timeout=STATE_TIMEOUT_S)
            entry = await _until_answered(get)
            self._record.finals.setdefault(key, {})[node] = () if entry is None else tuple(entry.value)

    async def _read_seats(self, node: str, seats: list[str]) -> None:
        mesh = self._mesh
        for key in seats:
            get = partial(mesh.state(node).get, mesh.system, key, AGREED, read="majority", timeout=STATE_TIMEOUT_S)
            entry = await _until_answered(get)
            self._record.finals.setdefault(key, {})[node] = () if entry is None else (str(entry.value),)


async def _until_answered(send: Callable[[], Awaitable[Any]]) -> Any:
    while True:
        try:
            return await send()
        except CallError:
            await asyncio.sleep(AGAIN_S)
