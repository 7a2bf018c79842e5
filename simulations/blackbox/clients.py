"""Black-box clients, which call a simulated or real mesh through the SDK's state client and sessions.

They do not wait for a reply before the next call, so calls are in flight whenever a partition begins or heals.
"""

import asyncio
import random
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final, NamedTuple, Protocol

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.sdk.errors import CallError
from crdtmesh.sdk.state import Session, StateClient
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.testing.cluster.world.scheduler import SECOND_NS
from simulations.blackbox.actors import BELL, TALLY
from simulations.blackbox.record import Kind, Record, Request
from simulations.clients.history import Outcome
from simulations.runs.plan import BlackBoxPlan

SET: Final = "ORSet"
CALL_TIMEOUT_S_MIN: Final = 2.0
STATE_TIMEOUT_S: Final = 3.0

# Clients switch to new actors this often, so that an actor's first calls arrive at several nodes at once.
EPOCH_S: Final = 25
WITH_ID: Final = 0.3
ATTEMPTS_MAX: Final = 5
READS: Final = 0.2
GREETED: Final = 0.5

SESSION_CALLS: Final = 12
TOGETHER: Final = 0.2
AT_A_MAJORITY: Final = 0.3  # share of a session's updates; in a partition their outcome is unknown

LIFE_S_MIN: Final = 4.0
LIFE_S_MAX: Final = 10.0
HOUR_S: Final = 3600.0


class Invocation(NamedTuple):
    """A call to an actor.

    Attributes:
        action: the name of the action to call.
        argument: the action's argument.
        timeout_s: the caller's timeout.
        operation_id: the id that deduplicates retries; empty for none.
        delay_s: the delay; 0 to run now.
    """

    action: str
    argument: Any = None
    timeout_s: float = 10.0
    operation_id: str = ""
    delay_s: float = 0.0


class Mesh(Protocol):
    """A mesh as its clients reach it. Methods raise `CallError` as the SDK does.

    Attributes:
        system: the system that the actors and sets belong to.
        prefix: a prefix for actor names and set keys that no other clients use.
        names: the names of all nodes, up or down.
    """

    system: str
    prefix: str
    names: Sequence[str]

    def now_ns(self) -> int:
        """Returns the time on a clock that all clients share."""
        ...

    def state(self, node: str) -> StateClient:
        """Returns the SDK's state client for a node."""
        ...

    async def invoke(self, node: str, actor: ActorRef, call: Invocation) -> Any:
        """Calls an actor at a node. For a delayed call, the reply means that the call is stored."""
        ...

    def on_completed(self, request: Request) -> None:
        """Called when a client learns a request's outcome."""
        ...


class Client:
    """One client: makes calls until it is stopped, and records each.

    Args:
        number: the index of this client.
        rng: the random stream that chooses the client's calls and their timing.

    Attributes:
        in_flight_max: the most calls, or sequences of calls, that are in flight at a time.
    """

    in_flight_max = 8

    def __init__(self, number: int, plan: BlackBoxPlan, mesh: Mesh, record: Record, rng: random.Random) -> None:
        self._number = number
        self._plan = plan
        self._mesh = mesh
        self._record = record
        self._rng = rng
        self._node = rng.choice(mesh.names)
        self._is_stopped = False
        # Nodes that have just started, which are called next.
        self._new: list[str] = []
        self._open: list[asyncio.Task[None]] = []

    def stop(self) -> None:
        """Stops starting new calls."""
        self._is_stopped = True

    def opened(self, node: str) -> None:
        """Sometimes calls a node as soon as it starts, like a client that was waiting for it."""
        if not self._is_stopped and self._rng.random() < GREETED:
            self._new.append(node)
            self._open.append(asyncio.create_task(self._once()))

    async def work(self) -> None:
        """Makes calls until it is stopped; returns when all are answered."""
        while not self._is_stopped:
            await self._pause()
            self._open = [task for task in self._open if not task.done()]
            if not self._is_stopped and len(self._open) < self.in_flight_max:
                self._open.append(asyncio.create_task(self._once()))
        for task in self._open:
            await task

    async def _pause(self) -> None:
        await asyncio.sleep(self._rng.expovariate(SECOND_NS / self._plan.think_ns_mean))

    async def _once(self) -> None:
        """Makes one call, or a few related calls."""
        raise NotImplementedError

    def _any_node(self) -> str:
        if self._new:
            return self._new.pop()
        if self._rng.random() >= self._plan.stickiness:
            self._node = self._rng.choice(self._mesh.names)
        return self._node

    def _request(self, kind: Kind, target: str, node: str = "", **more: Any) -> Request:
        request = Request(
            number=len(self._record.requests),
            kind=kind,
            node=node or self._any_node(),
            target=target,
            began_ns=self._mesh.now_ns(),
            **more,
        )
        if kind not in {Kind.SHOW, Kind.GET}:
            request.element = f"{self._number}.{request.number}"
        self._record.requests.append(request)
        return request

    async def _answered(self, request: Request, send: Callable[[], Awaitable[Any]]) -> None:
        """Makes a request and records its outcome."""
        try:
            request.answer = await send()
        except CallError as error:
            is_certain = error.outcome == "not_applied"
            request.outcome = Outcome.FAILED if is_certain else Outcome.UNKNOWN
            request.reason = f"{error.code}: {error}"
            request.has_token = bool(error.token)
        else:
            request.outcome = Outcome.OK
        request.ended_ns = self._mesh.now_ns()
        self._mesh.on_completed(request)


