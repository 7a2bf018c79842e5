"""The actors of one host stream: the numbers (handles) by which the node names them, their records and their states."""

from collections.abc import Mapping, Sequence

from crdtmesh.crdts.errors import CrdtError
from crdtmesh.sdk.actors.system import System
from crdtmesh.sdk.host.copies.hosted_actor import HostedActor, OpaqueChange, Route, Turn
from crdtmesh.sdk.host.copies.state_changes import StateChange, decode_change
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2 as pb


class StreamError(Exception):
    """The node violated the stream protocol. The session ends, and a new one starts."""


class HostedActors:
    """Resolves the handles of one stream, and applies the node's state updates and passivations.

    Args:
        system: the declared actors.
        users: the objects of the actor classes, by actor name.

    Attributes:
        records: the active actors.
        actions, type_urls: the names, by handle.
        routes: a cache that `Turns` fills, keyed by `actor << 16 | action`. Outdated routes are removed here.
    """

    def __init__(self, system: System, users: Mapping[str, object]) -> None:
        self.records: dict[ActorRef, HostedActor] = {}
        self.actions: dict[int, str] = {}
        self.type_urls: dict[int, str] = {0: ""}
        self.routes: dict[int, Route] = {}
        self._system = system
        self._users = users
        # By handle. The value is a bare `ActorRef` if the handle is new, or the actor was passivated.
        self._actors: dict[int, HostedActor | ActorRef] = {}

    def bind(self, bindings: Sequence[pb.Binding]) -> None:
        """Records new handles, which may replace earlier ones."""
        for binding in bindings:
            target = binding.WhichOneof("target")
            if target == "actor":
                actor = binding.actor
                self._actors[binding.handle] = ActorRef(actor.system, actor.name, actor.parent)
            elif target == "action":
                self.actions[binding.handle] = binding.action
            elif target == "type_url":
                self.type_urls[binding.handle] = binding.type_url
        self.routes.clear()

    def record(self, handle: int) -> HostedActor | ActorRef | None:
        """Returns the record of the actor that the node refers to by this number, and creates it if necessary.

        Returns the `ActorRef` instead if this host does not declare the actor, and None if the handle is unknown.
        """
        ref = self._actors.get(handle)
        if not isinstance(ref, ActorRef):
            return ref
        record = self.records.get(ref)
        if record is None:
            spec = self._system.actors.get(ref.parent or ref.name)
            if spec is None:
                return ref
            # A named actor's object is created once and reused after reconnects. An instance gets its object at its
            # first turn, and loses it with its record. So does a template that is called by its own name.
            record = self.records[ref] = HostedActor(spec, ref, None if ref.parent else self._users.get(spec.name))
        self._actors[handle] = record
        return record

    def release(self, handle: int) -> list[int]:
        """Passivates an actor: drops the copy of its state, and for a template's instance also its object.

        The node sends the full state again before the next turn. Returns the queued turns that were dropped.
        """
        found = self._actors.get(handle)
        # The node reuses handles, so an actor may have a record from before it got this handle.
        record = self.records.get(found) if isinstance(found, ActorRef) else found
        if record is None:
            return []
        record.forget()
        dropped = [item.turn for item in record.queue if isinstance(item, Turn)]
        if record.ref.parent or record.is_busy:
            # If the actor is busy, the node has abandoned its running and queued turns. Drop the record, so that new
            # turns do not wait for the stuck turn.
            record.queue.clear()
            self.records.pop(record.ref, None)
            self._actors[handle] = record.ref
            for action in self.actions:
                self.routes.pop(handle << 16 | action, None)
        return dropped

    def take_state(self, update: pb.StateUpdate) -> None:
        """Applies a state update, or queues it if the actor is busy.

        Raises:
            StreamError: the update does not match the actor's state.
        """
        record = self.record(update.actor)
        if isinstance(record, HostedActor) and record.opaque is not None and update.WhichOneof("update") == "opaque":
            self._apply(record, OpaqueChange(update.opaque))
            return
        if not isinstance(record, HostedActor) or record.state is None:
            raise StreamError(f"a state came for actor handle {update.actor}, which has no state of that kind here")
        if update.HasField("value") and (type_name := update.value.type) != record.state.type_name:
            raise StreamError(f"expected a {record.state.type_name} for {record.spec.name}, got a {type_name!r:.64}")
        try:
            self._apply(record, decode_change(update))
        except (ValueError, CrdtError) as error:
            raise StreamError(f"state of {record.spec.name}: {error}") from None

    def _apply(self, record: HostedActor, change: StateChange | OpaqueChange) -> None:
        if record.is_busy:
            record.queue.append(change)
        else:
            record.apply(change)
