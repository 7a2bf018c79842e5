# ruff: noqa: ASYNC109 - a timeout here is the deadline that the service sees
"""The web UI of a node. It calls the gRPC services of its own process directly, without a connection.

A service sees the caller of the HTTP request (`edge.access.current`), so roles and policies apply as in gRPC. Most
imports are deferred until the first request for the web UI.
"""

import asyncio
import functools
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Any, Final, Self

lazy import grpc.aio
lazy from google.protobuf.descriptor_pool import DescriptorPool

from crdtmesh.common.durations import Duration, seconds
from crdtmesh.edge.adapters.json_arguments import ContractTypes
from crdtmesh.edge.grpc_api.server.server import Service
from crdtmesh.edge.http_api.routes import Route
lazy from crdtmesh.sdk.client.watch import WatchEvent, watch_events, watch_request
lazy from crdtmesh.sdk.errors import CallError
lazy from crdtmesh.sdk.transport.multiplex import whole
lazy from crdtmesh.sdk.transport.unary import call_error, require_success
lazy from crdtmesh.ui.api import MeshApi
lazy from crdtmesh.ui.feed import Feed, Source

TIMEOUT_S: Final = 10.0


class OwnPage:
    """The routes under `/mesh/` for one node, and the redirect from `/`."""

    def __init__(self, name: str, services: Iterable[Service], types: ContractTypes | None = None) -> None:
        self._types = types
        self._name = name
        self._methods = _Methods()
        for service in services:
            service.add(self._methods)

    def routes(self, raw_path: str) -> Mapping[str, Route]:
        """Returns the routes of a path, by HTTP method; empty if the path is not served here."""
        return self._api.routes(raw_path) if raw_path == "/" or raw_path.startswith("/mesh") else {}

    @functools.cached_property
    def _api(self) -> MeshApi:

        sources = {self._name: Source(self._unary, self._watch, self._find_types, lambda: self._open_follow)}
        return MeshApi(sources, Feed(sources))

    async def _find_types(self, _: str) -> DescriptorPool | None:
        return None if self._types is None else self._types()

    async def _unary(
        self, method: str, request: Any, timeout: Duration | None = None, *, metadata: Sequence[tuple[str, str]] = ()
    ) -> Any:
        """Calls a unary method of this process, like `sdk.transport.unary.UnaryCalls.call`."""
        context = _Context(TIMEOUT_S if timeout is None else seconds("timeout", timeout), metadata)
        try:
            response = await self._methods.found[method](whole(request), context)
        except grpc.aio.AioRpcError as error:
            raise call_error(error) from None
        require_success(response, context.trailers)
        return response

    async def _open_follow(self, request: Any, failure: CallError | None) -> _StreamingCall:
        if failure is not None:  # there is no other node to turn to
            raise failure
        return _StreamingCall(self._methods.found["Streams.Follow"], request)

    def _watch(self, system: str, key: str | None = None, *, token: str = "") -> AsyncGenerator[WatchEvent]:
        """Watches a system or a key in this process, like `Client.watch`."""

        async def open_call(request: Any, _: CallError | None) -> _StreamingCall:
            return _StreamingCall(self._methods.found["State.Watch"], request)

        request = watch_request(system, key, prefix="", type_name="", interval_ms=None, token=token)
        return watch_events(open_call, request)


class _Methods:
    """A stand-in for a gRPC server that collects the added methods by their short names, such as `State.Get`."""

    def __init__(self) -> None:
        self.found: dict[str, Callable[[Any, Any], Awaitable[Any]]] = {}

    def add_generic_rpc_handlers(self, handlers: object) -> None:
        """Does nothing, because `add_registered_method_handlers` receives the same handlers."""

    def add_registered_method_handlers(self, service: str, handlers: Mapping[str, Any]) -> None:
        """Records the methods of a service."""
        for name, handler in handlers.items():
            self.found[f"{service.rpartition('.')[2]}.{name}"] = handler.unary_unary or handler.unary_stream


class _Context:
    """The context of a call, as a service sees it."""

    def __init__(self, timeout_s: float | None, metadata: Sequence[tuple[str, str]] = ()) -> None:
        self._timeout_s = timeout_s
        self._metadata = metadata
        self.trailers: Mapping[str, str] = {}

    async def send_initial_metadata(self, initial_metadata: Sequence[tuple[str, str]]) -> None:
        """Drops the headers, which the web UI does not need."""

    async def abort(self, code: Any, details: str = "", trailing_metadata: Sequence[tuple[str, str]] = ()) -> None:
        """Ends the call, with the error that a client would see."""
        raise grpc.aio.AioRpcError(code, grpc.aio.Metadata(), grpc.aio.Metadata(*trailing_metadata), details)

    def set_trailing_metadata(self, trailing_metadata: Sequence[tuple[str, str]]) -> None:
        """Records the trailers, which have the error code if a Spawn response reports a failure."""
        self.trailers = dict(trailing_metadata)

    def time_remaining(self) -> float | None:
        """The timeout that the caller has given."""
        return self._timeout_s

    def invocation_metadata(self) -> Sequence[tuple[str, str]]:
        """Returns the caller's metadata."""
        return self._metadata


class _StreamingCall(_Context):
    """A streaming call in flight. The service waits until its previous message has been read."""

    def __init__(self, serve: Callable[[Any, Any], Awaitable[Any]], request: object) -> None:
        super().__init__(None)
        self._messages: asyncio.Queue[Any] = asyncio.Queue(1)
        self._task = asyncio.create_task(self._run(serve, request))

    async def write(self, message: object) -> None:
        """Queues one message from the service."""
        await self._messages.put(message)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Any:
        """The next message; raises the error that ended the call."""
        message = await self._messages.get()
        if isinstance(message, Exception):
            raise message
        return message

    def cancel(self) -> None:
        """Ends the call."""
        self._task.cancel()

    async def _run(self, serve: Callable[[Any, Any], Awaitable[Any]], request: object) -> None:
        end: Exception = StopAsyncIteration()
        try:
            await serve(request, self)
        except Exception as error:  # it is raised where the messages are read
            end = error
        await self._messages.put(end)
