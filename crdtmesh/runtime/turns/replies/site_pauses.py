"""The receiving side of a pause for other meshes' durable calls.

Only its sender stores such a call, so it is refused with a transient error, which costs no attempt in any version. The
refusal says how far the pause extends, so that the sender can hold back its other calls
(`durable.delivery.sites.remote_pauses`).
"""

from typing import Final, NamedTuple

from crdtmesh.common.call_metadata import RECEIPT_METADATA
from crdtmesh.runtime.address import declared_as
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.kernel.pauses import Pauses
from crdtmesh.runtime.messages import CallFailure, not_applied
from crdtmesh.runtime.model.objects import Turn
from crdtmesh.runtime.refusals import refusal_value, refused

_PAUSED: Final = "paused"


class Extent(NamedTuple):
    """What a pause covers besides the refused call. It has no names, because the sender may use earlier ones."""

    all_actions: bool
    all_instances: bool


def pause_refusal(pauses: Pauses, turn: Turn) -> CallFailure | None:
    """Returns the failure of a turn that runs another mesh's durable call and is paused; None for any other turn."""
    if not pauses.since_ms or RECEIPT_METADATA not in turn.metadata:
        return None
    holding = pauses.holding(turn.actor, turn.action)
    if not holding:
        return None
    of_template = pauses.holding(declared_as(turn.actor), turn.action) if turn.actor.parent else []
    extents = [Extent(not each.action, each in of_template) for each in holding]
    extent = max(extents)
    message = f"{turn.action} of actor {turn.actor} is paused in its cluster, until crdtmesh calls resume there"
    failure = not_applied(ErrorCode.LIMIT_REACHED, message)
    return refused(failure, _PAUSED, all_actions=extent.all_actions, all_instances=extent.all_instances)


def extent_in(failure: CallFailure) -> Extent | None:
    """Returns the extent of a `pause_refusal`; None for any other failure."""
    if failure.code is not ErrorCode.LIMIT_REACHED:
        return None  # a handler may refuse with any reason
    all_actions = refusal_value(failure, _PAUSED, "all_actions")
    if not isinstance(all_actions, bool):
        return None
    return Extent(all_actions, refusal_value(failure, _PAUSED, "all_instances") is True)
