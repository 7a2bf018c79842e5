# ruff: noqa: ASYNC109 - timeouts here are sent to the node as deadlines
"""Methods of both clients for durable calls: listing, pausing, retrying, dropping, cancelling and scheduling."""

import logging
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple, TypeVar

from crdtmesh.common.durations import Duration
from crdtmesh.sdk.actors.calls.call_options import with_expiry
from crdtmesh.sdk.actors.context.effects import invocation
from crdtmesh.sdk.entries.json_values import payload_json
from crdtmesh.sdk.modes import OfBoth, method
from crdtmesh.sdk.transport.messages import message_of, read
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.sdk.transport.unary import Unary
from crdtmesh.wire import payloads
from crdtmesh.wire.gen.crdtmesh.v1 import kept_calls_pb2 as pb

Mode = TypeVar("Mode")

_PAGE_ROWS: Final = 10_000

# The rows of each request that follows a page token. The node decodes them in one step.
_TOKEN_PAGE_ROWS: Final = 2_000


@dataclass(frozen=True, slots=True, kw_only=True)
class KeptCall:
    """A durable call, schedule, timer, job or dead letter, as `kept_calls` lists it.

    Attributes:
        id: the id for `retry_calls` and `drop_calls`, the same on every node. For a job, this is the job's id, and
            for a call with a `call_id`, that id.
        kind: "call", "timer", "schedule", "job", "message", or "event" for an event at which a projection is stuck.
        phase: "waiting" for its due time or a host, "running", or "given up" (a dead letter, listed for a week).
        system, actor, parent, action: the target of the call.
        at_ms: when it is due next, or when it became a dead letter, in milliseconds since 1970.
        times: a cron expression with its zone, or the period of a timer; empty if the call does not repeat.
        reason: the error of its last attempt, if any.
        by: who requested it: an actor, or a client's role and name; empty if unknown.
        argument: the argument as JSON; None if there is none or the client is not an operator. If it is too large or
            unreadable, a dict with the key "error".
        fraction, text: the progress of a running job, from 0 to 1, and its current step.
    """

    id: str
    kind: str
    phase: str
    system: str
    actor: str
    parent: str
    action: str
    at_ms: int
    times: str
    reason: str
    by: str
    argument: Any
    fraction: float = 0.0
    text: str = ""


class KeptCalls(NamedTuple):
    """A list of durable calls.

    Attributes:
        calls: the listed calls, up to the requested limit.
        total: the number of calls, including those that are not listed.
        may_change: whether this client may retry and drop them.
        incomplete_nodes: the nodes whose timers may be missing.
    """

    calls: list[KeptCall]
    total: int
    may_change: bool
    incomplete_nodes: tuple[str, ...] = ()

    def may_be_truncated(self) -> bool:
        """Whether the cluster may have more work than `calls`, even if `total` does not count it."""
        return len(self.calls) < self.total or bool(self.incomplete_nodes)


@dataclass(frozen=True, slots=True, kw_only=True)
class PauseResult:
    """The result of `pause_calls` or `resume_calls`.

    Attributes:
        has_changed: False if the work was in the requested state already.
        unreached: the members that have not confirmed the change. They follow it when they reconnect.
        warnings: for example, that no host declares the actor.
    """

    has_changed: bool
    unreached: tuple[str, ...]
    warnings: tuple[str, ...]


