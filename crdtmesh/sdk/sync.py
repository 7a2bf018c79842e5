"""The blocking client: the same calls without `async`.

    from crdtmesh.sdk.sync import Client

    with Client("127.0.0.1:9980") as client:
        print(client.invoke("shops", "shopping-list", "add", "milk"))

Without `with`, as in a notebook, it connects at its first call, and stays open until `close`, or until nothing refers
to it, including its handles, watches and locks. The connection runs in a background thread, and any thread may make
calls. A call from a coroutine blocks that coroutine's event loop.
"""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Callable, Coroutine
from types import TracebackType
from typing import Any, Final, Self, TypeVar, overload

from crdtmesh.common.durations import Duration
from crdtmesh.sdk import state as state_clients
from crdtmesh.sdk.actors.calls import proxy as proxies
from crdtmesh.sdk.actors.typed_proxy import DeclaredProxy, declared_ref
from crdtmesh.sdk.client.background import run_in_background
from crdtmesh.sdk.client.blocking_stream import BlockingStream
from crdtmesh.sdk.client.finalization import assignable_property
from crdtmesh.sdk.client.methods import ClientMethods
from crdtmesh.sdk.errors import NotConnected
from crdtmesh.sdk.modes import Blocking, Runner
from crdtmesh.sdk.state import StateEntry, StateMethods
from crdtmesh.sdk.transport.connection import claim_process, is_forked_after_connect
from crdtmesh.sdk.transport.refs import ActorRef

__all__ = ["ActorProxy", "Client", "StateClient"]

T = TypeVar("T")
A = TypeVar("A")

# The client's own methods that need no event loop, like all methods of `client.state` and of handles.
_INLINE: Final = frozenset({"ClientMethods.invoke", "ClientMethods.send", "ClientMethods.publish"})


class Client(ClientMethods[Blocking]):
    """A client whose methods block. Arguments, results and errors are the same as for `crdtmesh.sdk.Client`.

    Args:
        addresses: `HOST:PORT`, `tls:HOST:PORT` or `unix:PATH` of one or more nodes. The default is `CRDTMESH_ENDPOINT`,
            or else the local node.
        timeout: the default timeout of a call, in seconds.
        in_flight_max: the maximum number of calls in flight; further calls wait.

    Raises:
        ValueError: an address is malformed or a limit is not positive.
        ConfigError: no address is given, and the local node's settings are invalid.
    """

    _stream_class = BlockingStream
    _stream: BlockingStream

    def __init__(self, *addresses: str, timeout: Duration = 10.0, in_flight_max: int = 1_024) -> None:
        super().__init__(*addresses, timeout=timeout, in_flight_max=in_flight_max)
        self._is_open = self._is_closed = False
        self._lock = threading.Lock()

    @assignable_property
    def state(self) -> StateClient:
        """Reads and changes replicated state directly."""
        return StateClient(self)

    def __enter__(self) -> Self:
        self._open()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.close()

    def close(self) -> None:
        """Closes the connection, so that calls of other threads raise an error. Closing twice does nothing."""
        if is_forked_after_connect():
            return  # the connection belongs to the parent
        with self._lock:
            is_open, self._is_open, self._is_closed = self._is_open, False, True
        if is_open:
            with contextlib.suppress(NotConnected):  # the program is exiting, which has closed the connection
                run_in_background(self._stream.close())

    def _open(self) -> None:
        claim_process()  # here, because the program may fork before the background loop has connected
        with self._lock:
            if self._is_closed:
                raise NotConnected("the client was closed; make another one", outcome="not_applied")
            if not self._is_open:
                run_in_background(self._start())
                self._is_open = True

    async def _start(self) -> None:
        self._stream.start()

    def run(self, call: Coroutine[Any, Any, T]) -> T:
        """Runs a coroutine on the client's event loop, and waits for it. Intended for the SDK's own use.

        Raises:
            NotConnected: the client was closed, or this process was forked after its parent had connected.
        """
        self._open_for(call)
        return run_in_background(call)

    def _run_inline(self, call: Coroutine[Any, Any, T]) -> T:
        """Runs a coroutine that only makes calls. It runs in the calling thread, so it must not use asyncio."""
        self._open_for(call)
        return self._stream.run_inline(call)

    def _run(self, call: Coroutine[Any, Any, T], /) -> T:
        name = getattr(call, "__qualname__", "")
        # Otherwise a lock would be renewed until the process ends, and a live copy's databases would stay open.
        # In a forked process, both belong to the parent's loop.
        if self._is_closed and name in ("Lock._leave", "LiveCopy._close") and not is_forked_after_connect():
            return run_in_background(call)
        return self._run_inline(call) if name in _INLINE else self.run(call)

    def _open_for(self, call: Coroutine[Any, Any, Any]) -> None:
        if not self._is_open or is_forked_after_connect():
            try:
                self._open()
            except NotConnected:
                call.close()
                raise

    def _state_and_runner(self) -> tuple[state_clients.StateClient, Runner]:
        return state_clients.StateClient(self.unary), self._run_inline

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
    ) -> type[A]: ...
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
        """Returns a proxy whose methods call the actor's actions: `client.actor("shops", "shopping-list").add("milk")`.

        `client.actor(ShoppingList, "list-monday")` knows the actions of the class.
        """
        invoker = self._invoker(node, operation_id, existing=existing)
        if isinstance(system, type):
            return DeclaredProxy(invoker, system, declared_ref(system, name, parent), timeout)
        return ActorProxy(invoker, proxies.ActorProxy(self, ActorRef(system, name, parent), timeout))


class StateClient(StateMethods[Blocking]):
    """`client.state` of the blocking client; see `crdtmesh.sdk.state.StateClient`."""

    __slots__ = ()

    def __init__(self, client: Client) -> None:
        self._unary = client.unary
        self._run = client._run_inline

    def list(
        self,
        system: str,
        prefix: str = "",
        *,
        parent: str = "",
        page_size: int = 100,
        read: str | None = None,
        timeout: Duration | None = None,
    ) -> list[StateEntry]:
        """All entries whose key starts with the prefix."""
        entries = state_clients.StateClient(self._unary).list(
            system, prefix, parent=parent, page_size=page_size, read=read, timeout=timeout
        )

        async def gather() -> list[StateEntry]:
            return [entry async for entry in entries]

        assert self._run is not None
        return self._run(gather())


class ActorProxy(proxies.ActorProxy):
    """An actor whose actions are methods; see `Client.actor`."""

    __slots__ = ()

    def __init__(self, client: Client, proxy: proxies.ActorProxy) -> None:
        super().__init__(client, proxy._ref, proxy._timeout)

    def __getattr__(self, action: str) -> Callable[..., Any]:
        return super().__getattr__(action)
