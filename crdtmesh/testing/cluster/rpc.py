"""gRPC over the simulated TCP. gRPC's C core has its own threads and clock, so it cannot run in virtual time.

It has the parts of `grpc.aio` that the SDK and the node use, and `tests/contract/test_grpc.py` runs the same cases on
both. There is no flow control, and a channel does not reconnect, because the SDK replaces a channel that has failed.
"""

import asyncio
import inspect
import itertools
import logging
from collections.abc import AsyncIterator, Callable, Generator, Sequence
from functools import partial
from types import SimpleNamespace
from typing import Any, Final

import grpc.aio
import msgpack
from grpc import StatusCode

from crdtmesh.sdk.errors import NotConnected
from crdtmesh.sdk.transport.in_process import polling
from crdtmesh.testing.cluster.simulation import Process
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS

_LOG: Final = logging.getLogger(__name__)

PORT: Final = 9980

# As in production, a peer that has vanished is noticed after about 15 s.
_PING_S: Final = 5.0
_PINGS_MAX: Final = 3

_IN_FLIGHT_NS: Final = 250 * MILLISECOND_NS
"""Time is not skipped this long after a dial or a frame, or the response would arrive only at the deadline."""

_LOCAL: Final = ("unix:", "/", "127.0.0.1:", "localhost:", "[::1]:")
_UNSENT: Final = "failed to connect to all addresses"

Metadata = Sequence[tuple[str, Any]]


class _End(asyncio.Protocol):
    """One end of a connection. The simulated TCP delivers each write as a whole, so a frame needs no length.

    A frame is a kind, the number of a call, and the arguments of that call's method `on_<kind>`.
    """

    transport: Any

    def __init__(self, process: Process) -> None:
        self.process = process
        self.calls: dict[int, Any] = {}
        self._pings = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = transport
        self._ping_later()

    def send(self, kind: str, number: int, *fields: object) -> None:
        """Sends a frame."""
        self.process.simulation.keep_busy(_IN_FLIGHT_NS)
        self.transport.write(msgpack.packb((kind, number, *fields)))

    def data_received(self, data: bytes) -> None:
        self._pings = 0
        self._received(*msgpack.unpackb(data, use_list=False))

    def connection_lost(self, exc: Exception | None) -> None:
        for call in list(self.calls.values()):
            call.on_lost()

    def _received(self, kind: str, number: int, *fields: Any) -> None:
        if number in self.calls:
            getattr(self.calls[number], f"on_{kind}")(*fields)

    def _ping_later(self) -> None:
        def set_timer() -> None:
            with polling():
                self.process.call_later(_PING_S, self._ping)

        self.process.simulation.context.copy().run(set_timer)

    def _ping(self) -> None:
        self._pings += 1
        if self._pings > _PINGS_MAX:
            self.transport.abort()
        elif not self.transport.is_closing():
            self.transport.write(msgpack.packb(("ping", 0)))
            self._ping_later()


# --- the client


async def connect(process: Process, address: str, timeout_s: float) -> Channel:
    """Returns a channel to a node. A local address means the node on the caller's machine, or else the first node.

    Raises:
        NotConnected: the node is down or unreachable.
    """
    simulation = process.simulation
    machine = simulation.machine_at(address)
    if address.startswith(_LOCAL):
        own = process.machine.name
        machine = simulation.machines[own if own in simulation.names else simulation.names[0]]
    if machine is None:
        process.refuse(f"the node at {address}", "use cluster.client(), or pass cluster.address(node) to your Client")
    simulation.keep_busy(_IN_FLIGHT_NS)
    try:
        async with asyncio.timeout(timeout_s):
            transport = await simulation.fabric(PORT).connect(process, machine.address)
    except OSError:  # including TimeoutError
        raise NotConnected(f"no node answers at {address}", outcome="not_applied") from None
    channel = Channel(process)
    transport.attach(channel)
    return channel


class Channel(_End):
    """Like `grpc.aio.Channel`."""

    def __init__(self, process: Process) -> None:
        super().__init__(process)
        self.numbers = itertools.count(1)
        self._is_dismissed = False

    @property
    def takes_calls(self) -> bool:
        """Whether the connection is open, and the server has not announced that it stops."""
        return not (self._is_dismissed or self.transport.is_closing())

    def unary_unary(
        self, path: str, request_serializer: Any = None, response_deserializer: Any = None, **_: Any
    ) -> Callable[..., Call]:
        """Returns a function that calls the method at `path`. Generated stubs use this."""
        return partial(Call, self, path, request_serializer or bytes, response_deserializer or bytes)

    unary_stream = stream_unary = stream_stream = unary_unary

    async def close(self) -> None:
        """Cancels the open calls, and closes the connection."""
        for call in list(self.calls.values()):
            call.cancel()
        self.transport.close()

    def _received(self, kind: str, number: int, *fields: Any) -> None:
        if kind == "goaway":
            self._is_dismissed = True
        super()._received(kind, number, *fields)


