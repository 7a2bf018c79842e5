"""The API that conformance cases use, and the registry of all cases.

A case is a claim about Spawn's protocol. Each case has its own actor system, so that cases are isolated. With several
nodes, a case registers at the first node and calls through another.
"""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final
from urllib.parse import quote

from tests.conformance.dialects import ALL, NODE, ActorSpec, AnyParts, Dialect
from tests.conformance.function import Answer, UserFunction
from tests.conformance.wire import Request, Response, post, send

OK, NOT_FOUND, ERROR = 1, 2, 3
PREFIX: Final = "/api/v1"
# Time for gossip and replication to reach the other nodes, which takes seconds on a busy machine.
SPREAD_TIMEOUT_S: Final = 10.0
PAYLOAD: Final[AnyParts] = ("type.googleapis.com/shop.Sale", b"\x08\x03\xff\x00")


class Failed(AssertionError):
    """The node did not do what the case claims."""


@dataclass(frozen=True, slots=True)
class Case:
    """One claim about the protocol.

    Attributes:
        area: the part of the protocol, such as registration.
        claim: the behaviour under test.
        run: raises if the claim does not hold.
    """

    area: str
    claim: str
    run: Callable[[Run], Awaitable[None]]

    @property
    def name(self) -> str:
        """The case's name, made of its area and its claim."""
        return f"{self.area} {self.claim}"


CASES: Final[list[Case]] = []
Body = Callable[["Run"], Awaitable[None]]
DialectBody = Callable[["Run", Dialect], Awaitable[None]]


def case(area: str, claim: str) -> Callable[[Body], Body]:
    """Adds a case."""

    def add(body: Body) -> Body:
        CASES.append(Case(area, claim, body))
        return body

    return add


def each_dialect(area: str, claim: str) -> Callable[[DialectBody], DialectBody]:
    """Adds a case for each SDK."""

    def add(body: DialectBody) -> DialectBody:
        for dialect in ALL:

            async def run(test: Run, dialect: Dialect = dialect) -> None:
                await body(test, dialect)

            CASES.append(Case(area, f"{dialect.name}: {claim}", run))
        return body

    return add


@dataclass(frozen=True, slots=True)
class Turn:
    """One invocation that the user function received.

    Attributes:
        dialect: the SDK that the user function imitates.
        request: the raw HTTP request.
        invocation: the `ActorInvocation` in the request.
    """

    dialect: Dialect
    request: Request
    invocation: Any

    def answer(self, payload: AnyParts | str | None = None, **given: Any) -> bytes:
        """Builds a successful response in this SDK's dialect."""
        return self.dialect.answer(self.invocation, payload, **given)

    def echo(self) -> bytes:
        """Builds a response that returns the received payload."""
        return self.answer(payload_of(self.invocation))


@dataclass(frozen=True, slots=True)
class Reply:
    """The reply that a caller received.

    Attributes:
        http: the HTTP response.
        message: its decoded body.
    """

    http: Response
    message: Any

    @property
    def payload(self) -> AnyParts | str | None:
        """The payload as type URL and bytes, or `noop`, or None."""
        return payload_of(self.message)


Handler = Callable[[Turn], Awaitable[Answer]]


async def echo(turn: Turn) -> Answer:
    """Handler that returns the received payload."""
    return turn.echo()


@dataclass(slots=True)
class Mesh:
    """The nodes under test and the user function that they call.

    Attributes:
        addresses: HOST:PORT of each node.
        function: the user function that the first node calls.
    """

    addresses: list[str]
    function: UserFunction = field(init=False)
    runs: dict[str, Run] = field(default_factory=dict)

    async def start(self, *, host: str = "127.0.0.1", port: int = 0) -> None:
        """Begins to listen for calls."""
        self.function = UserFunction(self._answer, host=host, port=port)
        await self.function.start()

    async def run(self, case: Case) -> None:
        """Runs one case.

        Raises: Failed if the claim does not hold.
        """
        test = Run(self, f"conformance-{secrets.token_hex(6)}")
        self.runs[test.system] = test
        try:
            await case.run(test)
        finally:
            await self.function.stop()
            await self.function.start()
            del self.runs[test.system]

    async def _answer(self, request: Request) -> Answer:
        """Routes an invocation to the run that owns its system. Any dialect's classes can read the system name."""
        actor = NODE.schema.ActorInvocation.FromString(request.body).actor
        test = self.runs.get(actor.system)
        return None if test is None else await test.take(request, actor.name)


