"""An in-process gRPC channel: the part of `grpc.aio` that the SDK uses, connected directly to a node's servicers."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Generator, Mapping, Sequence
from functools import partial
from typing import Any

import grpc
import grpc.aio

Metadata = Sequence[tuple[str, str]]
Method = Callable[[Any, Any], Awaitable[Any]]


class Channel:
    """One client's connection.

    Args:
        servicers: by the full name of their service. Calls of other services fail with UNIMPLEMENTED.
    """

    def __init__(self, servicers: Mapping[str, object]) -> None:
        self._servicers = servicers
        self._tasks: set[asyncio.Task[None]] = set()

    def unary_unary(self, path: str, *, response_deserializer: Callable[[bytes], Any], **_: Any) -> Callable[..., Call]:
        """Returns a function that calls the method at `path`. Generated stubs use this."""
        return partial(self._call, path, response_deserializer)

    unary_stream = stream_unary = stream_stream = unary_unary

    async def close(self) -> None:
        """Cancels the open calls, and waits until their servicers have returned."""
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def _call(
        self,
        path: str,
        parse: Callable[[bytes], Any],
        request: Any = None,
        *,
        timeout: float | None = None,
        metadata: Metadata = (),
    ) -> Call:
        _, service, name = path.split("/")
        method = getattr(self._servicers.get(service), name, partial(_unimplemented, path))
        call = Call(method, request, _Context(parse, timeout, metadata))
        self._tasks.add(call.task)
        call.task.add_done_callback(self._tasks.discard)
        return call


class _Context:
    """The servicer's end of a call."""

    def __init__(self, parse: Callable[[bytes], Any], timeout_s: float | None, metadata: Metadata) -> None:
        self.responses: asyncio.Queue[Any] = asyncio.Queue()
        self.trailers: Metadata = ()
        self._parse = parse
        self._timeout_s = timeout_s
        self._metadata = metadata

    async def write(self, message: Any) -> None:
        self.responses.put_nowait(self._parse(message.SerializeToString()))

    async def send_initial_metadata(self, initial_metadata: Metadata) -> None:
        """Ignores the metadata, which the SDK does not read."""

    async def abort(self, code: Any, details: str = "", trailing_metadata: Metadata = ()) -> None:
        raise _status(code, details, trailing_metadata)

    def set_trailing_metadata(self, trailing_metadata: Metadata) -> None:
        self.trailers = trailing_metadata

    def invocation_metadata(self) -> Metadata:
        return self._metadata

    def time_remaining(self) -> float | None:
        return self._timeout_s


class Call:
    """The client's end of a call. Await a unary call, and read or iterate over a stream.

    Args:
        request: the only request, or None if the client writes a stream of requests.

    Attributes:
        task: runs the servicer's method.
    """

    def __init__(self, method: Method, request: Any, context: _Context) -> None:
        self._context = context
        self._requests: asyncio.Queue[Any] = asyncio.Queue()
        self._error: Exception | None = None
        self.task = asyncio.create_task(self._serve(method, self._written() if request is None else _copy(request)))
        self.task.add_done_callback(lambda _: context.responses.put_nowait(grpc.aio.EOF))

    def __await__(self) -> Generator[Any, None, Any]:
        try:
            return (yield from self.read().__await__())
        finally:
            self.cancel()

    async def __aiter__(self) -> AsyncIterator[Any]:
        while (response := await self.read()) is not grpc.aio.EOF:
            yield response

    async def read(self) -> Any:
        """Returns the next response. At the end, returns gRPC's EOF or raises the error that ended the call."""
        response = await self._context.responses.get()
        if response is grpc.aio.EOF:
            self._context.responses.put_nowait(response)  # for further reads
            if self.task.cancelled():
                raise _status(grpc.StatusCode.CANCELLED, "the call was cancelled")
            if self._error is not None:
                raise self._error
        return response

    async def write(self, request: Any) -> None:
        """Sends one request of a stream."""
        self._requests.put_nowait(_copy(request))

    async def done_writing(self) -> None:
        """Ends the stream of requests."""
        self._requests.put_nowait(None)

    async def trailing_metadata(self) -> Metadata:
        """Returns the trailers of a call that has ended."""
        return self._context.trailers

    def cancel(self) -> None:
        """Cancels the servicer's method."""
        self.task.cancel()

    async def _written(self) -> AsyncIterator[Any]:
        while (request := await self._requests.get()) is not None:
            yield request

    async def _serve(self, method: Method, request: Any) -> None:
        try:
            async with asyncio.timeout(self._context.time_remaining()):
                response = await method(request, self._context)
            if response is not None:
                await self._context.write(response)
        except TimeoutError:
            self._error = _status(grpc.StatusCode.DEADLINE_EXCEEDED, "the deadline passed")
        except Exception as error:  # the client raises it
            self._error = error


async def _unimplemented(path: str, request: Any, context: _Context) -> None:
    await context.abort(grpc.StatusCode.UNIMPLEMENTED, f"the test kit has no {path}; use crdtmesh.embedded for it")


def _copy(message: Any) -> Any:
    return type(message).FromString(message.SerializeToString())


def _status(code: Any, details: str, trailers: Metadata = ()) -> Exception:
    error: Exception = grpc.aio.AioRpcError(code, grpc.aio.Metadata(), grpc.aio.Metadata(*trailers), details)
    return error
