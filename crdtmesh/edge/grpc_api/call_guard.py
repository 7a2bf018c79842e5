"""Guard of incoming gRPC calls: against callers that may not make them, and bytes that can't be parsed.

Unparsable bytes end their call as the client's mistake, and are counted. gRPC alone would report an error of the
server, of unknown outcome, and log a traceback for each. Connections that don't speak HTTP/2 and messages above the
limit are refused inside gRPC, and are not counted here.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final

import grpc
from google.protobuf.message import DecodeError

from crdtmesh.edge.access import PROXY_FIELDS, Access, Forbidden
from crdtmesh.edge.grpc_api.context import CallerContext, Context
from crdtmesh.edge.grpc_api.errors import abort
from crdtmesh.edge.grpc_api.shortcuts import Shortcuts
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.wire.columns import MalformedBatch
from crdtmesh.wire.framed import SHORTCUT_METADATA

MALFORMED: Final = "malformed_message"
# A proxy that translates for web pages passes their origin on.
_FOREIGN: Final = ("origin", *PROXY_FIELDS)
_FOREIGN_NAMES: Final = frozenset(_FOREIGN)

# (reason, detail): something that came in was refused.
OnRejected = Callable[[str, str], None]
Behavior = Callable[[Any, Any], Awaitable[Any]]


class _Finder(grpc.GenericRpcHandler):  # type: ignore[misc]  # grpcio has no types
    """Finds handlers by the path of a call."""

    def __init__(self, find: Callable[[str], Any]) -> None:
        self._find = find

    def service(self, handler_call_details: Any) -> Any:
        """The handler; None if there is none."""
        return self._find(handler_call_details.method)


class ServerByPath:
    """Stands in for a server while services are added to it: their methods are found by the path of a call.

    gRPC can be told of each method too, and then awaits the next call of each by itself: every call costs it a look at
    all of them, which was a tenth of the node's cost of an update.
    """

    def __init__(self, server: grpc.aio.Server) -> None:
        self._server = server

    def add_generic_rpc_handlers(self, handlers: Any) -> None:
        """Adds methods by their paths."""
        self._server.add_generic_rpc_handlers(handlers)

    def add_registered_method_handlers(self, service: str, handlers: Mapping[str, Any]) -> None:
        """Ignored: the same handlers came by their paths right before."""


class GuardedServer:
    """Stands in for a server while services are added to it; methods are found by path, as in `ServerByPath`.

    Attributes:
        begun: calls with one answer so far.
        under_way: how many of these have none yet.
    """

    def __init__(self, server: grpc.aio.Server, on_rejected: OnRejected, access: Access, shortcuts: Shortcuts) -> None:
        self._on_rejected = on_rejected
        self._access = access
        self._shortcuts = shortcuts
        self.begun = self.in_flight = 0
        self._handlers: dict[str, Any] = {}
        self._find_other: Callable[[str], Any] = lambda path: None
        # One for all: gRPC asks one after the other at each call.
        server.add_generic_rpc_handlers((_Finder(self._find),))

    def add_generic_rpc_handlers(self, handlers: Any) -> None:
        """Ignored: the same handlers come with their names right after."""

    def add_registered_method_handlers(self, service: str, handlers: Mapping[str, Any]) -> None:
        """Adds the methods of a service, each behind its guard."""
        for name, each in handlers.items():
            self._handlers[f"/{service}/{name}"] = self.guarded(f"{service}/{name}", each)

    def set_finder(self, find: Callable[[str], Any]) -> None:
        """Serves methods that may change: at a call the handler is asked for by its path, None for an unknown one."""
        self._find_other = find

    def own(self, path: str) -> Any:
        """The guarded handler of a method that does not change; None if there is none."""
        return self._handlers.get(path)

    def _find(self, path: str) -> Any:
        return self.own(path) or self._find_other(path)

    def guarded(self, method: str, handler: Any) -> Any:
        """A handler behind its guard; `method` decides which roles may use the handler."""
        if handler.request_streaming and not handler.response_streaming:
            parse = _batch_reader(handler.request_deserializer)
            behavior = _forgetting(self._entered(method, handler.stream_unary))
            return grpc.stream_unary_rpc_method_handler(behavior, parse, handler.response_serializer)
        if handler.request_streaming:
            parse, serialize = _batch_reader(handler.request_deserializer), handler.response_serializer
            behavior = self._shortcuts.passing(handler.stream_stream, parse, serialize)
            return grpc.stream_stream_rpc_method_handler(_forgetting(self._entered(method, behavior)), parse, serialize)
        if handler.response_streaming:
            # The caller is judged before its message is parsed: a stranger's message is not worth reading.
            behavior = self._entered(method, self._unary(handler.unary_stream, handler.request_deserializer))
            return grpc.unary_stream_rpc_method_handler(_forgetting(behavior), None, handler.response_serializer)
        behavior = self._counted(self._entered(method, self._unary(handler.unary_unary, handler.request_deserializer)))
        return grpc.unary_unary_rpc_method_handler(_forgetting(behavior), None, handler.response_serializer)

    def _counted(self, behavior: Behavior) -> Behavior:
        async def serve(request: Any, context: CallerContext) -> Any:
            self.begun += 1
            self.in_flight += 1
            try:
                return await behavior(request, context)
            finally:
                self.in_flight -= 1

        return serve

    def _entered(self, method: str, behavior: Behavior) -> Behavior:
        """A behavior that only permitted callers reach; where everyone is permitted, the guard costs nothing."""
        is_open = self._access.is_open
        if is_open and self._access.is_public:
            return behavior

        async def serve(request: Any, context: CallerContext) -> Any:
            headers = dict(context.invocation_metadata() or ())
            if is_open and _FOREIGN_NAMES.isdisjoint(headers):
                return await behavior(request, context)
            foreign = next(filter(headers.__contains__, _FOREIGN), "")
            try:
                await self._enter(method, context, str(headers.get("authorization", "")), foreign)
            except grpc.aio.AbortError:
                self._shortcuts.forget(str(headers.get(SHORTCUT_METADATA, "")))
                raise
            task = asyncio.current_task()
            assert task is not None
            is_ended = False

            def end() -> None:
                nonlocal is_ended
                is_ended = task.cancel()

            try:
                with self._access.lasting(end):
                    return await behavior(request, context)
            except asyncio.CancelledError:
                if not is_ended:
                    raise
                status = grpc.StatusCode.UNAUTHENTICATED
                await abort(
                    context, ErrorCode.FORBIDDEN, "the token is no longer valid", Outcome.UNKNOWN, status=status
                )

        return serve

    async def _enter(self, method: str, context: CallerContext, authorization: str, foreign: str) -> None:
        host = context.peer()
        security = context.auth_context()
        names = security.get("x509_subject_alternative_name", ())
        # A proxy in the same pod also connects from loopback, but to the port with TLS.
        is_plain = b"insecure" in security.get("transport_security_type", ())
        is_loopback = self._access.has_loopback and is_plain and host.startswith("ipv4:127.")
        uris = [name.decode(errors="replace") for name in names if name.startswith(b"spiffe://")]
        try:
            self._access.enter(
                method,
                is_local=is_loopback or host.startswith("unix:"),
                authorization=authorization,
                uris=uris,
                host=host,
                foreign=foreign,
            )
        except Forbidden as refused:
            code = ErrorCode.LIMIT_REACHED if refused.is_too_often else ErrorCode.FORBIDDEN
            status = grpc.StatusCode.UNAUTHENTICATED if refused.is_anonymous else None
            await abort(context, code, str(refused), status=status)

    def _unary(self, behavior: Behavior, parse: Callable[[bytes], Any]) -> Callable[[bytes, Context], Awaitable[Any]]:
        async def serve(data: bytes, context: Context) -> Any:
            try:
                request = parse(data)
            except DecodeError as error:
                self._on_rejected(MALFORMED, str(error))
                await abort(context, ErrorCode.INVALID_REQUEST, str(error))
            return await behavior(request, context)

        return serve


def _forgetting(behavior: Behavior) -> Behavior:
    """A behavior that lets go of a refused request.

    gRPC keeps the error that ends a call in a cycle, and its traceback would keep the request there: the collector
    counts objects and not bytes, so a hundred refusals of 2 MB would stay as 400 MB.
    """

    async def serve(request: Any, context: CallerContext) -> Any:
        try:
            return await behavior(request, context)
        except grpc.aio.AbortError as ended:
            del request
            ended.__traceback__ = ended.__context__ = None
            raise

    return serve


def _batch_reader(parse: Callable[[bytes], Any]) -> Callable[[bytes], Any]:
    """A parser that raises `MalformedBatch`, for which the servicers of streams end the stream."""

    def read(data: bytes) -> Any:
        try:
            return parse(data)
        except DecodeError as error:
            raise MalformedBatch(str(error)) from None

    return read