class DurableCallMethods(OfBoth[Mode]):
    """The methods for durable calls that both clients have."""

    @method
    async def kept_calls(self: Any, *, limit: int = 0, timeout: Duration | None = None) -> list[KeptCall]:
        """Lists the cluster's durable calls, jobs, schedules and timers, and the dead letters of the last week.

        Args:
            limit: the maximum number of rows; 0 for 1,000.
            timeout: of each request, in seconds; the client's default if None.
        """
        listed = await durable_calls_of(self.unary, limit, timeout)
        if listed.incomplete_nodes:
            nodes = ", ".join(listed.incomplete_nodes)
            logging.getLogger("crdtmesh.sdk").warning("the list may lack timers of silent nodes: %s", nodes)
        return listed.calls

    @method
    async def retry_calls(self: Any, *ids: str, force: bool = False, timeout: Duration | None = None) -> list[bool]:
        """Retries dead letters with their original operation ids. Needs the role `operator`.

        With `force`, work also runs if an actor may have applied it and no longer has its record, so it may be applied
        twice. Without it, such work becomes a dead letter again. Work that has expired needs `force` too: otherwise
        the other calls are retried, and `InvalidRequest` is raised.

        Returns:
            For each id, whether such a call existed.

        Raises:
            CallError: one of its subclasses.
        """
        return list((await self.unary("Actors.RetryCalls", pb.KeptCallIds(ids=ids, force=force), timeout)).found)

    @method
    async def drop_calls(self: Any, *ids: str, timeout: Duration | None = None) -> list[bool]:
        """Removes waiting calls, dead letters and schedules. Needs the role `operator`.

        Returns:
            For each id, whether such a call existed.

        Raises:
            CallError: one of its subclasses; `InvalidRequest` for a schedule that its actor declares.
        """
        return list((await self.unary("Actors.DropCalls", pb.KeptCallIds(ids=ids), timeout)).found)

    @method
    async def pause_calls(
        self: Any, system: str, actor: str, action: str = "", *, parent: str = "", timeout: Duration | None = None
    ) -> PauseResult:
        """Keeps the jobs, durable calls and durable messages of an actor from starting. Needs the role `operator`.

        Running work finishes, and new work is accepted. Paused work keeps its order and its attempts. Of a schedule,
        one occurrence waits. Direct calls, timers and projections go on.

        A pause needs no majority, survives restarts, and wins over a concurrent resume. There may be 1,000 pauses.

        Args:
            system: name of the actor system.
            actor: name of a declared actor, or of a template for all its instances. Any other name pauses the
                instances with that name.
            action: name of an action; empty for all.
            parent: the template of the instance `actor`.
            timeout: in seconds; the client's default if None.

        Raises:
            CallError: one of its subclasses. Pausing is idempotent, so a retry is safe.
        """
        request = message_of(pb.WorkSelector, system=system, actor=actor, action=action, parent=parent)
        return await change_pause(self.unary, "Actors.PauseCalls", request, timeout)

    @method
    async def resume_calls(
        self: Any, system: str, actor: str, action: str = "", *, parent: str = "", timeout: Duration | None = None
    ) -> PauseResult:
        """Ends a pause; see `pause_calls`. Without an action, it also ends the pauses of the actor's actions."""
        request = message_of(pb.WorkSelector, system=system, actor=actor, action=action, parent=parent)
        return await change_pause(self.unary, "Actors.ResumeCalls", request, timeout)

    @method
    async def cancel_call(self: Any, system: str, call_id: str, *, timeout: Duration | None = None) -> bool:
        """Cancels the waiting call that was sent with this `call_id`. The client must be allowed to call its action.

            await client.send("shop", "mail", "remind", user, delay=3600, call_id="remind-7")
            await client.cancel_call("shop", "remind-7")

        Cancelling is best effort during a partition: a node that is unreachable may still run the call.

        Args:
            system: the system of the call's actor.
            call_id: as given to `send` or `ctx.effect`.
            timeout: in seconds; the client's default if None.

        Returns:
            True if the call was cancelled; False if it has started, has ended or never existed.

        Raises:
            CallError: one of its subclasses.
        """
        request = message_of(pb.CancelCallRequest, system=system, call_id=call_id)
        return bool((await self.unary("Actors.CancelCall", request, timeout)).cancelled)

    @method
    async def schedule(  # noqa: PLR0913 - options by name
        self: Any,
        system: str,
        actor: str,
        action: str,
        argument: Any = None,
        *,
        cron: str,
        zone: str = "UTC",
        expires: Duration | None = None,
        parent: str = "",
        timeout: Duration | None = None,
        metadata: Mapping[str, str] | None = None,
    ) -> datetime:
        """Schedules an action by a cron expression, once in the mesh, until it is dropped. For operators.

            client.schedule("shop", "report", "send", cron="0 6 * * *", zone="Europe/Berlin")

        A schedule is identified by its actor, action, expression and zone. Scheduling it again with another argument
        replaces it, and logs a warning.

        Args:
            system: name of the actor system.
            actor: name of the actor.
            action: name of the action.
            argument: as for `send`.
            cron: minute, hour, day, month and weekday, or a name such as `@daily` or `@every 90s`.
            zone: the time zone of `cron`.
            expires: no attempt starts later than this after an occurrence; it then becomes a dead letter.
            parent: the actor's template; the actor is spawned from it if it does not exist.
            timeout: in seconds; the client's default if None.
            metadata: passed on to the handler.

        Returns:
            When it is due first.

        Raises:
            CallError: one of its subclasses; `InvalidRequest` for an expression that never fires, or no such zone.
            PayloadError: the argument can't be serialized.
        """
        target = ActorRef(system, actor, parent)
        call = invocation(target, action, argument, at=None, delay=None, metadata=with_expiry(metadata, expires))
        request = message_of(pb.ScheduleRequest, call=call, cron=cron, zone=zone)
        response = await self.unary("Actors.Schedule", request, timeout)
        for warning in response.warnings:
            logging.getLogger("crdtmesh.sdk").warning("%s", warning)
        return datetime.fromtimestamp(response.next_ms / 1_000, UTC)


