"""Decides whether a write that was concurrent with a client's deletion creates its instance again.

A call's write does, like a call after the deletion. That of a timer, a subscription or a projection does not, because
an instance that they keep busy could otherwise never be deleted.
"""

from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.definition import DEFAULT_ACTION
from crdtmesh.runtime.model.objects import Activation


def was_written_by_call(activation: Activation) -> bool:
    """Whether the last turn of an activation that has changed its state was a call."""
    definition = activation.definition
    subscribed = [each.action or DEFAULT_ACTION for each in definition.channels]
    triggered = {*dict(definition.timers), *dict(definition.crons), *subscribed}
    return not definition.follows and activation.written_action not in {"", definition.init_action, *triggered}


def has_state_from_call(replica: Replica, activation: Activation) -> bool:
    """Whether an instance has a state, and a call would be the reason if that state outlasts a deletion."""
    entry = None if activation.key is None else replica.peek(activation.key)
    if entry is None or not was_written_by_call(activation):
        return False
    definition = activation.definition
    is_triggered_elsewhere = not activation.asks_majority and (definition.is_timed or bool(definition.channels))
    return not is_triggered_elsewhere or entry.version == activation.written_version