class Call:
    """The client's end of a call. Await a unary call, and read or iterate over a stream.

    Args:
        request: the only request, or None if the client writes a stream of requests.
    """

    def __init__(
        self,
        channel: Channel,
        path: str,
        serialize: Callable[[Any], bytes],
        parse: Callable[[bytes], Any],
        request: Any = None,
        *,
        timeout: float | None = None,
        metadata: Metadata | None = None,
    ) -> None:
        self._channel = channel
        self._serialize = serialize
        self._parse = parse
        self._number = next(channel.numbers)
        self._responses: asyncio.Queue[bytes | None] = asyncio.Queue()
        self._status: grpc.aio.AioRpcError | None = None
        self._is_cancelled = self._is_half_closed = False
        self._timer: asyncio.TimerHandle | None = None
        if not channel.takes_calls:
            self.on_status("UNAVAILABLE", _UNSENT)
            return
        channel.calls[self._number] = self
        data = None if request is None else serialize(request)
        channel.send("open", self._number, path, data, timeout, tuple(metadata or ()))
        if timeout is not None:
            self._timer = channel.process.call_later(timeout, self._end, "DEADLINE_EXCEEDED", "Deadline Exceeded")

    def __await__(self) -> Generator[Any, None, Any]:
        response = yield from self.read().__await__()
        yield from self.read().__await__()  # the status
        return response

    async def __aiter__(self) -> AsyncIterator[Any]:
        while (response := await self.read()) is not grpc.aio.EOF:
            yield response

    async def read(self) -> Any:
        """Returns the next response. At the end, returns gRPC's EOF or raises the error that ended the call."""
        try:
            data = await self._responses.get()
        except asyncio.CancelledError:
            self.cancel()
            raise
        if self._is_cancelled:
            raise asyncio.CancelledError  # as gRPC does, although the task is not cancelled
        if data is not None:
            return self._parse(data)
        self._responses.put_nowait(None)  # for further reads
        assert self._status is not None
        if self._status.code() is not StatusCode.OK:
            raise self._status.with_traceback(None)
        return grpc.aio.EOF

    async def write(self, request: Any) -> None:
        """Sends one request of a stream."""
        if self.done() or self._is_half_closed:
            raise asyncio.InvalidStateError("RPC already finished, or half closed.")
        self._channel.send("message", self._number, self._serialize(request))

    async def done_writing(self) -> None:
        """Ends the stream of requests."""
        if not (self.done() or self._is_half_closed):
            self._is_half_closed = True
            self._channel.send("message", self._number, None)

    async def trailing_metadata(self) -> Any:
        """Returns the trailers of a call that has ended."""
        assert self._status is not None
        return self._status.trailing_metadata()

    def cancel(self) -> bool:
        """Cancels the call. Returns False if it had ended."""
        if self.done():
            return False
        self._is_cancelled = True
        self._end("CANCELLED", "Locally cancelled by application!")
        return True

    def done(self) -> bool:
        """Whether the call has its status."""
        return self._status is not None

    def on_message(self, data: bytes) -> None:
        """Receives a response."""
        self._responses.put_nowait(data)

    def on_status(self, code: str, details: str, trailers: Metadata = ()) -> None:
        """Ends the call."""
        metadata = grpc.aio.Metadata
        self._status = grpc.aio.AioRpcError(StatusCode[code], metadata(), metadata(*trailers), details)
        self._channel.calls.pop(self._number, None)
        self._responses.put_nowait(None)
        if self._timer is not None:
            self._timer.cancel()

    def on_lost(self) -> None:
        """Ends the call because its connection has broken."""
        self.on_status("UNAVAILABLE", "Socket closed")

    def _end(self, code: str, details: str) -> None:
        self._channel.send("lost", self._number)
        self.on_status(code, details)


# --- the server