async def durable_calls_of(unary: Unary, limit: int, timeout: Duration | None) -> KeptCalls:
    """Lists the durable calls by due time. If one response cannot hold `limit` rows, all pages are read and sorted."""
    first = await unary("Actors.KeptCalls", pb.ListKeptCallsRequest(limit=min(limit, _PAGE_ROWS)), timeout)
    rows, total, incomplete = list(first.calls), first.count, set(first.incomplete_nodes)
    if len(rows) < min(limit, total):
        rows, incomplete = [], set()
        async for page in list_pages(unary, pb.ListKeptCallsRequest(), timeout):
            rows += page.calls
            incomplete.update(page.incomplete_nodes)
        total = len(rows)
        rows = sorted(rows, key=due_order)[:limit]
    return KeptCalls([read_call(row) for row in rows], total, first.may_change, tuple(sorted(incomplete)))


def due_order(call: pb.KeptCall) -> tuple[bool, int]:
    """The sort key of a list without a page token: the latest dead letters, and then the work that is due next."""
    is_dead_letter = call.phase == "given up" and call.kind != "event"
    return not is_dead_letter, -call.at_ms if is_dead_letter else call.at_ms


async def list_pages(
    unary: Unary, filters: pb.ListKeptCallsRequest, timeout: Duration | None
) -> AsyncIterator[pb.ListKeptCallsResponse]:
    """Yields all pages of a list."""
    request = pb.ListKeptCallsRequest(limit=_TOKEN_PAGE_ROWS, page_token="")
    request.MergeFrom(filters)
    while True:
        page = await list_page(unary, request, timeout)
        yield page
        request.page_token = page.next_page_token
        if not page.next_page_token:
            return


async def dead_and_next_calls(unary: Unary) -> list[KeptCall]:
    """Returns all dead letters, followed by at least one page of the work that is due next."""
    calls: list[KeptCall] = []
    while True:
        page = await list_page(unary, pb.ListKeptCallsRequest(limit=_PAGE_ROWS, offset=len(calls)), None)
        calls += map(read_call, page.calls)
        has_dead_letters = any(call.phase == "given up" for call in page.calls)
        if len(calls) >= page.count or not has_dead_letters:
            return calls


async def change_pause(unary: Unary, method: str, selector: pb.WorkSelector, timeout: Duration | None) -> PauseResult:
    """Calls `PauseCalls` or `ResumeCalls`."""
    return read(PauseResult, await unary(method, selector, timeout))


async def list_page(
    unary: Unary, request: pb.ListKeptCallsRequest, timeout: Duration | None
) -> pb.ListKeptCallsResponse:
    """Calls `KeptCalls`."""
    response: pb.ListKeptCallsResponse = await unary("Actors.KeptCalls", request, timeout)
    return response


def read_call(call: pb.KeptCall) -> KeptCall:
    """Converts one row of the node's list of durable calls."""
    actor = call.actor
    return read(KeptCall, call, system=actor.system, actor=actor.name, parent=actor.parent, argument=_argument(call))


def _argument(call: pb.KeptCall) -> Any:
    if call.argument_bytes:
        return {"error": f"{call.argument_bytes} bytes are too long for a list"}
    type_url = call.argument.type_url
    try:
        return payload_json(payloads.decode(type_url, call.argument.value))
    except payloads.PayloadError as error:
        return {"@type": type_url, "error": str(error)}
