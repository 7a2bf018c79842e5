"""The asyncio client.

    async with Client("127.0.0.1:9980", "127.0.0.1:9981") as client:
        await client.invoke("shops", "shopping-list", "add", "milk", timeout=2.0)

Its methods stand in `methods`; here is how it opens and ends.
"""

from __future__ import annotations

from types import TracebackType
from typing import Any, Self, TypeVar, overload

from crdtmesh.sdk.actors.proxy import ActorProxy
from crdtmesh.sdk.actors.typed_proxy import proxy_of
from crdtmesh.sdk.client.methods import ClientMethods
from crdtmesh.sdk.modes import Awaited
from crdtmesh.sdk.state import StateClient

A = TypeVar("A")


class Client(ClientMethods[Awaited]):
    """A client of the mesh; belongs to the event loop in which it was entered, or made its first call.

    Without `async with` it is open until `close`, or for as long as its program runs: a module of actors may have one.

    Args:
        addresses: `HOST:PORT`, `tls:HOST:PORT` or `unix:PATH` of one or more nodes; the first that answers is used, and
            the next one when its stream breaks or it shuts down. Without any it is the one that `CRDTMESH_ENDPOINT`
            names, else the node of this machine.
        timeout: how long a call may take, in seconds, if it doesn't say.
        in_flight_max: calls that may be under way at once; further ones wait.

    Raises:
        ValueError: a malformed address, or a limit that is not positive; TypeError: one of another type.
        ConfigError: no address, and a setting of this machine can't be used.
    """

    def __init__(self, *addresses: str, timeout: float = 10.0, in_flight_max: int = 1_024) -> None:
        super().__init__(*addresses, timeout=timeout, in_flight_max=in_flight_max)
        self._run = None
        self.state = StateClient(self.unary)

    @overload
    def actor(
        self, system: str, name: str, *, parent: str = "", timeout: float | None = None, node: str = ""
    ) -> ActorProxy: ...
    @overload
    def actor(
        self, system: type[A], name: str, *, parent: str = "", timeout: float | None = None, node: str = ""
    ) -> A: ...
    def actor(self, system: Any, name: str, *, parent: str = "", timeout: float | None = None, node: str = "") -> Any:
        """An actor whose actions are methods: `await client.actor("shops", "shopping-list").add("milk")`.

        With the class in place of the system, `client.actor(ShoppingList, "list-monday")`, type checkers and editors
        know the actions, and answers are of the classes that they declare.

        Keyword arguments travel as one JSON object. An action whose only parameter takes objects (`dict`, `Any` or
        without annotation) can't tell them from an argument and gets that object: pass its argument by position.

        Args:
            system: name of the actor system, or the class that declares the actor.
            name: of the actor.
            parent: the template that it is an instance of; it is spawned if need be. A class knows its own.
            timeout: of each call, in seconds; the client's default if None.
            node: whose host is to run the calls; any if empty.

        Raises:
            DefinitionError: the class declares no such actor, or several.
        """
        return proxy_of(self._at(node), system, name, parent, timeout)

    async def __aenter__(self) -> Self:
        self._stream.start()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        await self.close()

    async def close(self) -> None:
        """Ends the connection; calls under way raise. Does nothing the second time."""
        await self._stream.close()

    def _means(self) -> tuple[StateClient, None]:
        return self.state, None