class Server:
    """Like `grpc.aio.Server`. It listens at `PORT` of its process's machine."""

    def __init__(self, process: Process) -> None:
        self.is_stopping = False
        self._process = process
        self._finders: list[Any] = []
        self._ends: list[_ServerEnd] = []

    def add_generic_rpc_handlers(self, handlers: Sequence[Any]) -> None:
        """Adds services."""
        self._finders += handlers

    def find(self, path: str) -> Any:
        """Returns the handler of a method, or None."""
        return next(filter(None, (each.service(SimpleNamespace(method=path)) for each in self._finders)), None)

    async def start(self) -> None:
        """Begins to accept connections."""
        process = self._process
        self._listener = process.fabric(PORT).listen(process, self._accept, process.name, PORT)

    async def stop(self, grace: float | None) -> None:
        """Accepts no more calls, and cancels those that are still open after `grace` seconds."""
        if not self.is_stopping:
            self.is_stopping = True
            self._listener.close()
            for end in self._ends:
                end.send("goaway", 0)
        if grace and (tasks := [call.task for end in self._ends for call in end.calls.values()]):
            await asyncio.wait(tasks, timeout=grace)
        for end in self._ends:
            for call in list(end.calls.values()):
                call.on_lost()
            end.transport.close()

    def _accept(self) -> _ServerEnd:
        self._ends = [end for end in self._ends if not end.transport.is_lost]
        self._ends.append(_ServerEnd(self._process, self))
        return self._ends[-1]


class _ServerEnd(_End):
    def __init__(self, process: Process, server: Server) -> None:
        super().__init__(process)
        self._server = server

    def _received(self, kind: str, number: int, *fields: Any) -> None:
        if kind != "open":
            super()._received(kind, number, *fields)
        elif self._server.is_stopping:
            self.send("status", number, "UNAVAILABLE", "Cancelling all calls")
        elif (handler := self._server.find(fields[0])) is None:
            self.send("status", number, "UNIMPLEMENTED", "Method not found!")
        else:
            self.calls[number] = _Context(self, number, handler, *fields[1:])


class _Context:
    """The servicer's end of a call, like `grpc.aio.ServicerContext`."""

    def __init__(
        self, end: _ServerEnd, number: int, handler: Any, data: bytes | None, timeout: float | None, metadata: Metadata
    ) -> None:
        self._end = end
        self._number = number
        self._handler = handler
        self._metadata = metadata
        self._trailers: Metadata = ()
        self._requests: asyncio.Queue[bytes | None] = asyncio.Queue()
        self._timer = None if timeout is None else end.process.call_later(timeout, self._expire)
        self.task = end.process.spawn(self._serve(data))
        self.task.add_done_callback(self._ended)

    def on_message(self, data: bytes | None) -> None:
        self._requests.put_nowait(data)

    def on_lost(self) -> None:
        self._requests.put_nowait(None)
        self.task.cancel()

    async def write(self, message: Any) -> None:
        self._end.send("message", self._number, (self._handler.response_serializer or bytes)(message))

    async def abort(self, code: Any, details: str = "", trailing_metadata: Metadata = ()) -> None:
        self._trailers = trailing_metadata or self._trailers
        self._finish(code.name, details)
        raise grpc.aio.AbortError

    async def send_initial_metadata(self, initial_metadata: Metadata) -> None:
        """Ignores the metadata, which the SDK does not read."""

    def set_trailing_metadata(self, trailing_metadata: Metadata) -> None:
        self._trailers = trailing_metadata

    def invocation_metadata(self) -> Metadata:
        return self._metadata

    def time_remaining(self) -> float | None:
        return None if self._timer is None else max(0.0, self._timer.when() - self._end.process.time())

    def peer(self) -> str:
        transport = self._end.transport
        return "unix:" if transport.peer == transport.own else f"ipv4:{transport.peer}:0"

    def auth_context(self) -> dict[str, Any]:
        return {}

    async def _serve(self, data: bytes | None) -> None:
        handler = self._handler
        parse = handler.request_deserializer or bytes
        behavior = handler.unary_unary or handler.unary_stream or handler.stream_unary or handler.stream_stream
        try:
            result = behavior(self._messages(parse) if data is None else parse(data), self)
            if inspect.isasyncgen(result):
                async for response in result:
                    await self.write(response)
            elif (response := await result) is not None:
                await self.write(response)
        except grpc.aio.AbortError:
            return
        except Exception as error:
            _LOG.exception("grpc.servicer_failed")
            self._finish("UNKNOWN", f"Unexpected {type(error)}: {error}")
        else:
            self._finish("OK", "")

    async def _messages(self, parse: Callable[[bytes], Any]) -> AsyncIterator[Any]:
        while (data := await self._requests.get()) is not None:
            yield parse(data)

    def _finish(self, code: str, details: str) -> None:
        self._end.send("status", self._number, code, details, tuple(self._trailers))

    def _expire(self) -> None:
        self._finish("DEADLINE_EXCEEDED", "Deadline Exceeded")
        self.on_lost()

    def _ended(self, _: object) -> None:
        del self._end.calls[self._number]
        if self._timer is not None:
            self._timer.cancel()
