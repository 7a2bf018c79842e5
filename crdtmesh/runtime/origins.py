"""What a call is. On the wire this is spread over marker keys and flags, which only `origin_of` interprets."""

import enum
from typing import Final

from crdtmesh.common.call_metadata import (
    CONSUMER_METADATA,
    JOB_METADATA,
    RECEIPT_METADATA,
    WAITING_METADATA,
)
from crdtmesh.common.levels import OPERATION_METADATA, ROUTE_ID_PREFIX, TASK_ROUTE_ID_PREFIX
from crdtmesh.replication.state.entries.operation_ids import IdSource
from crdtmesh.runtime.messages import CallExtra
from crdtmesh.runtime.state.history.offsets import delivery_in


class Origin(enum.Enum):
    """Why a call is made, which decides who waits for it and who retries it."""

    PLAIN = enum.auto()
    """A client's call, or an effect or message that is not stored."""
    NESTED = enum.auto()
    """A call that a running handler makes and waits for."""
    ROUTE = enum.auto()
    """A pipe or forward. The first actor has already run."""
    TASK = enum.auto()
    """An attempt of a durable call or message, which its sender retries."""
    JOB = enum.auto()
    """An attempt of a job, or a client's submission of one."""
    EVENT = enum.auto()
    """The delivery of a history event to a projection."""


ATTEMPTS: Final = (Origin.TASK, Origin.JOB)
"""The origins of calls whose attempts are counted, and which end as dead letters."""

QUEUED: Final = (Origin.TASK, Origin.JOB, Origin.EVENT)
"""The origins of calls that are stored. No caller waits for them, so they can wait for another release."""

ROUTE_ID_PREFIXES: Final = {
    IdSource.TASK: TASK_ROUTE_ID_PREFIX,
    IdSource.JOB: f"{ROUTE_ID_PREFIX}job-",
    IdSource.NESTED: f"{ROUTE_ID_PREFIX}call-",
}
"""A route's operation id names the window in which the target keeps it. That is never the window of clients' ids."""


def route_id_source(operation_id: str) -> IdSource:
    """Returns the window that a route's operation id names."""
    for source, prefix in ROUTE_ID_PREFIXES.items():
        if operation_id.startswith(prefix):
            return source
    return IdSource.NESTED


def origin_of(extra: CallExtra) -> Origin:
    """Returns the origin of a call with these optional fields. A call without any is `PLAIN`."""
    metadata = extra.metadata
    if extra.hops:  # checked first, because a route inherits the marks of a job or a nested call
        return Origin.ROUTE
    if extra.is_durable or CONSUMER_METADATA in metadata:  # a peer's message arrives without `is_durable`
        return Origin.TASK
    if JOB_METADATA in metadata:
        return Origin.JOB
    if OPERATION_METADATA in metadata and delivery_in(metadata[OPERATION_METADATA]) is not None:
        return Origin.EVENT
    if WAITING_METADATA in metadata:
        return Origin.NESTED
    # A peer's message that names no consumer shows only by its tag that it is stored. A site's call has a tag too.
    return Origin.TASK if extra.work.owner and RECEIPT_METADATA not in metadata else Origin.PLAIN
