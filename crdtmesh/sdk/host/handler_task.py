"""Runs the generator of a streaming action in a task of its own.

The turns of a stream run in different tasks, but `asyncio.timeout`, `TaskGroup`, HTTP clients and context variables
need a handler to stay in one task. Each turn therefore only resumes that task and collects its answers.

The handler pauses after each `yield` until the next turn. A stateless handler continues instead while its answers can
share a turn, so the step after the last answer of a turn may already be running when the next turn begins.
"""

import asyncio
import contextlib
import contextvars
import time
from collections import deque
from collections.abc import AsyncGenerator, Generator
from typing import Any, Final, cast

from crdtmesh.sdk.actors.calls.results import encode_result
from crdtmesh.sdk.actors.context.context import Context
from crdtmesh.sdk.actors.context.responses import put
from crdtmesh.sdk.actors.context.status_error import StatusError
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2 as pb

ANSWERS_MAX: Final = 32
"""Limit on the responses of a stream that share one turn.

Sharing pays off: a turn costs the node and the host about 200 µs, and each extra response only about 10 µs.
"""
ANSWERS_SIZE_BYTES_MAX: Final = 64 * 1024
# Time limit for batching further responses of a stream into one turn. Batching delays the first response and the host's
# other actors.
ANSWERS_S_MAX: Final = 0.001


class HandlerTask:
    """The running handler of one call that streams its answers.

    Args:
        made: the generator that the handler returned, synchronous or asynchronous.
        context: the context object that the handler holds.
        may_batch: whether several steps may share a turn, which needs a stateless actor.
    """

    def __init__(self, made: Any, context: Context[Any], *, may_batch: bool) -> None:
        self._generator = _from_plain(made) if isinstance(made, Generator) else cast("AsyncGenerator[Any]", made)
        self._context = context
        self._may_batch = may_batch
        self._variables = contextvars.copy_context()
        self._task: asyncio.Task[None] | None = None
        # Unsent answers. They are encoded at their `yield`, because the handler may change the object afterwards.
        self._ready: deque[tuple[str, bytes] | StatusError] = deque()
        self._ready_size = 0
        self._batch_ends_s = 0.0
        self._failure: BaseException | None = None
        # A cancellation that arrived between two turns, from a timeout around the handler's `yield`. The handler must
        # not run between turns, because it may change the state. So its task ends, and the next turn raises this error
        # in it.
        self._interruption: asyncio.CancelledError | None = None
        self._has_ended = self._is_closing = False
        self._turn: asyncio.Future[None] | None = None  # set while a turn waits for an answer
        self._pause: asyncio.Future[None] | None = None

    async def fill(self, item: pb.StreamItem) -> None:
        """Waits for the handler's next answer, and puts all answers that can share the turn into `item`.

        Raises the handler's exception once its earlier answers are sent.
        """
        if not (self._ready or self._has_ended):
            await self._wait()
        ready = self._ready
        if not ready:
            if self._failure is not None:
                raise self._failure
        elif isinstance(first := ready.popleft(), StatusError):
            put(item, first, self._context.response)
            return
        else:
            item.value.type_url, item.value.value = first
            while ready and isinstance(more := ready[0], tuple) and len(more[1]) <= ANSWERS_SIZE_BYTES_MAX:
                item.more.add(type_url=more[0], value=more[1])
                ready.popleft()
        item.is_end = self._has_ended and not ready and self._failure is None

    async def aclose(self) -> None:
        """Ends the handler at its `yield` or at the `await` where it is suspended, and waits for its cleanup."""
        self._is_closing = True
        if self._task is not None and self._task.cancel():
            with contextlib.suppress(asyncio.CancelledError):  # a further cancellation goes to the handler
                await self._task
        await self._close_generator()

    async def _wait(self) -> None:
        loop = asyncio.get_running_loop()
        if self._task is None or self._task.done():
            self._task = loop.create_task(self._run(), context=self._variables)
        elif self._pause is not None and not self._pause.done():
            self._pause.set_result(None)
        self._turn = loop.create_future()
        try:
            await self._turn
        except asyncio.CancelledError:
            await self.aclose()  # the turn is rolled back only after the handler has stopped changing the state
            raise
        finally:
            self._turn = None

    async def _run(self) -> None:
        generator = self._generator
        try:
            while not self._is_closing:
                interruption, self._interruption = self._interruption, None
                self._add(await (anext(generator) if interruption is None else generator.athrow(interruption)))
                if not (self._is_closing or self._may_continue() or await self._paused()):
                    return
        except StopAsyncIteration:
            pass
        except GeneratorExit:  # the whole event loop is ending
            raise
        except BaseException as error:
            self._failure, self._context.asks = error, None  # the failed step has no effects
        await self._close_generator()
        self._has_ended = True
        self._wake_turn()

    def _add(self, value: Any) -> None:
        if not self._ready:
            self._ready_size, self._batch_ends_s = 0, time.perf_counter() + ANSWERS_S_MAX
        if isinstance(value, StatusError):
            self._ready.append(value)
        else:
            answer = encode_result(value)
            self._ready.append(answer)
            self._ready_size += len(answer[1])
        self._wake_turn()

    def _may_continue(self) -> bool:
        """Whether the next answer could share the turn of the last one."""
        return (
            self._may_batch
            and self._turn is not None
            and self._context.asks is None
            and len(self._ready) < ANSWERS_MAX
            and self._ready_size < ANSWERS_SIZE_BYTES_MAX
            and not isinstance(self._ready[-1], StatusError)
            and time.perf_counter() <= self._batch_ends_s
        )

    async def _paused(self) -> bool:
        """Waits for the next turn. Returns False if the task must end because it was interrupted between two turns."""
        self._pause = asyncio.get_running_loop().create_future()
        try:
            await self._pause
        except asyncio.CancelledError as error:
            self._interruption = error
            is_wanted = self._turn is not None and not self._ready
            return is_wanted or self._is_closing
        return True

    def _wake_turn(self) -> None:
        if self._turn is not None and not self._turn.done():
            self._turn.set_result(None)

    async def _close_generator(self) -> None:
        with contextlib.suppress(Exception, asyncio.CancelledError):  # errors in the handler's cleanup have no receiver
            await self._generator.aclose()


async def _from_plain(made: Generator[Any]) -> AsyncGenerator[Any]:
    with contextlib.closing(made):
        for value in made:
            yield value
