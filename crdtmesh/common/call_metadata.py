"""Metadata keys that a node or a host adds to a call. `ONE_CALL` and `NOT_INHERITED` limit which calls inherit them."""

from collections.abc import Container
from typing import Final

from crdtmesh.common.levels import NODE_METADATA, OPERATION_METADATA
from crdtmesh.common.nested_calls import NESTED_METADATA

STREAM_METADATA: Final = "crdtmesh.stream"
"""The key of a call's role in a stream: `open:ID`, `next:ID`, `send:ID`, `done:ID` or `close:ID`."""

HEADERS_METADATA: Final = "crdtmesh.headers"
"""The key of a contract request's headers, as a JSON object. Such a caller accepts response headers and a status."""

WAITING_METADATA: Final = "crdtmesh.waiting"
"""The key of the chain of turns that wait for this call, each identified by its node's run and its number."""

EVENT_METADATA: Final = "crdtmesh.event"
"""Prefix of the keys that describe a history event to a projection: `.place` (sequence number), `.at` (Unix
milliseconds), `.name`, `.action` and `.caller`."""

SKIP_METADATA: Final = f"{EVENT_METADATA}.skip"
"""Makes a node advance a projection's offset past the event of this call without running the handler."""

OMITTED_METADATA: Final = f"{EVENT_METADATA}.omitted"
"""Marks the event of a sourceable actor whose state or metadata was too large to be stored."""

NO_ARGUMENT_METADATA: Final = f"{EVENT_METADATA}.argument_omitted"
"""Marks the event of a call whose argument was too large to be stored."""

VALUE_NEEDED: Final = "event_value_needed"
"""The reason with which a projection's host refuses an event that has no value. The node then skips the event."""

JOB_METADATA: Final = "crdtmesh.job"
"""The key of a job's id. The call is durable, and its result is stored (`crdtmesh.runtime.durable.jobs`)."""

FOLD_METADATA: Final = "crdtmesh.fold"
"""The key of the sequence number up to which a host must fold an actor's events before they are truncated."""

REBUILD_ACTION: Final = "crdtmesh.rebuild"
"""The action by which a host computes an actor's state again from its events. The history records the call."""

MIGRATE_ACTION: Final = "crdtmesh.migrate"
"""The action by which a host rewrites a state in its own format, without a handler and without an event.

Its argument is `{"drop": [FIELD, ...], "dry_run": false}`, and its result `{"changed": true, "dropped": [PATH, ...]}`.
An actor without a stored state returns nothing. Hosts that declare a state's format have it, without listing it.
"""

READ_ACTIONS: Final = frozenset({"get", "Get", "get_state", "getState", "GetState"})
"""Built-in read actions: the node replies with the actor's state. It calls the host only for an outdated state.

If an actor declares any of these names itself, all five lose their built-in meaning for that actor.
"""

INIT_ACTIONS: Final = ("init", "Init", "setup", "Setup")
"""The first of these actions that an actor declares is called on each activation, without a payload.

Only its change to the state is used, and a failure is not reported to any caller.
"""


def init_action_in(actions: Container[str]) -> str | None:
    """Returns the action that is called first on each activation of an actor with these actions, or None."""
    return next((action for action in INIT_ACTIONS if action in actions), None)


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
"""The key of the text that tells a reply action why its job or durable message has failed."""

MESSAGE_METADATA: Final = "crdtmesh.message"
"""The key of the name that the publisher gives a durable message, passed to the publisher's reply action."""

ANSWERED_SEPARATOR: Final = "\x1f"
"""Separates the name of the reply action from the name of the message when both are stored in one string."""

TICK_METADATA: Final = "crdtmesh.tick"
"""The key of a schedule's occurrence, in ISO 8601 in the schedule's time zone. The call may run later than that."""

CALLER_METADATA: Final = "crdtmesh.caller"
"""The key of the client's name, passed from the authenticating node to the node that runs the call."""

CONSUMER_METADATA: Final = "crdtmesh.consumer"
"""The key of the target host of a shared consumer group's message, as the number that its node gave the host."""

CALL_ID_METADATA: Final = "crdtmesh.call-id"
"""The key of the id that a caller gives a durable call, to cancel or replace the call by it."""

CALL_ID_CHARS_MAX: Final = 256

CANCEL_ACTION: Final = "crdtmesh.cancel-call"
"""A durable effect with this action is not a call. It cancels the call that its `CALL_ID_METADATA` names."""

