"""The asyncio client.

    async with Client("127.0.0.1:9980", "127.0.0.1:9981") as client:
        await client.invoke("shops", "shopping-list", "add", "milk", timeout=2.0)

Most of its methods are defined in `methods`.
"""

from types import TracebackType
from typing import Any, Self, TypeVar, overload

from crdtmesh.common.durations import Duration
from crdtmesh.sdk.actors.calls.proxy import ActorProxy
from crdtmesh.sdk.actors.typed_proxy import proxy_of
from crdtmesh.sdk.client.finalization import assignable_property
from crdtmesh.sdk.client.methods import ClientMethods
from crdtmesh.sdk.modes import Awaited
from crdtmesh.sdk.state import StateClient
from crdtmesh.sdk.transport.connection import is_forked_after_connect

A = TypeVar("A")


class Client(ClientMethods[Awaited]):
    """The asyncio client. It belongs to the event loop in which it was entered or made its first call.

    Without `async with`, it stays open until `close`, so a module can have a global client. It closes itself once
    nothing refers to it, including its handles, watches and locks.

    Args:
        addresses: `HOST:PORT`, `tls:HOST:PORT` or `unix:PATH` of one or more nodes. The client uses the first that
            responds, and fails over to the next if the connection breaks or the node shuts down. The default is
            `CRDTMESH_ENDPOINT`, or else the local node.
        timeout: the default timeout of a call, in seconds.
        in_flight_max: the maximum number of calls in flight; further calls wait.

    Raises:
        ValueError: an address is malformed or a limit is not positive. An argument of the wrong type raises TypeError.
        ConfigError: no address is given, and the local node's settings are invalid.
    """

    def __init__(self, *addresses: str, timeout: Duration = 10.0, in_flight_max: int = 1_024) -> None:
        super().__init__(*addresses, timeout=timeout, in_flight_max=in_flight_max)
        self._run = None

    @assignable_property
    def state(self) -> StateClient:
        """Reads and changes replicated state directly."""
        return StateClient(self.unary)

    @overload
    def actor(
        self,
        system: str,
        name: str,
        *,
        parent: str = "",
        timeout: Duration | None = None,
        node: str = "",
        operation_id: str = "",
        existing: bool = False,
    ) -> ActorProxy: ...
    @overload
    def actor(
        self,
        system: type[A],
        name: str,
        *,
        parent: str = "",
        timeout: Duration | None = None,
        node: str = "",
        operation_id: str = "",
        existing: bool = False,
    ) -> A: ...
    def actor(
        self,
        system: Any,
        name: str,
        *,
        parent: str = "",
        timeout: Duration | None = None,
        node: str = "",
        operation_id: str = "",
        existing: bool = False,
    ) -> Any:
        """Returns a proxy whose methods call the actor's actions: `await client.actor("shops", "list").add("milk")`.

        If you pass the actor's class instead of the system, as in `client.actor(ShoppingList, "list-monday")`, type
        checkers know the actions, and results have their declared classes.

        Keyword arguments are sent as one JSON object. An action whose only parameter accepts objects (`dict`, a
        dataclass, `Any` or unannotated) receives that whole object, so pass its argument by position.

        Args:
            system: name of the actor system, or the class that declares the actor.
            name: the actor's name.
            parent: the actor's template; the instance is spawned if necessary. Not needed with a class.
            timeout: of each call, in seconds; the client's default if None.
            node: the node that must run the calls; any node if empty.
            operation_id: an idempotency key, as in `invoke`. Such a proxy is for one call and its retries.
            existing: if the instance does not exist, raise `Refused` with the reason "unknown_instance".

        Raises:
            DefinitionError: the class declares no such actor, or several.
        """
        invoker = self._invoker(node, operation_id, existing=existing)
        return proxy_of(invoker, system, name, parent, timeout)

    async def __aenter__(self) -> Self:
        self._stream.start()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        await self.close()

    async def close(self) -> None:
        """Closes the connection, so that calls in flight raise an error. Closing twice does nothing."""
        if not is_forked_after_connect():  # otherwise the connection belongs to the parent
            await self._stream.close()

    def _state_and_runner(self) -> tuple[StateClient, None]:
        return self.state, None
