"""The kinds of failure with which the delivery of an event to a projection can end, and what is remembered of one."""

from typing import Final, NamedTuple

from crdtmesh.common.call_metadata import VALUE_NEEDED
from crdtmesh.common.retry_policy import ATTEMPTS_MAX, RetryPolicy
from crdtmesh.runtime.durable.projections.lanes import Task
from crdtmesh.runtime.durable.tasks.retry import Defaults
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import NOOP_URL, CallFailure
from crdtmesh.runtime.refusals import refusal_reason
from crdtmesh.runtime.state.history.events import Event

# The default retry policy of a projection's handler. An event is retried forever and never becomes a dead letter,
# because the later events of the same actor must not be applied before it.
EVENT_DEFAULTS: Final = Defaults(RetryPolicy(ATTEMPTS_MAX, 1_000, 5_000, 0.0), retries_errors=True)

# Errors after which an immediate retry may succeed: the projection's offset has changed since it was read, or its
# mailbox was full.
RETRIED_AT_ONCE: Final = frozenset({ErrorCode.UNDONE, ErrorCode.MAILBOX_FULL})

# Failures that leave the host and its copy of the state intact, so that the other turns in flight are not affected.
CONTAINED: Final = frozenset({ErrorCode.HANDLER_ERROR, ErrorCode.UNKNOWN_ACTION})


class Problem(NamedTuple):
    """Why a projection's handler makes no progress with the events of one followed actor.

    Attributes:
        reason: for operators; empty while the events are only retried at once.
        event: the history generation and sequence number of the event that fails; None if the event is not the cause.
        attempts: how often it has failed.
        retry_ns: the monotonic time of the next attempt.
        skip_cause: why the event is to be skipped; empty if it is not.
        is_harmful: the failure may have failed other turns in flight too, as a crash of the host does.
    """

    reason: str
    event: tuple[int, int] | None = None
    attempts: int = 0
    retry_ns: int = 0
    skip_cause: str = ""
    is_harmful: bool = False


def needs_value(task: Task, event: Event, failure: CallFailure) -> bool:
    """Returns whether a handler has failed because an event has no value.

    Spawn's SDKs cannot say so, but each of their handlers is declared for the state of its source.
    """
    if event.type_url not in ("", NOOP_URL) or failure.code is not ErrorCode.HANDLER_ERROR:
        return False
    return bool(task.following.follow.routes) or refusal_reason(failure) == VALUE_NEEDED