ATTEMPT_METADATA: Final = "crdtmesh.attempt"
"""The key of the number of a task's attempt, from the second attempt on."""

RAISED_METADATA: Final = "crdtmesh.raised"
"""The key of a value that changes whenever a task's handler has raised, but not after a crash. Absent before that."""

SCOPE_METADATA: Final = "crdtmesh.scope"
"""Marks a task of a stateless actor (`sdk.host.call_ids`). Its value tells a job from earlier jobs with the same id."""

STORE_METADATA: Final = "crdtmesh.store"
"""The key of the consistency level at which a client's durable call or job is stored before it is acknowledged."""

EXISTING_METADATA: Final = "crdtmesh.existing"
"""If its value is "true", a call of an instance that does not exist is refused with `UNKNOWN_INSTANCE`."""

UNKNOWN_INSTANCE: Final = "unknown_instance"
"""The reason with which a node refuses a call that has `EXISTING_METADATA`."""

JOB_ANSWERS_METADATA: Final = "crdtmesh.job-answers"
"""Sent with the id of a job that a turn submits: the reply action, which is called with the job's outcome."""

JOB_ENDED_METADATA: Final = "crdtmesh.job-ended"
"""The key of a job's id, passed to its reply action."""

JOB_ERROR_METADATA: Final = "crdtmesh.job-error"
"""The key of a job's failure, passed to its reply action as a `crdtmesh.v1.CallFailure` in JSON."""

VIA_METADATA: Final = "crdtmesh.via"
"""The key of the nodes that have forwarded a call from mesh to mesh. It ends loops, and is not authenticated.

It is also the header in which a forwarding node names itself, once for all calls of its stream.
"""

SITE_METADATA: Final = "crdtmesh.site"
"""The key of the mesh that a call comes from. The sender gives its id, and the endpoint completes it (`sites`)."""

RECEIPT_METADATA: Final = "crdtmesh.receipt"
"""The key of what identifies an attempt of another mesh's durable call (`crdtmesh.runtime.state.receipts`)."""

ONE_CALL: Final = frozenset(
    {
        ATTEMPT_METADATA,
        CALL_ID_METADATA,
        CALLER_METADATA,
        STREAM_METADATA,
        HEADERS_METADATA,
        WAITING_METADATA,
        JOB_METADATA,
        JOB_ENDED_METADATA,
        JOB_ERROR_METADATA,
        FAILURE_METADATA,
        MESSAGE_METADATA,
        TICK_METADATA,
    }
)
"""The keys that apply to a single call. Pipes and forwards inherit them; effects do not."""

NOT_INHERITED: Final = frozenset(
    {
        OPERATION_METADATA,
        NODE_METADATA,
        CONSUMER_METADATA,
        EXISTING_METADATA,
        JOB_ANSWERS_METADATA,
        NESTED_METADATA,
        RAISED_METADATA,
        RECEIPT_METADATA,
        SCOPE_METADATA,
        SITE_METADATA,
        STORE_METADATA,
        VIA_METADATA,
    }
)
"""The keys that neither effects nor pipes and forwards inherit: the next call is another operation, on any node."""

JOB_ID_CHARS_MAX: Final = 128
"""The longest id of a job, which is also its operation id."""

JOB_DURATION_MS_MAX: Final = 10 * 366 * 86_400_000
"""The longest timeout of a job, and the longest time for which its result is stored."""

JOB_TTL_METADATA: Final = "crdtmesh.job-ttl"
"""Sent with a job's id: how many milliseconds the job's result is kept."""

JOB_PRIORITY_METADATA: Final = "crdtmesh.job-priority"
"""Sent with a job's id: an integer. Among the waiting jobs of one action, a higher priority starts first."""

JOB_PRIORITY_MAX: Final = 1_000_000
"""The largest absolute value of a priority."""

JOB_NEW_METADATA: Final = "crdtmesh.job-new"
"""Repeats a job's id if that id is random and was never sent before, which means that no node has the job yet."""

JOB_DUE_METADATA: Final = "crdtmesh.job-due"
"""Sent with the id of a job that a turn submits: the job's due time in Unix ms. The submission is not delayed."""

JOB_TIMEOUT_METADATA: Final = "crdtmesh.job-timeout"
"""Sent with a job's id: the job's timeout in milliseconds, counted from its start."""
