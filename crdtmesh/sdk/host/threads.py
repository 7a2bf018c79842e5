"""Runs the synchronous handlers of concurrent actors in threads.

Threads are reused, so that a connection in a `threading.local` serves many calls. A thread cannot be cancelled. Its
turn is therefore answered only when the handler has returned, because that answer frees the call's slot.
"""

import asyncio
import contextlib
import contextvars
import types
from collections.abc import AsyncGenerator, Callable, Generator
from functools import partial
from typing import Any, Final, TypeAlias

from crdtmesh.sdk.actors.context.context import Context
from crdtmesh.sdk.actors.specs import ActorSpec
from crdtmesh.sdk.host.job_turns import outcome_of, run_caught
from crdtmesh.sdk.host.thread_pool import ThreadPool, Worker

_IDLE_S_MAX: Final = 60.0
_END: Final = sentinel("_END")

_Outcome: TypeAlias = tuple[Any, Exception | None]


class CallThreads:
    """The threads of one host. They are kept across reconnects, because their handlers keep running."""

    def __init__(self) -> None:
        self._pool = ThreadPool("crdtmesh call", idle_s_max=_IDLE_S_MAX)
        # The node does not know of the threads that still run an abandoned turn, or a turn of an earlier stream.
        self._slots: dict[str, asyncio.Semaphore] = {}

    def wrap(self, call: Callable[..., Any], actor: ActorSpec) -> Callable[..., Any]:
        """Wraps a synchronous handler, so that it is awaited while it runs in a thread."""
        if actor.name not in self._slots:
            self._slots[actor.name] = asyncio.Semaphore(actor.concurrency)
        slots = self._slots[actor.name]

        async def run(user: object, context: Context[Any], *arguments: Any) -> Any:
            await slots.acquire()
            try:
                worker = self._pool.take()
            except RuntimeError:  # the process cannot start another thread
                slots.release()
                raise
            done = _submit(worker, contextvars.copy_context(), partial(call, user, context, *arguments))
            done.add_done_callback(lambda _: self._pool.give_back(worker))
            done.add_done_callback(lambda _: slots.release())
            result = await outcome_of(done, context)
            return await result if type(result) is types.CoroutineType else result

        return run

    async def steps(self, made: Generator[Any], context: Context[Any]) -> AsyncGenerator[Any]:
        """Yields the items of a streaming handler. All its steps run in one thread, which may own a cursor."""
        worker, variables = self._pool.take(), contextvars.copy_context()
        step = partial(next, made, _END)
        try:
            while (value := await outcome_of(_submit(worker, variables, step), context)) is not _END:
                yield value
        finally:
            closed = _submit(worker, variables, made.close)
            closed.add_done_callback(lambda _: self._pool.give_back(worker))
            await asyncio.shield(closed)


def _submit(worker: Worker, variables: contextvars.Context, call: Callable[[], Any]) -> asyncio.Future[_Outcome]:
    loop = asyncio.get_running_loop()
    done: asyncio.Future[_Outcome] = loop.create_future()

    def work() -> None:
        outcome = run_caught(variables, call)
        with contextlib.suppress(RuntimeError):  # the host has ended
            loop.call_soon_threadsafe(done.set_result, outcome)

    worker.put(work)
    return done
