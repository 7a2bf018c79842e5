"""The methods of the `Actors` service that pause queues, and list and drop their work by selector."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import aclosing

from crdtmesh.common.field_paths import name_in
from crdtmesh.common.namesakes import Meaning, ambiguity
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.edge.access import current, is_operator
from crdtmesh.edge.closed_listings import hidden_systems
from crdtmesh.edge.grpc_api.calls.context import Context, timeout_ms_of
from crdtmesh.edge.grpc_api.calls.failures import Failed, answering
from crdtmesh.edge.grpc_api.durable.durable_calls import DurableCallsServicer
from crdtmesh.edge.grpc_api.durable.queues import Batch, Queues
from crdtmesh.edge.grpc_api.durable.work_selectors import resolve_selector
from crdtmesh.edge.grpc_api.hosts.declared_fields import all_fields, ignored_fields, ignored_key
from crdtmesh.engine.catch_up import await_basis
from crdtmesh.runtime.address import ActorAddress, declared_as
from crdtmesh.runtime.definition import check_name
from crdtmesh.runtime.durable.control.queue_control import Phase
from crdtmesh.runtime.durable.listing.call_list import RUNNING, WAITING, fitting, row_of
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.kernel.pauses import Selector
from crdtmesh.runtime.standing.rules import Basis
from crdtmesh.runtime.turns.deduplication.ignored_fields import ending
from crdtmesh.wire.gen.crdtmesh.v1 import kept_calls_pb2 as pb


@answering
class QueuesServicer(DurableCallsServicer):
    """The methods of `ActorsServicer` for whole queues."""

    async def PauseCalls(self, request: pb.WorkSelector, context: Context) -> pb.PauseResponse:  # noqa: N802
        """Pauses the queued work of an actor or an action."""
        await await_basis(self._engine, Basis.DIRECTORY, timeout_ms_of(context))
        return await self._set_paused(request, is_paused=True)

    async def ResumeCalls(self, request: pb.WorkSelector, context: Context) -> pb.PauseResponse:  # noqa: N802
        """Ends a pause."""
        await await_basis(self._engine, Basis.DIRECTORY, timeout_ms_of(context))
        return await self._set_paused(request, is_paused=False)

    async def IgnoreField(self, request: pb.IgnoreFieldRequest, context: Context) -> pb.IgnoreFieldResponse:  # noqa: N802
        """Lets an action's queued work run without a field that its host lacks."""
        for name in ("system", "actor", "action"):
            check_name(name, getattr(request, name))
        engine, actor, action = self._engine, ActorAddress(request.system, request.actor), request.action
        await await_basis(engine, Basis.DIRECTORY, timeout_ms_of(context))
        known = {*map(name_in, all_fields(engine, actor, action)), *ignored_fields(engine, actor, action)}
        is_reported = (actor, action, request.field) in engine.woken().reports.unknown_fields()
        if request.field not in known and not is_reported:
            problem = f"no release of {actor} {action} has declared a field {request.field!r:.64}"
            raise Failed(ErrorCode.INVALID_REQUEST, f"{problem}; crdtmesh status at the host's node has the command")
        key = ignored_key(engine, actor, action)
        changes = ending([request.field], engine.agreed_ms()) if request.undo else [Operation("add", (request.field,))]
        await self._ask(lambda calls, caller, call: calls.change_ignored(caller, call, key, changes))
        return pb.IgnoreFieldResponse()

    async def FindWork(self, request: pb.WorkRequest, context: Context) -> None:  # noqa: N802
        """Streams the selected work that has not ended."""
        phase = _phase_in(request, *Phase) if request.phase else None
        queues = Queues(self._engine, self._pending)
        async with aclosing(queues.find(self._stored(request.selector), phase, hidden_systems())) as batches:
            async for batch in batches:
                await context.write(self._page(batch))

    async def DropWork(self, request: pb.WorkRequest, context: Context) -> None:  # noqa: N802
        """Drops the selected work, and streams what it has dropped."""
        await await_basis(self._engine, Basis.QUEUES, timeout_ms_of(context))
        phase = _phase_in(request, Phase.WAITING, Phase.DELAYED)
        selector = self._stored(request.selector)
        if not (any(selector) or request.all):
            raise Failed(ErrorCode.INVALID_REQUEST, "the selector is empty; set `all` to drop the work of all actors")
        queues = Queues(self._engine, self._pending)
        if selector.may_be_ambiguous:
            selector = _narrowed(selector, await queues.meanings(selector, phase))
        async with aclosing(queues.drop(selector, phase)) as batches:
            async for batch in batches:
                await context.write(self._page(batch))

    async def _set_paused(self, request: pb.WorkSelector, *, is_paused: bool) -> pb.PauseResponse:
        check_name("system", request.system)
        check_name("actor", request.actor)
        selector = self._stored(request)
        queues = Queues(self._engine, self._pending)
        has_changed, reached = await queues.set_paused(selector, is_paused=is_paused)
        meanings = await queues.meanings(selector, None) if is_paused and selector.may_be_ambiguous else set()
        runtime = self._engine.runtime
        members = self._engine.replica.succession.members() | runtime.instances.remote_offers.live
        return pb.PauseResponse(
            has_changed=has_changed,
            unreached=sorted(members - reached),
            warnings=self._pause_warnings(selector, meanings) if is_paused else self._resume_warnings(selector),
        )

    def _pause_warnings(self, selector: Selector, meanings: Collection[Meaning]) -> Iterator[str]:
        if problem := ambiguity(selector.actor, meanings):
            yield f"all of them are paused: {problem}"
            return
        actor = declared_as(self._target(selector))
        if (declared := self._engine.runtime.instances.described(actor)) is None:
            yield f"no host declares actor {actor} now; check the name"
        elif selector.action and selector.action not in declared.actions:
            yield f"actor {actor} has no action {selector.action!r}; check the name"

    def _resume_warnings(self, selector: Selector) -> Iterator[str]:
        pauses = self._engine.runtime.queues.pauses
        if any(not each.parent for each in pauses.holding(self._target(selector), selector.action)):
            yield "a pause of the whole actor or of its template still holds this work; resume that too"
        for each in sorted(pauses.since_ms):
            instance = ActorAddress(each.system, each.actor, each.parent)
            if each.parent and selector.matches(instance, each.action or selector.action):
                yield f"the instance {each.actor!r} of {each.parent} has a pause of its own; resume that with --parent"

    def _target(self, selector: Selector) -> ActorAddress:
        actor = ActorAddress(selector.system, selector.actor, selector.parent)
        return actor if selector.is_declared else self._engine.runtime.instances.canonical(actor)

    def _stored(self, request: pb.WorkSelector) -> Selector:
        """Returns a selector with the stored names of a renamed actor and its action."""
        for field, name in request.ListFields():
            check_name(field.name, name)
        asked = Selector(request.system, request.actor, request.action, request.parent)
        return resolve_selector(asked, self._engine.runtime, self._announcements)

    def _page(self, batch: Batch) -> pb.WorkPage:
        page = pb.WorkPage(undecided=batch.undecided)
        page.others.update({phase.value: count for phase, count in batch.others.items()})
        rows = [
            row_of(task, task.key, RUNNING if phase is Phase.RUNNING else WAITING, task.asked_ms, "")
            for task, phase in batch.tasks
        ]
        shows_arguments = is_operator(current())
        page.calls.extend(self._listed(row, shows_arguments=shows_arguments) for row in fitting(rows))
        return page


def _narrowed(selector: Selector, meanings: Collection[Meaning]) -> Selector:
    """Restricts the selector of a drop to its only meaning, so that a namesake's work that arrives meanwhile stays.

    Raises:
        Failed: it has several meanings.
    """
    if problem := ambiguity(selector.actor, meanings):
        raise Failed(ErrorCode.INVALID_REQUEST, f"nothing was dropped: {problem}")
    only = next(iter(meanings), Meaning())
    if only.template:
        return selector._replace(system=only.system, parent=only.template)
    return selector._replace(is_declared=True)


def _phase_in(request: pb.WorkRequest, *allowed: Phase) -> Phase:
    if request.phase not in allowed:
        raise Failed(ErrorCode.INVALID_REQUEST, f"phase: expected {' or '.join(allowed)}, got {request.phase!r:.64}")
    return Phase(request.phase)
