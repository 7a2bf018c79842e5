"""Unary calls in flight. The runtime sees them all as one caller, and each call has a future for its reply."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine
from typing import Any, Final

from mypy_extensions import mypyc_attr

from crdtmesh.common.repeats import RESULT_MISSING, RESULT_STORED, mark_repeat
from crdtmesh.edge.access import LOCAL, current
from crdtmesh.engine.engine import Engine
from crdtmesh.observability import logs, tracing
from crdtmesh.observability.call_fields import CallLogLimit, call_fields
from crdtmesh.replication.update import Update
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.durable.control.call_commands import CallCommands
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import NO_PAYLOAD, STATE_REPEATED, CallerId, CallExtra, CallFailure, ReplyColumns

_LOG: Final = logging.getLogger("crdtmesh.edge")

Reply = tuple[str, bytes]


@mypyc_attr(allow_interpreted_subclasses=True)
class PendingCalls:
    """All unary calls of one endpoint."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._caller = engine.open_caller(self)
        self._waiting: dict[int, asyncio.Future[Reply | CallFailure]] = {}
        self._long_polls: set[int] = set()
        self._last = 0
        # Actor, action and optional fields of the one-way calls in flight, by call number. Their failures are logged.
        self._alone: dict[int, tuple[ActorAddress, str, CallExtra | None]] = {}
        self._may_log = CallLogLimit(logs.RateLimit(5.0))

    def deliver_replies(self, columns: ReplyColumns) -> None:
        """Completes the futures of the calls that have a reply. A repeat's type URL is marked (`common.repeats`)."""
        repeats = set(columns.repeats)
        for call, type_url, payload in zip(columns.ids, columns.type_urls, columns.payloads, strict=True):
            is_missing = type_url == STATE_REPEATED
            url = NO_PAYLOAD if is_missing else type_url
            if call in repeats:
                url = mark_repeat(RESULT_MISSING if is_missing else RESULT_STORED, url)
            self._wake(call, (url, payload))
        for failure in columns.failures:
            self._wake(failure.id, failure)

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
        """Makes one call, and returns its reply or its failure. Cancelling the waiting task cancels the call."""
        if extra is not None and tracing.is_on():
            instance = actor._replace(parent=self._engine.runtime.instances.template_of(actor))
            with tracing.passing(instance, action, extra.metadata) as metadata:
                extra = extra._replace(metadata=metadata)
                return await self._invoke((actor, action, type_url, payload, timeout_ms, extra))
        return await self._invoke((actor, action, type_url, payload, timeout_ms, extra))

    def _invoke(
        self, asked: tuple[ActorAddress, str, str, bytes, int, CallExtra | None]
    ) -> Coroutine[Any, Any, Reply | CallFailure]:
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
        """Makes a one-way call. Returns None once it is in the mailbox, or the failure if it did not get there."""
        call, future = self._next()
        self._engine.woken().invoke(self._caller, ((call, actor, action, type_url, payload, timeout_ms, extra),))
        await self._engine.flushed()
        if future.done():
            return reply if isinstance(reply := future.result(), CallFailure) else None
        self._forget(call)
        self._alone[call] = actor, action, extra
        return None

    def update(self, update: Update) -> Coroutine[Any, Any, Reply | CallFailure]:
        """Updates entries on behalf of a client; see `Runtime.update`.

        The update is applied at once, unless an actor must first finish a turn. Await the result for the reply.
        """
        call, future = self._next()
        self._engine.woken().update(self._caller, call, update)
        return self._wait(call, future)

    async def stop(self, actor: ActorAddress) -> Reply | CallFailure:
        """Passivates an actor, on whichever node it is active; see `Runtime.stop`."""
        call, future = self._next()
        self._engine.woken().stop(self._caller, call, actor)
        return await self._wait(call, future)

    async def restore(self, actor: ActorAddress, revision: int) -> Reply | CallFailure:
        """Starts an actor from one of its revisions; see `Runtime.restore`."""
        call, future = self._next()
        self._engine.woken().restore(self._caller, call, actor, revision)
        return await self._wait(call, future)

    async def ask(self, command: Callable[[CallCommands, CallerId, int], None]) -> Reply | CallFailure:
        """Runs a command on durable calls. The command receives the caller id and the call number for its reply."""
        call, future = self._next()
        command(self._engine.woken().calls, self._caller, call)
        return await self._wait(call, future)

    async def request(self, method: Callable[..., None], *arguments: Any) -> Reply | CallFailure:
        """Calls a runtime method with the caller id, a call number and `arguments`, and returns its reply."""
        call, future = self._next()
        self._engine.woken()
        method(self._caller, call, *arguments)
        return await self._wait(call, future)

    async def job_changed(
        self, job: str, seen: str | None, *, timeout_ms: int, is_long_poll: bool = False
    ) -> Reply | CallFailure:
        """Waits until a job has a version other than `seen` or, with None, until it ends; see `Jobs.follow`.

        A long poll only observes the job, whereas a cancellation waits for a quorum, and so counts as load.
        """
        call, future = self._next(is_long_poll=is_long_poll)
        self._engine.woken().jobs.follow(self._caller, call, job, seen, timeout_ms=timeout_ms)
        return await self._wait(call, future)

    def give_up(self) -> None:
        """Fails all waiting calls with the outcome `unknown`, because the node is stopping."""
        for call in [*self._waiting]:
            message = "the node was stopped while the call was in flight"
            self._wake(call, CallFailure(call, ErrorCode.DRAINING, Outcome.UNKNOWN, message))

    def _next(self, *, is_long_poll: bool = False) -> tuple[int, asyncio.Future[Reply | CallFailure]]:
        self._last += 1
        future: asyncio.Future[Reply | CallFailure] = asyncio.get_running_loop().create_future()
        self._waiting[self._last] = future
        if (principal := current()) is not LOCAL:
            self._engine.caller_names.note(self._caller, str(principal), call=self._last)
        if is_long_poll:
            self._long_polls.add(self._last)
            self._engine.long_polls += 1
        else:
            self._engine.single_calls += 1
        return self._last, future

    def _forget(self, call: int) -> asyncio.Future[Reply | CallFailure] | None:
        future = self._waiting.pop(call, None)
        if call in self._long_polls:
            self._long_polls.remove(call)
            self._engine.long_polls -= 1
        elif future is not None:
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
            one_way = self._alone.pop(call, None)
            if one_way is not None and isinstance(reply, CallFailure):
                actor, action, extra = one_way
                self._log_failure(actor, action, extra, reply)
        elif not future.done():
            future.set_result(reply)

    def _log_failure(self, actor: ActorAddress, action: str, extra: CallExtra | None, failure: CallFailure) -> None:
        code = failure.code.name.lower()
        fields = call_fields(actor, action, {} if extra is None else extra.metadata)
        if self._may_log(fields, code):
            what = f"{action} of {actor}"
            detail = logs.without_values(failure.message)
            logs.event(_LOG, logging.WARNING, "call.failed", call=what, code=code, detail=detail, **fields)
