"""The requests of a client-streaming call, which a handler reads with `async for request in requests`.

Such a handler runs in its own task, and each turn resumes it: a turn delivers a request or asks for an answer. The turn
ends when the handler answers or waits for the next request. Between two turns the handler is suspended, and its earlier
changes are on disk.
"""

import asyncio
import contextlib
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Coroutine
from typing import Any, Final, cast

WANTED: Final = sentinel("WANTED")
"""A marker that is passed instead of a response when the handler waits for the client's next request."""

_END: Final = sentinel("_END")


class Requests(AsyncIterator[Any]):
    """The requests of one client-streaming call, and the responses of its handler."""

    def __init__(self) -> None:
        self._unread: deque[Any] = deque()
        self._is_over = False
        # What the handler has produced (responses, `WANTED` or `_END`), each with the future that resumes the handler.
        self._outputs: asyncio.Queue[tuple[Any, asyncio.Future[None]]] = asyncio.Queue()
        self._paused: list[asyncio.Future[None]] = []

    def put(self, request: Any) -> None:
        """Adds a request that has arrived."""
        self._unread.append(request)

    def end(self) -> None:
        """Marks the end of the requests."""
        self._is_over = True

    async def __anext__(self) -> Any:
        while not self._unread:
            if self._is_over:
                raise StopAsyncIteration
            await self.emit(WANTED)
        return self._unread.popleft()

    async def emit(self, output: Any) -> None:
        """Called in the handler's task: ends the current turn with a response or `WANTED`, and waits for the next."""
        resumed = asyncio.get_running_loop().create_future()
        self._outputs.put_nowait((output, resumed))
        await resumed

    def close(self) -> None:
        """Marks the end of the handler's output."""
        self._outputs.put_nowait((_END, asyncio.get_running_loop().create_future()))

    async def next_output(self) -> Any:
        """Resumes the handler, and returns its next response, or a marker if it needs a request or has finished."""
        for resumed in self._paused:
            if not resumed.done():
                resumed.set_result(None)
        output, resumed = await self._outputs.get()
        self._paused = [resumed]
        return output


async def outputs_of(made: Any, requests: Requests) -> AsyncGenerator[Any]:
    """Yields the responses of a client-streaming handler, and `WANTED` whenever it waits for a request.

    Args:
        made: the result of the handler's call: a coroutine, or a generator of responses.
        requests: the requests that the handler reads.
    """
    task = asyncio.get_running_loop().create_task(_run(made, requests))
    try:
        while (output := await requests.next_output()) is not _END:
            yield output
        await task
    finally:
        task.cancel()
        with contextlib.suppress(Exception, asyncio.CancelledError):  # the error was already raised, or has no receiver
            await task


async def _run(made: Any, requests: Requests) -> None:
    try:
        if isinstance(made, Coroutine):
            await requests.emit(await made)
            return
        async with contextlib.aclosing(cast("AsyncGenerator[Any]", made)) as answers:
            async for answer in answers:
                await requests.emit(answer)
    except SystemExit as error:  # if it left this task, asyncio would stop the host's event loop
        raise RuntimeError(repr(error)) from error
    finally:
        requests.close()
