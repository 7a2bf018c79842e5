"""Checks that an action may call `ctx.delete()`. The node has the same rules (`runtime.turns.deletions`)."""

from __future__ import annotations

from crdtmesh.common.call_metadata import init_action_in
from crdtmesh.sdk.actors.opaque import OpaqueType
from crdtmesh.sdk.actors.specs import ActorSpec
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.wire.tags import PLACEMENT_TAG, WRITE_TAG


def check_deletion(spec: ActorSpec, ref: ActorRef, action: str) -> None:
    """Raises TypeError if this action of this actor cannot delete it."""
    if not ref.parent:
        cause = "it is not an instance of a template"
    elif not isinstance(spec.state, OpaqueType):
        cause = "it has no single-writer state, such as a dataclass or dict"
    elif PLACEMENT_TAG in spec.settings or spec.settings.get(WRITE_TAG) == "local":
        cause = "it writes its state without a majority"
    elif spec.has_history or any(each.follows for each in spec.actions.values()):
        cause = "it has a history or is a projection"
    elif action == init_action_in(spec.actions):
        cause = f"{action} is its init action"
    else:
        return
    raise TypeError(f"ctx.delete: actor {ref} cannot delete itself, because {cause}; a client can, by `delete`")
