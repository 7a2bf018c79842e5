"""Runs handlers on a stored opaque state, as a newly started host does."""

from crdtmesh.sdk.host.copies.opaque_copy import OpaqueCopy
from crdtmesh.sdk.stored_states.opaque import OpaqueType
from crdtmesh.wire.gen.spawn.actors import actor_pb2


def after_turns(kind, stored, *handlers):
    """Returns the stored type URL and bytes after one turn per handler. A handler may return a new state."""
    copy = OpaqueCopy(OpaqueType(kind), stored)
    copy.load(actor_pb2.ActorState(state={"type_url": stored[0], "value": stored[1]}))
    for handler in handlers:
        state, tags = copy.begin()
        result = handler(state)
        if change := copy.change(state if result is None else result, tags):
            stored = change.state.type_url, change.state.value
        copy.commit()
    return stored
