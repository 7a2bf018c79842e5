"""The states that `ActorTestKit` holds in place of a node.

The host's copy of a state is exact for most data types, so the kit leaves those to the host. For the other types, the
kit applies each turn's operations to a real CRDT and sends the value back, as a node does.
"""

from __future__ import annotations

from typing import Any, Final

from crdtmesh.crdts import ReplicaTable, State, registry
from crdtmesh.crdts.errors import CrdtError
from crdtmesh.sdk.actors.opaque import OpaqueType
from crdtmesh.sdk.actors.system import ActorSpec
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2 as pb

# The types whose host copy cannot predict every operation, such as the add of a removed element to a `TwoPhaseSet`.
_INEXACT: Final = frozenset({"BoundedCounter", "FWWRegister", "ORMap", "RWMap", "TwoPhaseSet", "UWMap", "Vote"})

_REPLICA_ID: Final = bytes(range(16))


class ActorStates:
    """The CRDTs of a kit's actors, and the state updates that the host has yet to get."""

    def __init__(self) -> None:
        self._table = ReplicaTable()
        self._states: dict[ActorRef, State[Any]] = {}
        self._unsent: dict[ActorRef, pb.StateUpdate] = {}

    def activate(self, actor: ActorRef, spec: ActorSpec) -> None:
        """Creates an actor's initial state."""
        if isinstance(spec.state, OpaqueType):
            self._unsent[actor] = pb.StateUpdate(opaque={"tags": dict(spec.tags)})
        elif spec.state is not None and spec.state.type_name in _INEXACT:
            self._states[actor] = State(registry.get(spec.state.type_name), self._table, replica_id=_REPLICA_ID)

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
                state.apply(operation)
        except CrdtError:
            state = self._states[actor] = State(state.data_type, self._table, replica_id=_REPLICA_ID)
            state.join(before)
            raise
        finally:
            self._unsent[actor] = pb.StateUpdate(value=values.value_from_plain(state.data_type.name, state.value))

    def take_updates(self, actor: ActorRef, handle: int) -> list[pb.StateUpdate]:
        """Returns the update that the host needs before the actor's next turn, if any."""
        update = self._unsent.pop(actor, None)
        if update is None:
            return []
        update.actor = handle
        return [update]
