"""Unary calls in flight: one caller towards the runtime, a future for each call."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine
from typing import Any, Final

from mypy_extensions import mypyc_attr

from crdtmesh.edge.access import LOCAL, current
from crdtmesh.engine.engine import Engine
from crdtmesh.observability import logs, tracing
from crdtmesh.replication.update import Update
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.durable.call_commands import CallCommands
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import NO_PAYLOAD, STATE_REPEATED, CallerId, CallExtra, CallFailure, ReplyColumns
from crdtmesh.runtime.refusals import told

_LOG: Final = logging.getLogger("crdtmesh.edge")

Reply = tuple[str, bytes]


@mypyc_attr(allow_interpreted_subclasses=True)
class PendingCalls:
    """All unary calls of one endpoint."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._caller = engine.open_caller(self)
        self._waiting: dict[int, asyncio.Future[Reply | CallFailure]] = {}
        self._last = 0
        # Calls without a waiting client: their failures are logged.
        self._alone: dict[int, str] = {}
        self._limit = logs.RateLimit(5.0)

    def deliver_replies(self, columns: ReplyColumns) -> None:
        """Wakes the callers that wait."""
        for call, type_url, payload in zip(columns.ids, columns.type_urls, columns.payloads, strict=True):
            self._wake(call, (NO_PAYLOAD if type_url == STATE_REPEATED else type_url, payload))
        for failure in columns.failures:
            self._wake(failure.id, told(failure))

    async def invoke(
        self,
        actor: ActorAddress,
        action: str,
        *,
        type_url: str,
        payload: bytes,
        timeout_ms: int,
        extra: CallExtra | None,
    ) -> Reply | CallFailure:
        """One call; its reply, or how it failed. Cancelled with the task that waits."""
        if extra is not None and tracing.is_on():
            with tracing.passing(actor.parent or actor.name, action, extra.metadata) as metadata:
                extra = extra._replace(metadata=metadata)
                return await self._invoke((actor, action, type_url, payload, timeout_ms, extra))
        return await self._invoke((actor, action, type_url, payload, timeout_ms, extra))

    def _invoke(self, asked: tuple[Any, ...]) -> Coroutine[Any, Any, Reply | CallFailure]:
        call, future = self._next()
        self._engine.woken().invoke(self._caller, ((call, *asked),))
        return self._wait(call, future)

    async def enqueue(
        self,
        actor: ActorAddress,
        action: str,
        *,
        type_url: str,
        payload: bytes,
        timeout_ms: int,
        extra: CallExtra | None,
    ) -> CallFailure | None:
        """One call that nobody waits for: returns when it is in the mailbox, or how it failed to get there."""
        call, future = self._next()
        self._engine.woken().invoke(self._caller, ((call, actor, action, type_url, payload, timeout_ms, extra),))
        await self._engine.flushed()
        if future.done():
            return reply if isinstance(reply := future.result(), CallFailure) else None
        self._forget(call)
        self._alone[call] = f"{action} of {actor}"
        return None

    def update(self, update: Update) -> Coroutine[Any, Any, Reply | CallFailure]:
        """A change of entries that no actor makes; see `Runtime.update`.

        It is made at once, unless an actor has to finish a turn before; its reply is waited for.
        """
        call, future = self._next()
        self._engine.woken().update(self._caller, call, update)
        return self._wait(call, future)

    async def stop(self, actor: ActorAddress) -> Reply | CallFailure:
        """Takes an actor out of memory wherever it is; see `Runtime.stop`."""
        call, future = self._next()
        self._engine.woken().stop(self._caller, call, actor)
        return await self._wait(call, future)

    async def restore(self, actor: ActorAddress, revision: int) -> Reply | CallFailure:
        """Starts an actor from one of its revisions; see `Runtime.restore`."""
        call, future = self._next()
        self._engine.woken().restore(self._caller, call, actor, revision)
        return await self._wait(call, future)

    async def ask(self, command: Callable[[CallCommands, CallerId, int], None]) -> Reply | CallFailure:
        """A command about kept calls, which gets a caller and the number of its reply."""
        call, future = self._next()
        command(self._engine.woken().calls, self._caller, call)
        return await self._wait(call, future)

    async def request(self, method: Callable[..., None], *arguments: Any) -> Reply | CallFailure:
        """Calls a method of the runtime that takes a caller and the number of its reply before `arguments`."""
        call, future = self._next()
        self._engine.woken()
        method(self._caller, call, *arguments)
        return await self._wait(call, future)

    async def job_changed(self, job: str, seen: str | None, *, timeout_ms: int) -> Reply | CallFailure:
        """Waits until a job has a version other than `seen` or, with None, until it ends; see `Jobs.follow`."""
        call, future = self._next()
        self._engine.woken().jobs.follow(self._caller, call, job, seen, timeout_ms=timeout_ms)
        return await self._wait(call, future)

    def give_up(self) -> None:
        """Answers all waiting callers that the outcome of their calls is unknown: the node stops."""
        for call in [*self._waiting]:
            message = "the node was stopped while the call was in flight"
            self._wake(call, CallFailure(call, ErrorCode.DRAINING, Outcome.UNKNOWN, message))

    def _next(self) -> tuple[int, asyncio.Future[Reply | CallFailure]]:
        self._last += 1
        future: asyncio.Future[Reply | CallFailure] = asyncio.get_running_loop().create_future()
        self._waiting[self._last] = future
        if (principal := current()) is not LOCAL:
            self._engine.caller_names.note(self._caller, str(principal), call=self._last)
        self._engine.single_calls += 1
        return self._last, future

    def _forget(self, call: int) -> asyncio.Future[Reply | CallFailure] | None:
        future = self._waiting.pop(call, None)
        if future is not None:
            self._engine.single_calls -= 1
        return future

    async def _wait(self, call: int, future: asyncio.Future[Reply | CallFailure]) -> Reply | CallFailure:
        try:
            return await future
        except asyncio.CancelledError:
            self._forget(call)
            self._engine.woken().cancel(self._caller, (call,))
            raise

    def _wake(self, call: int, reply: Reply | CallFailure) -> None:
        future = self._forget(call)
        if future is None:
            what = self._alone.pop(call, "")
            if what and isinstance(reply, CallFailure) and self._limit():
                code = reply.code.name.lower()
                logs.event(_LOG, logging.WARNING, "call.failed", call=what, code=code, detail=reply.message)
        elif not future.done():
            future.set_result(reply)