class Run:
    """One run of a case.

    Attributes:
        mesh: all nodes.
        system: the case's own actor system.
        turns: all invocations that the user function received, in order.
    """

    def __init__(self, mesh: Mesh, system: str) -> None:
        self.mesh = mesh
        self.system = system
        self.turns: list[Turn] = []
        self._handlers: dict[str, tuple[Dialect, Handler]] = {}
        others = mesh.addresses[1:] or mesh.addresses
        self.node = mesh.addresses[0]
        self.caller = others[int(system[-2:], 16) % len(others)]

    # --- the user function

    async def take(self, request: Request, actor: str) -> Answer:
        """Answers an invocation."""
        dialect, handler = self._handlers[actor]
        turn = Turn(dialect, request, dialect.schema.ActorInvocation.FromString(request.body))
        self.turns.append(turn)
        return await handler(turn)

    def on(self, actor: str, handler: Handler, dialect: Dialect = NODE) -> None:
        """Sets the user function's handler for an actor."""
        self._handlers[actor] = (dialect, handler)

    # --- the node

    async def post(
        self,
        path: str,
        body: bytes,
        *,
        dialect: Dialect = NODE,
        address: str = "",
        headers: Mapping[str, str | None] | None = None,
        is_chunked: bool = False,
    ) -> Response:
        """Sends a POST as the SDK does. A header whose value is None is omitted."""
        merged = {**dialect.headers, **(headers or {})}
        fields = {name: value for name, value in merged.items() if value is not None}
        return await send(address or self.caller, post(path, body, fields, is_chunked=is_chunked))

    async def register(
        self, *actors: ActorSpec, dialect: Dialect = NODE, handler: Handler = echo, address: str = "", system: str = ""
    ) -> Reply:
        """Registers actors, and waits until the other nodes know them; the registration must be accepted."""
        for actor in actors:
            self.on(actor.name, handler, dialect)
        body = dialect.registration(system or self.system, *actors)
        reply = await self.try_register(body, dialect=dialect, address=address)
        expect(200, reply.http.status, reply.message)
        for known in {self.caller, *self.mesh.addresses} - {address or self.node}:
            await self._known(known, actors[0].name, system or self.system)
        return reply

    async def try_register(self, body: bytes, *, dialect: Dialect = NODE, address: str = "") -> Reply:
        """Sends a registration."""
        response = await self.post(f"{PREFIX}/system", body, dialect=dialect, address=address or self.node)
        return Reply(response, dialect.schema.RegistrationResponse.FromString(response.body))

    async def invoke(
        self,
        actor: str,
        action: str,
        payload: AnyParts | str | None = None,
        *,
        dialect: Dialect = NODE,
        address: str = "",
        system: str = "",
        **given: Any,
    ) -> Reply:
        """Calls an actor."""
        system = system or self.system
        body = dialect.invocation(system, actor, action, payload, **given)
        return await self.invoke_bytes(body, dialect=dialect, address=address, actor=actor)

    async def invoke_bytes(
        self, body: bytes, *, dialect: Dialect = NODE, address: str = "", actor: str = "actor"
    ) -> Reply:
        """Calls an actor with a raw request body."""
        path = f"{PREFIX}/system/{self.system}/actors/{quote(actor, safe='')}/invoke"
        response = await self.post(path, body, dialect=dialect, address=address)
        return Reply(response, dialect.schema.InvocationResponse.FromString(response.body))

    async def give_up(self, call: asyncio.Task[Reply], *, turns: int) -> None:
        """Disconnects a call during the last of the given number of turns, and expects the node to disconnect that
        turn.
        """

        async def has_begun() -> bool:
            return turns == len(self.turns)

        expect(True, await eventually(has_begun), f"{turns} turns have begun")
        asked = self.turns[-1].request.connection
        call.cancel()
        await asyncio.gather(call, return_exceptions=True)

        async def is_closed() -> bool:
            return asked not in self.mesh.function.connections

        expect(True, await eventually(is_closed), "the connection to the user function is closed")

    async def state(self, actor: str, *, dialect: Dialect = NODE, address: str = "") -> AnyParts | str | None:
        """Reads the state through a built-in read action."""
        reply = await self.invoke(actor, "getState", dialect=dialect, address=address)
        succeeded(reply)
        return reply.payload

    async def _known(self, address: str, actor: str, system: str) -> None:
        async def check() -> bool:
            reply = await self.invoke(actor, "no such action", address=address, system=system)
            return bool(reply.message.status.status != NOT_FOUND)

        expect(True, await eventually(check), f"{address} does not know actor {actor}")


def payload_of(message: Any) -> AnyParts | str | None:
    """Returns the payload as type URL and bytes, or `noop`, or None."""
    kind = message.WhichOneof("payload")
    return (message.value.type_url, message.value.value) if kind == "value" else kind


async def eventually(check: Callable[[], Awaitable[bool]], timeout_s: float = SPREAD_TIMEOUT_S) -> bool:
    """Repeats a check until it holds. Returns False on timeout."""
    loop = asyncio.get_running_loop()
    until_s = loop.time() + timeout_s
    while not await check():
        if loop.time() > until_s:
            return False
        await asyncio.sleep(0.02)
    return True


def expect(expected: object, actual: object, about: object = "") -> None:
    """Raises unless the two are equal."""
    if expected != actual:
        raise Failed(f"expected {expected!r:.300}, got {actual!r:.300} {about}")


def succeeded(reply: Reply) -> None:
    """Checks that the call succeeded: HTTP 200, status OK and no error message."""
    expect(200, reply.http.status, reply.message)
    expect((OK, ""), (reply.message.status.status, reply.message.status.message))


def failed(reply: Reply, words: str = "", *, statuses: tuple[int, ...] = (ERROR,), http: int = 500) -> None:
    """Checks that the call failed: an HTTP status other than 200, an error message and no payload."""
    expect(http, reply.http.status, reply.message)
    status = reply.message.status
    if status.status not in statuses or words not in status.message or not status.message:
        raise Failed(f"a failure with {words!r} expected, got {status!r}")
