"""The methods of the `Actors` service that list and manage durable calls, schedules and dead letters."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable
from functools import partial
from typing import Any, Final, TypeAlias

from crdtmesh.common.call_metadata import excess_of
from crdtmesh.common.cron_times import parse_cron
from crdtmesh.crdts.core import values
from crdtmesh.edge.access import Access, current, is_operator
from crdtmesh.edge.adapters.invocations import invocation_from
from crdtmesh.edge.closed_listings import hidden_systems, shown_caller
from crdtmesh.edge.grpc_api.calls.context import Context, timeout_ms_of
from crdtmesh.edge.grpc_api.calls.failures import Failed, answering, done
from crdtmesh.edge.grpc_api.durable.known_sites import is_unknown_site
from crdtmesh.edge.grpc_api.durable.queues import Queues
from crdtmesh.edge.grpc_api.durable.work_selectors import resolve_selector
from crdtmesh.edge.spawn_api import SpawnApi
from crdtmesh.edge.unary_calls import PendingCalls, Reply
from crdtmesh.engine.catch_up import await_basis
from crdtmesh.engine.engine import Engine
from crdtmesh.runtime.announcements import Announcements
from crdtmesh.runtime.durable.control.call_commands import CallCommands
from crdtmesh.runtime.durable.listing.call_list import ListedCall, Selection
from crdtmesh.runtime.durable.listing.positions import parse_token
from crdtmesh.runtime.durable.schedules.cron_schedule import CronSchedule
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.kernel.pauses import Selector
from crdtmesh.runtime.messages import STATE_CHANGED, CallerId, CallFailure
from crdtmesh.runtime.standing.rules import Basis
from crdtmesh.runtime.state.durable_calls import CallKind
from crdtmesh.wire.gen.crdtmesh.v1 import kept_calls_pb2
from crdtmesh.wire.gen.spawn.actors import actor_pb2

# The default and the maximum number of listed rows. The maximum is a few megabytes.
ROWS: Final = 1_000
ROWS_MAX: Final = 10_000

IDS_MAX: Final = 1_000

# The filters of a list are sent to all peers, as one value.
_LIST_REQUEST_BYTES_MAX: Final = 1 << 20

# The codes in a reason (`durable.tasks.retry.reason_of`) whose message may contain a value.
_QUOTING: Final = re.compile("(handler_error|invalid_operation|invalid_request): ")

_Change: TypeAlias = Callable[[CallCommands, CallerId, int, str], None]


@answering
class DurableCallsServicer:
    """The methods of `ActorsServicer` for durable calls."""

    _engine: Engine
    _pending: PendingCalls
    _access: Access
    _announcements: Announcements
    _spawn: SpawnApi
    _system: str

    async def KeptCalls(  # noqa: N802 - the name is the protocol's
        self, request: kept_calls_pb2.ListKeptCallsRequest, context: Context
    ) -> kept_calls_pb2.ListKeptCallsResponse:
        """Lists durable calls. Only operators see their arguments."""
        count = min(request.limit or ROWS, ROWS_MAX)
        if request.ByteSize() > _LIST_REQUEST_BYTES_MAX:
            raise Failed(ErrorCode.INVALID_REQUEST, "the filters or the page token are longer than any name or token")
        selection = self._selection(request)._replace(hidden=hidden_systems())
        reply = await self._ask(lambda calls, caller, call: calls.list(caller, call, count, selection))
        found: Any = values.decode(reply[1])
        total, rows, token, incomplete = found
        response = kept_calls_pb2.ListKeptCallsResponse(
            count=total,
            may_change=is_operator(current()),
            next_page_token=token,
            incomplete_nodes=incomplete,
        )
        response.calls.extend(self._listed(ListedCall(*row), shows_arguments=response.may_change) for row in rows)
        return response

    def _listed(self, row: ListedCall, *, shows_arguments: bool) -> kept_calls_pb2.KeptCall:
        """Converts a row, and adds a job's progress or retry."""
        call = _to_proto(row, shows_arguments=shows_arguments)
        call.by = shown_caller(call.by, hidden_systems())
        job = self._engine.runtime.jobs.find(call.id) if call.kind == CallKind.JOB else None
        if job is not None and job.run.is_running:
            call.fraction, call.text = job.run.fraction, job.run.text
        elif job is not None and job.reason and not job.is_final:  # it waits for a retry
            call.reason = job.reason if shows_arguments else _without_values(job.reason)
            call.at_ms = max(call.at_ms, job.due_ms)
        return call

    def _selection(self, request: kept_calls_pb2.ListKeptCallsRequest) -> Selection:
        """Returns a request's filter, with the stored names of a renamed actor and its action."""
        system, name = request.actor.split("/", 1) if "/" in request.actor else ("", request.actor)
        if "/" in request.actor and not (system and (name or request.parent)):
            system, name = "/", "/"  # an empty part, as from an unset shell variable, must not match everything
        asked = Selector(system, name, request.action, request.parent)
        target = resolve_selector(asked, self._engine.runtime, self._announcements)
        if not request.HasField("page_token"):
            return Selection(request.phase, request.kind, target, request.offset)
        if (after := parse_token(request.page_token)) is None:
            raise Failed(ErrorCode.INVALID_REQUEST, "page_token is malformed; start with an empty one")
        return Selection(request.phase, request.kind, target, after=after)

    async def RetryCalls(  # noqa: N802
        self, request: kept_calls_pb2.KeptCallIds, context: Context
    ) -> kept_calls_pb2.KeptCallsChanged:
        """Retries dead letters."""
        return await self._change(request, partial(CallCommands.retry, is_forced=request.force))

    async def DropCalls(  # noqa: N802
        self, request: kept_calls_pb2.KeptCallIds, context: Context
    ) -> kept_calls_pb2.KeptCallsChanged:
        """Drops calls, so that they are never attempted again."""
        response = await self._change(request, CallCommands.drop)
        # The runtime knows only the ids of the oldest messages. A search of the others takes many loop iterations.
        if missing := {name for name, is_found in zip(request.ids, response.found, strict=True) if not is_found}:
            for name in await Queues(self._engine, self._pending).drop_messages(missing):
                response.found[list(request.ids).index(name)] = True
        return response

    async def ForgetSite(  # noqa: N802
        self, request: kept_calls_pb2.ForgetSiteRequest, context: Context
    ) -> kept_calls_pb2.ForgetSiteResponse:
        """Voids the receipts of another mesh's durable calls."""
        if not request.name:
            raise Failed(ErrorCode.INVALID_REQUEST, "expected the name of a site's token, got an empty text")
        await await_basis(self._engine, Basis.DIRECTORY, timeout_ms_of(context))
        is_unknown = await is_unknown_site(self._engine.replica, request.name)
        await self._ask(lambda calls, caller, call: calls.forget_site(caller, call, request.name))
        return kept_calls_pb2.ForgetSiteResponse(is_unknown=is_unknown)

    async def CancelCall(  # noqa: N802
        self, request: kept_calls_pb2.CancelCallRequest, context: Context
    ) -> kept_calls_pb2.CancelCallResponse:
        """Cancels a waiting call, if the client may call its action."""
        if not request.call_id:
            raise Failed(ErrorCode.INVALID_REQUEST, "expected the id of a call, got an empty text")
        forbids = self._access.forbidder(self._engine.runtime.instances.template_of)
        system, timeout_ms = request.system or self._system, timeout_ms_of(context)
        reply = await self._ask(
            lambda calls, caller, call: calls.cancel(
                caller, call, system, request.call_id, forbids, timeout_ms=timeout_ms
            )
        )
        return kept_calls_pb2.CancelCallResponse(cancelled=reply[0] == STATE_CHANGED)

    async def Schedule(  # noqa: N802
        self, request: kept_calls_pb2.ScheduleRequest, context: Context
    ) -> kept_calls_pb2.ScheduleResponse:
        """Creates or replaces a cron schedule for a call."""
        if excess := excess_of(len(request.call.metadata)):
            raise Failed(ErrorCode.INVALID_REQUEST, excess)
        wall_ms = self._engine.agreed_ms()
        asked = invocation_from(request.call, system=self._system, wall_ms=wall_ms, is_exact=True)
        instances = self._engine.runtime.instances
        await self._spawn.host_awaited(instances.spawned(asked.actor, asked.templates))
        if not asked.templates and self._engine.runtime.reports.relies_on_directory(asked.actor):
            await await_basis(self._engine, Basis.DIRECTORY, timeout_ms_of(context))
        actor = instances.spawned(asked.actor, asked.templates) if asked.templates else instances.resolve(asked.actor)
        actor = instances.aliases.actor(actor)
        asked = asked._replace(action=instances.aliases.action(actor, asked.action))
        refused = self._access.check_call(actor, asked.action, None, instances.template_of)
        if refused is not None:
            raise Failed(refused.code, refused.reason)
        times = parse_cron(request.cron, request.zone)
        wall_ms = self._engine.agreed_ms()  # the schedule counts from now, and the waits above may have taken long
        cron = CronSchedule(
            *(actor, asked.action, times, asked.type_url, asked.payload, dict(asked.metadata), str(current())), wall_ms
        )
        before = self._engine.runtime.crons.find(cron.key)
        await self._ask(lambda calls, *asked: calls.schedule(*asked, cron))
        response = kept_calls_pb2.ScheduleResponse(next_ms=times.after(wall_ms) or 0)
        response.replaced = before is not None and not before.calls_like(cron)
        if response.replaced:
            response.warnings.append(
                f"this replaced a schedule of {actor} {asked.action} with the same times and another argument; "
                "to run both, use different times or actions"
            )
        return response

    async def _change(self, request: kept_calls_pb2.KeptCallIds, command: _Change) -> kept_calls_pb2.KeptCallsChanged:
        if not 0 < len(request.ids) <= IDS_MAX:
            raise Failed(ErrorCode.INVALID_REQUEST, f"1 to {IDS_MAX} ids expected, got {len(request.ids)}")
        response = kept_calls_pb2.KeptCallsChanged()
        # The changes run together, so that they share commits. An id that is given twice is found only the first time.
        names = list(dict.fromkeys(request.ids))
        asked = [self._pending.ask(partial(_changing, command, name)) for name in names]
        replies = await asyncio.gather(*asked)
        if any(map(_may_have_changed, replies)):
            # One failure fails the whole request, which must not be reported as `not_applied` if it changed a call.
            replies = [r._replace(outcome=Outcome.UNKNOWN) if isinstance(r, CallFailure) else r for r in replies]
        found = {name: done(reply)[0] == STATE_CHANGED for name, reply in zip(names, replies, strict=True)}
        response.found.extend(found.pop(name, False) for name in request.ids)
        return response

    async def _ask(self, command: Callable[[CallCommands, CallerId, int], None]) -> Reply:
        return done(await self._pending.ask(command))


