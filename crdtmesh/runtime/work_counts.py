"""Counts of durable work, for gauges, warnings and the web UI.

Every node stores all durable work, so each node's counts cover the whole mesh. They lag if its replica does.
"""

from typing import NamedTuple

from crdtmesh.runtime.address import ActorAddress


class WorkCount(NamedTuple):
    """Counts the durable calls, jobs or messages of one action. Several rows for the same action must be summed.

    Attributes:
        kind: "call", "job" or "message".
        actor: the target; for instances, their template.
        action: the target's action.
        waiting: tasks that are due and have not started.
        delayed: tasks that are not due yet.
        running: tasks that a host is running.
        dead: dead letters.
        oldest_due_ms: due time of the oldest waiting task, in Unix milliseconds; 0 if no task waits.
    """

    kind: str
    actor: ActorAddress
    action: str
    waiting: int = 0
    delayed: int = 0
    running: int = 0
    dead: int = 0
    oldest_due_ms: int = 0


class Lag(NamedTuple):
    """How far a consumer group or a projection is behind one source.

    Attributes:
        actor: the subscriber or the projection.
        source: the group's topics, or the followed actor or template.
        pending: messages or events that it has not processed.
        oldest_ms: when the oldest of them was written, in Unix milliseconds; 0 if that is unknown.
        problem: why the last attempt failed; empty if it did not.
        is_lower_bound: the events of some sources have not been counted yet.
    """

    actor: ActorAddress
    source: str
    pending: int
    oldest_ms: int = 0
    problem: str = ""
    is_lower_bound: bool = False
