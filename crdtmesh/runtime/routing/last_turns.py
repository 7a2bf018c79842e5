"""Lets the running turns of a leaving host call its actors, if those have no other host.

Such a host has withdrawn its actors, so all other calls go elsewhere or fail. It stays only until those turns have
ended, which later calls cannot prolong.
"""

from crdtmesh.common.call_metadata import WAITING_METADATA
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.model.objects import Host, Turn
from crdtmesh.runtime.origins import Origin
from crdtmesh.runtime.turns.replies.waiting_turns import waiting_turn


def running_turns(host: Host) -> set[int]:
    """Returns the numbers of a host's turns in flight, without jobs."""
    activations = host.activations.values()
    return {turn.number for each in activations for turn in [*each.in_flight, *each.overlapping.values()]}


def admits(kernel: Kernel, host: Host, turn: Turn) -> bool:
    """Whether one of a host's last turns waits for this nested call or route, which then counts as one of them."""
    if turn.origin is Origin.ROUTE and turn.caller is not None and turn.caller.is_node:
        is_awaited = -turn.id in host.last_turns  # `RouteRunner` names a route after the turn that passes it on
    else:
        chain = [waiting_turn(kernel, each) for each in turn.metadata.get(WAITING_METADATA, "").split()]
        is_awaited = any(each is not None and each.number in host.last_turns for each in chain)
    if is_awaited:
        host.last_turns.add(turn.number)
    return is_awaited