def _without_values(reason: str) -> str:
    """Returns a failure's reason without its message, if that may quote the argument."""
    found = _QUOTING.search(reason)
    return reason if found is None else f"{reason[: found.end()]}only operators see the message"


def _may_have_changed(reply: Reply | CallFailure) -> bool:
    return reply.outcome is Outcome.UNKNOWN if isinstance(reply, CallFailure) else reply[0] == STATE_CHANGED


def _changing(command: _Change, name: str, calls: CallCommands, caller: CallerId, call: int) -> None:
    command(calls, caller, call, name)


def _to_proto(row: ListedCall, *, shows_arguments: bool) -> kept_calls_pb2.KeptCall:
    call = kept_calls_pb2.KeptCall(
        id=row.id,
        kind=row.kind,
        phase=row.phase,
        actor=actor_pb2.ActorId(system=row.system, name=row.actor, parent=row.parent),
        action=row.action,
        at_ms=row.at_ms,
        times=row.times,
        reason=row.reason if shows_arguments else _without_values(row.reason),
        by=row.by,
    )
    if shows_arguments and row.argument_bytes:
        call.argument_bytes = row.argument_bytes
    elif shows_arguments and (row.type_url or row.payload):
        call.argument.type_url, call.argument.value = row.type_url, row.payload
    return call
