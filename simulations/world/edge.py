"""A node's edge without gRPC: the production servicers of `State` and `Actors`, called with protobuf messages.

gRPC's core can't run in virtual time. Here a call is a task of the node's loop, and its deadline cancels it, as gRPC
does when a client has stopped waiting.
"""

import asyncio
from collections.abc import Callable, Sequence
from typing import Any

from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.edge.access import Access
from crdtmesh.edge.grpc_api.actors.actors import ActorsServicer
from crdtmesh.edge.grpc_api.calls.errors import ERROR_TRAILER, OUTCOME_TRAILER
from crdtmesh.edge.grpc_api.state.state import StateServicer
from crdtmesh.edge.unary_calls import PendingCalls, Reply
from crdtmesh.engine.engine import Engine
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.update import Update
from crdtmesh.runtime.announcements import Announcements
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.testing.cluster.world.scheduler import SECOND_NS, Scheduler
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2, state_pb2, values_pb2
from crdtmesh.wire.gen.spawn.actors import actor_pb2
from crdtmesh.wire.levels import level_to_proto
from simulations.clients.history import Call, Route
from simulations.clients.workload import SYSTEM
from simulations.world.recorder import SERVED, RecordedReplica, label, seen_by


class Aborted(Exception):
    """The service ended a call with a status."""

    def __init__(self, status: Any, details: str, trailers: Sequence[tuple[str, str]]) -> None:
        super().__init__(details)
        self.status = status
        self.details = details
        self.trailers = tuple(trailers)

    @property
    def is_certain(self) -> bool:
        """Whether nothing was applied."""
        return dict(self.trailers).get(OUTCOME_TRAILER) == "not_applied"

    @property
    def reason(self) -> str:
        """The error code, spelled as for other calls, and the message."""
        return f"{dict(self.trailers).get(ERROR_TRAILER, '').upper()}: {self.details}"


class EdgeContext:
    """The part of gRPC's servicer context that the servicers use."""

    def __init__(self, time_remaining: Callable[[], float | None] = lambda: None) -> None:
        self.time_remaining = time_remaining

    async def write(self, message: Any) -> None:
        """Raises, because only streaming calls can be written to."""
        raise AssertionError(f"written to a call without a stream: {message!r:.64}")

    async def send_initial_metadata(self, initial_metadata: Sequence[tuple[str, str]]) -> None:
        """Ignores the metadata."""

    async def abort(self, code: Any, details: str = "", trailing_metadata: Sequence[tuple[str, str]] = ()) -> None:
        """Ends the call."""
        raise Aborted(code, details, trailing_metadata)

    def set_trailing_metadata(self, trailing_metadata: Sequence[tuple[str, str]]) -> None:
        """Ignores the metadata."""


class LabelledCalls(PendingCalls):
    """The edge's pending calls, with each update labelled so that the recorder can attribute it to its call."""

    async def update(self, update: Update) -> Reply | CallFailure:
        """Labels an update with its call and forwards it."""
        call = SERVED.get()
        assert call is not None
        return await super().update(update.with_parts([(update.key, label(call, update.operations)), *update.others]))


class Edge:
    """The servicers of one node process.

    Attributes:
        servicer: the `State` servicer.
        actors: the `Actors` servicer.
    """

    def __init__(self, engine: Engine, *, scheduler: Scheduler) -> None:
        assert isinstance(engine.replica, RecordedReplica)
        self._replica = engine.replica
        self._scheduler = scheduler
        pending = LabelledCalls(engine)
        self.servicer = StateServicer(engine, pending, system=SYSTEM)
        # Only `List` reads the directory, and the simulator never calls it.
        self.actors = ActorsServicer(engine, pending, Announcements(""), system=SYSTEM, access=Access(SYSTEM))

    async def serve(self, call: Call) -> None:
        """Serves a call and records the response in it.

        Raises:
            Aborted: the response was an error status.
            TimeoutError: the client's deadline passed.
        """
        SERVED.set(call)
        due_ns = self._scheduler.now_ns + call.timeout_ns
        context = EdgeContext(lambda: max(0.0, (due_ns - self._scheduler.now_ns) / SECOND_NS))
        async with asyncio.timeout(call.timeout_ns / SECOND_NS):
            if call.is_deletion:
                await (self._remove if call.route is Route.ACTORS else self._delete)(call, context)
            elif call.is_update:
                await self._update(call, context)
            elif call.is_list:
                await self._list(call, context)
            else:
                await self._get(call, context)

    async def _update(self, call: Call, context: EdgeContext) -> None:
        level, options = level_to_proto(call.level)
        mutations = values.mutations_from_operations(call.operations)
        request = state_pb2.UpdateStateRequest(
            key=_name(call.key),
            mutations=mutations,
            level=level,
            level_options=options,
            others=[state_pb2.EntryUpdate(key=_name(key), mutations=mutations) for key in call.others],
            operation_id=call.operation_id,
            ttl_ms=call.ttl_ms,
        )
        response = await self.servicer.Update(request, context)
        call.value, call.token = _plain(response.value), response.token

    async def _delete(self, call: Call, context: EdgeContext) -> None:
        level, options = level_to_proto(call.level)
        request = state_pb2.DeleteStateRequest(key=_name(call.key), level=level, level_options=options)
        requested = call.operations
        try:
            call.token = (await self.servicer.Delete(request, context)).token
        finally:
            call.operations = requested  # check the meaning of a deletion, not the node's implementation

    async def _remove(self, call: Call, context: EdgeContext) -> None:
        """Deletes the actor and all its stored data."""
        requested, visible = call.operations, seen_by(self._replica, call.key)
        request = actors_pb2.DeleteActorsRequest(actors=[actor_pb2.ActorId(system=call.key.system, name=call.key.key)])
        try:
            await self.actors.Delete(request, context)
            # If nothing was found, there is no update that would tell the recorder what the call saw.
            if not call.ran_on and self._replica.recorder is not None:
                self._replica.recorder.found_nothing(call, visible)
        finally:
            call.operations = requested

    async def _get(self, call: Call, context: EdgeContext) -> None:
        level, options = level_to_proto(call.level)
        request = state_pb2.GetStateRequest(
            key=_name(call.key), level=level, level_options=options, after=[call.brought] if call.brought else []
        )
        response = await self.servicer.Get(request, context)
        call.value = _plain(response.value) if response.found else None
        call.token = response.token

    async def _list(self, call: Call, context: EdgeContext) -> None:
        level, options = level_to_proto(call.level)
        request = state_pb2.ListStateRequest(
            system=call.key.system, prefix=call.key.key, level=level, level_options=options
        )
        response = await self.servicer.List(request, context)
        call.value = {entry.key.key: _plain(entry.value) for entry in response.entries}


def _name(key: EntryKey) -> state_pb2.StateKey:
    return state_pb2.StateKey(system=key.system, key=key.key, type=key.type_name)


def _plain(value: values_pb2.Value) -> PlainValue:
    return values.plain_from_value(value)[1]
