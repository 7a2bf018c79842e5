"""The methods of the `Actors` service that pause queues, and list and drop their work by selector."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import aclosing

from crdtmesh.edge.access import current, is_operator
from crdtmesh.edge.grpc_api.context import Context
from crdtmesh.edge.grpc_api.failures import Failed, answering
from crdtmesh.edge.grpc_api.kept_calls import KeptCallsServicer
from crdtmesh.edge.grpc_api.queues import Batch, Queues
from crdtmesh.runtime.address import ActorAddress, declared_as
from crdtmesh.runtime.definition import check_name
from crdtmesh.runtime.durable.call_list import RUNNING, WAITING, fitting, row_of
from crdtmesh.runtime.durable.queue_control import Phase
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.registry.pauses import Selector
from crdtmesh.wire.gen.crdtmesh.v1 import kept_calls_pb2 as pb


@answering
class QueuesServicer(KeptCallsServicer):
    """The methods of `ActorsServicer` for whole queues."""

    async def PauseCalls(self, request: pb.WorkSelector, context: Context) -> pb.PauseResponse:  # noqa: N802
        """Pauses the queued work of an actor or an action."""
        return await self._set_paused(request, is_paused=True)

    async def ResumeCalls(self, request: pb.WorkSelector, context: Context) -> pb.PauseResponse:  # noqa: N802
        """Ends a pause."""
        return await self._set_paused(request, is_paused=False)

    async def FindWork(self, request: pb.WorkRequest, context: Context) -> None:  # noqa: N802
        """Streams the selected work that has not ended."""
        phase = _phase_in(request, *Phase) if request.phase else None
        async with aclosing(Queues(self._engine, self._pending).find(self._stored(request.selector), phase)) as batches:
            async for batch in batches:
                await context.write(self._page(batch))

    async def DropWork(self, request: pb.WorkRequest, context: Context) -> None:  # noqa: N802
        """Drops the selected work, and streams what it has dropped."""
        phase = _phase_in(request, Phase.WAITING, Phase.DELAYED)
        selector = self._stored(request.selector)
        if not (any(selector) or request.all):
            raise Failed(ErrorCode.INVALID_REQUEST, "the selector is empty; set `all` to drop the work of all actors")
        async with aclosing(Queues(self._engine, self._pending).drop(selector, phase)) as batches:
            async for batch in batches:
                await context.write(self._page(batch))

    async def _set_paused(self, request: pb.WorkSelector, *, is_paused: bool) -> pb.PauseResponse:
        check_name("system", request.system)
        check_name("actor", request.actor)
        selector = self._stored(request)
        has_changed, reached = await Queues(self._engine, self._pending).set_paused(selector, is_paused=is_paused)
        runtime = self._engine.runtime
        older = set(runtime.gate_0_5.older) - reached
        members = self._engine.replica.succession.members() | runtime.instances.remote_offers.live
        return pb.PauseResponse(
            has_changed=has_changed,
            unreached=sorted(members - reached - older),
            older=sorted(older),
            warnings=self._warnings(selector, is_paused=is_paused),
        )

    def _warnings(self, selector: Selector, *, is_paused: bool) -> Iterator[str]:
        runtime = self._engine.runtime
        actor = runtime.instances.canonical(ActorAddress(selector.system, selector.actor))
        if not is_paused:
            if any(each.matches(actor, selector.action) for each in runtime.queues.pauses.since_ms):
                yield "a pause of the whole actor or of its template still holds this work; resume that too"
        elif (declared := runtime.instances.described(declared_as(actor))) is None:
            yield f"no host declares actor {actor} now; check the name"
        elif selector.action and selector.action not in declared.actions:
            yield f"actor {actor} has no action {selector.action!r}; check the name"

    def _stored(self, request: pb.WorkSelector) -> Selector:
        """Returns a selector with the stored names of a renamed actor and its action."""
        for field, name in request.ListFields():
            check_name(field.name, name)
        instances = self._engine.runtime.instances
        actor = instances.aliases.actor(ActorAddress(request.system, request.actor))
        return Selector(actor.system, actor.name, instances.aliases.action(instances.canonical(actor), request.action))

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


def _phase_in(request: pb.WorkRequest, *allowed: Phase) -> Phase:
    if request.phase not in allowed:
        raise Failed(ErrorCode.INVALID_REQUEST, f"phase: expected {' or '.join(allowed)}, got {request.phase!r:.64}")
    return Phase(request.phase)
