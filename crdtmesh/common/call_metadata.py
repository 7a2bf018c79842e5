"""Metadata that a node or a host adds to one call. Pipes and forwards pass them on; effects don't have them."""

from typing import Final

from crdtmesh.common.levels import NODE_METADATA, OPERATION_METADATA

STREAM_METADATA: Final = "crdtmesh.stream"
"""The key of a call's role in a stream: `open:ID`, `next:ID`, `send:ID`, `done:ID` or `close:ID`."""

HEADERS_METADATA: Final = "crdtmesh.headers"
"""The key of the headers of a contract's request, as a JSON object. Its caller takes headers and a status, too."""

WAITING_METADATA: Final = "crdtmesh.waiting"
"""The key of the turns that wait for a call, which one of them has made: each as the run of its node and its number."""

EVENT_METADATA: Final = "crdtmesh.event"
"""So begin the keys of the facts that a follower gets beside an event's content: `.place`, `.at` in Unix milliseconds,
`.name`, `.action` and `.caller`."""

SKIP_METADATA: Final = f"{EVENT_METADATA}.skip"
"""Makes a node advance a projection's offset past the event of this call without running the handler."""

OMITTED_METADATA: Final = f"{EVENT_METADATA}.omitted"
"""Marks the event of a sourceable actor whose state or metadata was too large to be stored."""

JOB_METADATA: Final = "crdtmesh.job"
"""The key of the id of a job: the call is kept, and so is its answer (`crdtmesh.runtime.durable.jobs`)."""

FOLD_METADATA: Final = "crdtmesh.fold"
"""The key of the place up to which a host is to fold the events of an actor, which are then cut."""

UPCAST_ACTION: Final = "crdtmesh.upcast"
"""The action by which a host converts stored events to their present classes: a `HistoryResponse` in and out."""

CHECK_EVENTS_ACTION: Final = "crdtmesh.check-events"
"""The action by which a projection's host tries its upcasters before a rebuild.

Its argument is a `HistoryResponse` in which each event has the handler as `action` and the source as `caller`. It
returns the first failure as text, or an empty string.
"""

FORCE_METADATA: Final = "crdtmesh.force"
"""Makes a rebuild proceed although it loses changes that no event accounts for."""

INEXACT_BASE: Final = "inexact:"
"""Prefix of the type URL of a base snapshot that lacks changes. It stands alone if no snapshot could be stored."""

FAILURE_METADATA: Final = "crdtmesh.failure"
"""The key of how a listener failed to take a kept message, for the publisher's action that is told of answers."""

MESSAGE_METADATA: Final = "crdtmesh.message"
"""The key of the name that the publisher gives a kept message, for the publisher's action that is told of answers."""

ANSWERED_SEPARATOR: Final = "\x1f"
"""Between the name of that action and that of the message, where both are one text."""

TICK_METADATA: Final = "crdtmesh.tick"
"""The key of the time that a call of a schedule is for, in ISO 8601 by the schedule's zone; it may run later."""

CALLER_METADATA: Final = "crdtmesh.caller"
"""The key of the name of a client, on its way from the node that let it in to the one that runs its call."""

CONSUMER_METADATA: Final = "crdtmesh.consumer"
"""The key of the host that a message of a shared consumer group is for, as its node numbers the hosts."""

CALL_ID_METADATA: Final = "crdtmesh.call-id"
"""The key of the id that a caller gives a durable call, to cancel or replace the call by it."""

CALL_ID_CHARS_MAX: Final = 256

CANCEL_ACTION: Final = "crdtmesh.cancel-call"
"""A durable effect with this action is not a call. It cancels the call that its `CALL_ID_METADATA` names."""

ATTEMPT_METADATA: Final = "crdtmesh.attempt"
"""The key of the number of a task's attempt, from the second attempt on."""

ONE_CALL: Final = frozenset(
    {
        ATTEMPT_METADATA,
        CALL_ID_METADATA,
        CALLER_METADATA,
        STREAM_METADATA,
        HEADERS_METADATA,
        WAITING_METADATA,
        JOB_METADATA,
        FAILURE_METADATA,
        MESSAGE_METADATA,
        TICK_METADATA,
    }
)
"""All of them."""

NOT_INHERITED: Final = frozenset({OPERATION_METADATA, NODE_METADATA, CONSUMER_METADATA})
"""The keys that neither effects nor pipes and forwards inherit: the next call is another operation, on any node."""

JOB_TTL_METADATA: Final = "crdtmesh.job-ttl"
"""With the id of a job: for how many milliseconds its answer is kept."""

JOB_PRIORITY_METADATA: Final = "crdtmesh.job-priority"
"""With the id of a job: an integer. Among the waiting jobs of one action, a higher priority starts first."""

JOB_PRIORITY_MAX: Final = 1_000_000
"""The largest absolute value of a priority."""

JOB_NEW_METADATA: Final = "crdtmesh.job-new"
"""With the id of a job: the id again, if it is random and was never sent before, so that no other node can have it."""

JOB_DUE_METADATA: Final = "crdtmesh.job-due"
"""With the id of a job that a turn submits: its due time in Unix milliseconds. The submission itself is due at once."""

JOB_TIMEOUT_METADATA: Final = "crdtmesh.job-timeout"
"""With the id of a job: how many milliseconds it may take from its beginning on."""
