"""Counts the calls of each declared action, with their errors and durations, for the node's metrics.

A call is counted once in the mesh, by the node at which it runs or fails. Only a host's declaration creates a record,
so callers cannot add one by inventing a name.
"""

from bisect import bisect_left
from typing import Final

from crdtmesh.common.action_counts import BOUNDS_NS, ActionCounts
from crdtmesh.runtime.definition import ActorDefinition
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.model.objects import Turn
from crdtmesh.runtime.origins import QUEUED
from crdtmesh.runtime.registry.host_names import HostNames

# An action that is called has about 20 series. Some applications declare a named actor for each of their customers, so
# further actions are not counted.
ACTIONS_MAX: Final = 1_024


class ActionStats:
    """The totals of the actions that this node's hosts have declared since it started.

    Attributes:
        counts: by system, and by the stored names of the actor or template and of the action.
    """

    def __init__(self) -> None:
        self.counts: Final[dict[tuple[str, str, str], ActionCounts]] = {}

    def declare(self, definition: ActorDefinition, names: HostNames) -> None:
        """Starts counting the actions of an actor. They are reported under the names that its host uses."""
        address = definition.address
        for action in sorted(definition.actions):
            key = address.system, address.name, action
            labels = address.system, names.actor(address).name, names.action(address, action)
            if key in self.counts:
                self.counts[key].labels = labels
            elif len(self.counts) < ACTIONS_MAX and not action.startswith("crdtmesh."):
                self.counts[key] = ActionCounts(labels)

    def failed(self, turn: Turn, code: ErrorCode, now_ns: int) -> None:
        """Counts a failure, unless a peer had the call, or it is stored work that merely waits for another host."""
        is_postponed = code is ErrorCode.NO_HOST and turn.origin in QUEUED
        if turn.peer is None and not is_postponed:
            self.add(turn, code.name.lower(), now_ns)

    def add(self, turn: Turn, error: str, now_ns: int) -> None:
        """Counts a call's first outcome; `error` is empty for a success. A turn may still end after its timeout."""
        system, name, template = turn.actor
        counts = self.counts.get((system, template or name, turn.action))
        if counts is None or turn.is_counted:
            return
        turn.is_counted = True
        counts.outcomes[error] += 1
        if turn.queued_ns:
            duration_ns = now_ns - turn.queued_ns
            counts.durations[bisect_left(BOUNDS_NS, duration_ns)] += 1
            counts.total_ns += duration_ns
