"""The states that `ActorTestKit` holds in place of a node.

The host's copy of a state is exact for most data types, so the kit leaves those to the host. For the other types, the
kit applies each turn's operations to a real CRDT and sends the value back, as a node does. A replica of `Replicas`
does that for every type, because it has to merge its states with those of other replicas.
"""

from collections.abc import Callable
from typing import Any, Final

from crdtmesh.crdts import ReplicaTable, State, registry
from crdtmesh.crdts.core.clock import HybridClock
from crdtmesh.crdts.errors import CrdtError, InsufficientRights, RightsUnreachable, SoldOut
from crdtmesh.runtime.state.counter_shares import rights_needed
from crdtmesh.sdk.actors.system import ActorSpec
from crdtmesh.sdk.host.copies.state_changes import decode_change
from crdtmesh.sdk.live.base import LiveState
from crdtmesh.sdk.stored_states.opaque import OpaqueType
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2 as pb

# The types whose host copy cannot predict every operation, such as the add of a removed element to a `TwoPhaseSet`.
_INEXACT: Final = frozenset({"BoundedCounter", "FWWRegister", "ORMap", "RWMap", "TwoPhaseSet", "UWMap", "Vote"})

_REPLICA_ID: Final = bytes(range(16))


class ActorStates:
    """The CRDTs of a kit's actors, and the state updates that the host has yet to get."""

    def __init__(
        self,
        table: ReplicaTable | None = None,
        replica_id: bytes = _REPLICA_ID,
        wall_ms: Callable[[], int] = lambda: 0,
    ) -> None:
        self._table = ReplicaTable() if table is None else table
        self._clock = HybridClock(replica_id)
        self._wall_ms = wall_ms
        self._states: dict[ActorRef, State[Any]] = {}
        self._unsent: dict[ActorRef, pb.StateUpdate] = {}

    def activate(self, actor: ActorRef, spec: ActorSpec) -> None:
        """Creates an actor's initial state."""
        if isinstance(spec.state, OpaqueType):
            self._unsent[actor] = pb.StateUpdate(opaque={"tags": dict(spec.tags)})
        elif spec.state is not None and spec.state.type_name in _INEXACT:
            self._states[actor] = self._new_state(spec.state.type_name)

    def apply(self, actor: ActorRef, mutations: bytes) -> None:
        """Applies all operations of a turn, or none.

        Raises:
            CrdtError: the data type refuses an operation.
        """
        state = self._states.get(actor)
        if state is None or not mutations:
            return
        before = state.delta()
        try:
            for operation in values.mutations_from_bytes(mutations):
                state.apply(operation, now_ms=self._wall_ms())
        except CrdtError:
            state = self._states[actor] = self._new_state(state.data_type.name)
            state.join(before)
            raise
        finally:
            self._unsent[actor] = _whole(state)

    def take_updates(self, actor: ActorRef, handle: int) -> list[pb.StateUpdate]:
        """Returns the update that the host needs before the actor's next turn, if any."""
        update = self._unsent.pop(actor, None)
        if update is None:
            return []
        update.actor = handle
        return [update]

    def _new_state(self, type_name: str) -> State[Any]:
        return State(registry.get(type_name), self._table, replica_id=self._clock.replica_id, clock=self._clock)


class ReplicatedStates(ActorStates):
    """The CRDTs of one of several replicas, which share a replica table."""

    def activate(self, actor: ActorRef, spec: ActorSpec) -> None:
        """Creates an actor's CRDT, unless another replica's state has arrived first."""
        if isinstance(spec.state, type):
            self._state(actor, spec.state.type_name)

    def apply(self, actor: ActorRef, mutations: bytes) -> None:
        """Applies a turn's operations, and refuses a sale as a node does that cannot reach the other rights."""
        try:
            super().apply(actor, mutations)
        except SoldOut:
            raise
        except InsufficientRights as error:
            if not rights_needed(values.mutations_from_bytes(mutations)):  # a transfer
                raise
            raise RightsUnreachable("this replica has too few rights, and the others are partitioned") from error

    def join(self, other: ReplicatedStates) -> None:
        """Merges all states of another replica into this one."""
        for actor, theirs in other._states.items():
            state = self._state(actor, theirs.data_type.name)
            state.join(theirs, now_ms=self._wall_ms())

    def take_updates(self, actor: ActorRef, handle: int) -> list[pb.StateUpdate]:
        """Returns the whole state, because a merge may have changed it."""
        if actor in self._states:
            self._unsent[actor] = _whole(self._states[actor])
        return super().take_updates(actor, handle)

    def read(self, actor: ActorRef, spec: ActorSpec) -> LiveState:
        """Returns a copy of an actor's CRDT state, as a host makes it for a handler."""
        assert isinstance(spec.state, type)
        copy = spec.state()
        decode_change(_whole(self._state(actor, spec.state.type_name))).apply_to(copy)
        return copy

    def _state(self, actor: ActorRef, type_name: str) -> State[Any]:
        if actor not in self._states:
            self._states[actor] = self._new_state(type_name)
        return self._states[actor]


def _whole(state: State[Any]) -> pb.StateUpdate:
    return pb.StateUpdate(value=values.value_from_plain(state.data_type.name, state.value))