class ActorClient(Client):
    """Makes immediate and delayed calls to opaque actors, and retries some while their outcome is unknown."""

    async def _once(self) -> None:
        rng, mesh = self._rng, self._mesh
        epoch = mesh.now_ns() // (EPOCH_S * SECOND_NS)
        actor = f"{mesh.prefix}tally-{epoch}-{rng.randrange(self._plan.targets)}"
        longest_s = self._plan.timeout_s_max
        timeout_s = rng.choice((rng.uniform(CALL_TIMEOUT_S_MIN, longest_s), longest_s))
        kind = rng.random()
        if kind < READS:
            show = self._request(Kind.SHOW, actor)
            await self._send(show, Invocation("show", timeout_s=timeout_s))
        elif kind < READS + self._plan.later:
            later = self._request(Kind.LATER, actor)
            delay_s = rng.uniform(0.0, self._plan.later_s_max)
            await self._send(later, Invocation("add", later.element, delay_s=delay_s))
        else:
            await self._add(actor, timeout_s)

    async def _add(self, actor: str, timeout_s: float) -> None:
        request = self._request(Kind.ADD, actor)
        if self._rng.random() >= WITH_ID:
            await self._send(request, Invocation("add", request.element, timeout_s))
            return
        request.operation_id = f"once-{request.element}"
        await self._answered(request, lambda: self._until_known(request, timeout_s / ATTEMPTS_MAX))

    async def _send(self, request: Request, call: Invocation) -> None:
        actor = ActorRef(self._mesh.system, request.target, TALLY)
        await self._answered(request, lambda: self._mesh.invoke(request.node, actor, call))

    async def _until_known(self, request: Request, timeout_s: float) -> Any:
        """Sends a call again under its id, at the same node, while its outcome is unknown."""
        was_unsure = False
        actor = ActorRef(self._mesh.system, request.target, TALLY)
        call = Invocation("add", request.element, timeout_s, request.operation_id)
        for attempt in range(ATTEMPTS_MAX):
            try:
                return await self._mesh.invoke(request.node, actor, call)
            except CallError as error:
                # A definite failure of this attempt says nothing about earlier attempts.
                was_unsure = was_unsure or error.outcome == "unknown"
                if not was_unsure:
                    raise
                if attempt == ATTEMPTS_MAX - 1:
                    raise CallError(f"after {ATTEMPTS_MAX} attempts: {error}", outcome="unknown") from None
            await asyncio.sleep(self._rng.uniform(0.0, timeout_s / 2))
        raise AssertionError("the last attempt returns or raises")


class LaterClient(Client):
    """Makes delayed calls at random nodes."""

    async def _once(self) -> None:
        mesh, rng = self._mesh, self._rng
        ring = self._request(Kind.RING, f"{mesh.prefix}bell-{rng.randrange(self._plan.targets)}")
        call = Invocation("add", ring.element, delay_s=rng.uniform(0.01, self._plan.later_s_max))
        actor = ActorRef(mesh.system, ring.target, BELL)
        await self._answered(ring, lambda: mesh.invoke(ring.node, actor, call))


class SessionClient(Client):
    """Writes and reads sets in sessions that move between nodes. Some calls of a session are concurrent."""

    in_flight_max = 2

    def __init__(self, number: int, plan: BlackBoxPlan, mesh: Mesh, record: Record, rng: random.Random) -> None:
        super().__init__(number, plan, mesh, record, rng)
        self._sessions = 0

    async def _once(self) -> None:
        """Runs one session from its first call to its last."""
        rng, session = self._rng, Session()
        self._sessions += 1
        name = self._number * 1_000_000 + self._sessions
        keys = [f"{self._mesh.prefix}set-{rng.randrange(self._plan.targets)}" for _ in range(2)]
        for _ in range(SESSION_CALLS):
            if self._is_stopped:
                return
            await self._pause()
            count = 2 if rng.random() < TOGETHER else 1
            await asyncio.gather(*(self._call(session, name, rng.choice(keys)) for _ in range(count)))

    async def _call(self, session: Session, name: int, key: str) -> None:
        mesh = self._mesh
        is_write = self._rng.random() < 0.5
        write = "majority" if self._rng.random() < AT_A_MAJORITY else None
        request = self._request(Kind.PUT if is_write else Kind.GET, key, session=name)
        state = mesh.state(request.node)

        async def put() -> Any:
            add = Operation("add", (request.element,))
            _, value = await state.update(
                *(mesh.system, key, SET, add), write=write, session=session, timeout=STATE_TIMEOUT_S
            )
            return value

        async def get() -> Any:
            entry = await state.get(mesh.system, key, SET, session=session, timeout=STATE_TIMEOUT_S)
            return () if entry is None else entry.value

        await self._answered(request, put if is_write else get)


class TouchClient(Client):
    """Fills baskets with a TTL of seconds, and extends each by an hour before it expires, at any node."""

    in_flight_max = 4

    async def _once(self) -> None:
        rng = self._rng
        life_s = rng.uniform(LIFE_S_MIN, LIFE_S_MAX)
        key = f"{self._mesh.prefix}expiring-basket-{self._number}.{len(self._record.requests)}"
        filled = self._request(Kind.PUT, key)
        await self._answered(filled, lambda: self._update(filled, (Operation("add", (filled.element,)),), life_s))
        await asyncio.sleep(rng.uniform(0.0, life_s))
        touch = self._request(Kind.TOUCH, key)
        operations = (Operation("add", (touch.element,)),) if rng.random() < 0.5 else ()
        await self._answered(touch, lambda: self._update(touch, operations, HOUR_S))

    async def _update(self, request: Request, operations: Sequence[Operation], ttl_s: float) -> Any:
        state, system = self._mesh.state(request.node), self._mesh.system
        _, value = await state.update(system, request.target, SET, operations, ttl=ttl_s, timeout=STATE_TIMEOUT_S)
        return value
