"""One replica of a test: a kit that holds each CRDT state as a node does, with its own replica id and clock."""

from datetime import UTC, datetime
from typing import Any, Final, NamedTuple

from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.crdts import ReplicaTable
from crdtmesh.sdk.actors.system import System
from crdtmesh.sdk.errors import error_for
from crdtmesh.sdk.host import likeness
from crdtmesh.sdk.stored_states.opaque import OpaqueType
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.testing.actor_states import ReplicatedStates
from crdtmesh.testing.actors import ActorTestKit, Asked
from crdtmesh.wire import payloads
from crdtmesh.wire.gen.spawn.actors import protocol_pb2

USE_THE_KIT: Final = "replicas test only CRDT state, so use ActorTestKit"

CALL_MS: Final = 1_000
"""How far each call moves the clocks. Without skew, the later of two concurrent writes therefore wins."""


class Timeline:
    """The true time of a test, which its replicas share.

    Attributes:
        now_ms: in Unix milliseconds.
        pause_ms: how far the next call moves it.
    """

    def __init__(self, now_ms: int) -> None:
        self.now_ms = now_ms
        self.pause_ms = CALL_MS

    def begin_call(self) -> None:
        """Moves the time to that of the next call."""
        self.now_ms += self.pause_ms
        self.pause_ms = CALL_MS


class NestedWrite(NamedTuple):
    """A nested call without a name that has changed a state. `argument` is reduced, and has no times."""

    called: str
    argument: str


class ReplicaKit(ActorTestKit):
    """Runs the calls at one replica. It records all effects, and does not enter the system's lifespan.

    Attributes:
        states: the CRDTs of all actors that have been called here, or that an exchange has brought.
        skew_ms: how far this replica's clock is ahead.
        nested_writes: in the order in which they were applied.
    """

    def __init__(self, system: System, name: str, table: ReplicaTable, replica_id: bytes, timeline: Timeline) -> None:
        super().__init__(system, node_name=name)
        self.skew_ms = 0
        self.nested_writes: list[NestedWrite] = []
        self._timeline = timeline
        self._states = self.states = ReplicatedStates(table, replica_id, self.wall_ms)

    def wall_ms(self) -> int:
        """Returns the time on this replica's clock."""
        return self._timeline.now_ms + self.skew_ms

    async def invoke(self, *arguments: Any, **options: Any) -> Any:
        """Moves the clocks, and calls an action."""
        self._timeline.begin_call()
        return await super().invoke(*arguments, **options)

    async def close(self) -> None:
        """Cancels the handlers that are still running."""
        await self._turns.close()

    def _now(self) -> datetime:
        return datetime.fromtimestamp(self.wall_ms() / 1_000, UTC)

    def _warn_of_lifespan(self) -> None:
        """`Replicas` enters the lifespan once for all replicas."""

    def _resolve(self, actor: ActorRef) -> ActorRef:
        """Refuses a nested call of a single-writer actor, which would get a separate state at each replica."""
        resolved = super()._resolve(actor)
        if isinstance(self._system.actors[resolved.parent or resolved.name].state, OpaqueType):
            raise error_for("invalid_request", f"{resolved} has single-writer state; {USE_THE_KIT}", "not_applied")
        return resolved

    def _apply(self, turn: int, actor: ActorRef, mutations: bytes) -> None:
        super()._apply(turn, actor, mutations)
        call = self._calls.get(turn)
        if mutations and call is not None and call.caller is not None and OPERATION_METADATA not in call.metadata:
            reduced = likeness.without_times(payloads.decode(*call.argument))
            self.nested_writes.append(NestedWrite(f"{call.action} of {actor}", reduced))

    def _effect(self, request: protocol_pb2.InvocationRequest, cause: object) -> None:
        argument = payloads.decode(request.value.type_url, request.value.value)
        self.asked.append(Asked(request.actor.id.name, request.action_name, argument))
