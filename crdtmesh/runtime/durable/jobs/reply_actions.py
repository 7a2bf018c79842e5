"""Reply actions: reports a job's outcome to the actor that submitted it, by a durable call.

Each submission with a reply action adds a `ReplyTo` to the job's record. It is not stored with the job's argument,
because a job can end at a node that lacks the argument, and several actors can submit the same id. The event that makes
an outcome final also stores the call and marks the `ReplyTo` as answered. A node that finds an unanswered `ReplyTo` in
a finished job stores the call itself. Copies of a call have the same operation id, so a stateful actor applies one.

A submission that fails or is dropped never becomes a job, and is answered by `answer_submission`.
"""

import json
from collections.abc import Mapping
from hashlib import blake2b
from typing import Any, Final, NamedTuple

from crdtmesh.common.call_metadata import (
    FAILURE_METADATA,
    JOB_ANSWERS_METADATA,
    JOB_ENDED_METADATA,
    JOB_ERROR_METADATA,
    JOB_METADATA,
    trace_context,
)
from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.durable_calls import CALL_TYPE, JOB_PREFIX
from crdtmesh.replication.update import Part
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import MESH_SYSTEM
from crdtmesh.runtime.durable.calls.scheduled_calls import ScheduledCalls
from crdtmesh.runtime.durable.jobs.records import Ending, Job
from crdtmesh.runtime.durable.tasks.retry import reason_of
from crdtmesh.runtime.durable.tasks.task import FORCED_NOTE, ScheduledCall
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.messages import NO_PAYLOAD, CallFailure
from crdtmesh.runtime.refusals import for_caller
from crdtmesh.runtime.state.ancestry import Parent, ancestry_in
from crdtmesh.runtime.state.durable_calls import NO_DELAY_MARK, DurableCall, stored_call

REPLY_TO: Final = "reply:"
"""The prefix of the keys in a job's record that hold a `ReplyTo`."""

REPLIES_MAX: Final = 64
"""The most submissions with a reply action that share one job. Each gets its own copy of a result of up to 1 MiB."""


class ReplyTo(NamedTuple):
    """The actor and action that get a job's outcome.

    Attributes:
        key: its key in the job's record, which is the same for every attempt of one submission.
        generation: the first `Job.generation` that is not answered yet. A retried dead letter is answered again.
    """

    key: str
    actor: ActorAddress
    action: str
    generation: int = 0

    @property
    def operation(self) -> Operation:
        """The map operation that stores it in the job's record."""
        return Operation("put", (self.key, [*self.actor, self.action, self.generation]))


def requested_reply(metadata: Mapping[str, str], caller: ActorAddress | None) -> ReplyTo | None:
    """Returns the reply that an outbox call asks for; None unless it submits a job with a reply action."""
    action = metadata.get(JOB_ANSWERS_METADATA)
    if not action or caller is None or JOB_METADATA not in metadata:
        return None
    submission = "\0".join((*caller, action, metadata[JOB_METADATA], metadata.get(OPERATION_METADATA, "")))
    return ReplyTo(REPLY_TO + blake2b(submission.encode(), digest_size=16).hexdigest(), caller, action)


def replies_in(record: Mapping[str, Any]) -> tuple[ReplyTo, ...]:
    """Decodes the reply actions in a job's record, skipping malformed ones."""
    found: list[ReplyTo] = []
    for key, value in record.items():
        match value:
            case (str(system), str(name), str(parent), str(action), int(generation)) if key.startswith(REPLY_TO):
                found.append(ReplyTo(key, ActorAddress(system, name, parent), action, generation))
    return tuple(sorted(found))


def unanswered(replies: tuple[ReplyTo, ...], job: Job) -> list[ReplyTo]:
    """Returns the reply actions that are still owed the outcome of a job, which must have ended."""
    return [each for each in replies if each.generation <= job.generation and job.ending is not None]


def answer(reply: ReplyTo, job: Job, now_ms: int, job_call: ScheduledCall | None = None) -> tuple[Operation, Part]:
    """Returns the operation that marks a reply as answered, and its durable call in the shard of the job's record.

    The reply continues the trace of `job_call`, if the job's call is still stored.
    """
    assert job.ending is not None
    name = f"{reply.key}-{job.generation}"
    suffix = ""
    if (own := ancestry_in(job.id)) is not None:  # each side of a partition may have its own copy of the job
        suffix = Parent(own.pin, own.born_ms).suffix(name, "failed" if job.failure else "")
    stored = _call(reply, name, job.id, job.actor, job.ending, job_call)
    call = DurableCall(now_ms, name + suffix + NO_DELAY_MARK, stored)
    answered = reply._replace(generation=job.generation + 1)
    return answered.operation, call.part(EntryKey(MESH_SYSTEM, JOB_PREFIX + job.id, CALL_TYPE))


def answer_submission(kernel: Kernel, calls: ScheduledCalls, task: ScheduledCall, failure: CallFailure) -> None:
    """Reports a failure to the reply action of a submission that is about to be removed. Ignores other tasks.

    Raises:
        ReplicationError: the node is read-only.
    """
    reply = requested_reply(task.metadata, task.caller)
    if reply is not None:
        call = _call(reply, reply.key, task.metadata[JOB_METADATA], task.actor, failure, task)
        # All copies of a submission share one reply. A retried dead letter that fails again gets a new one.
        own = None if FORCED_NOTE in task.about.notes else task.ancestry
        suffix = "" if own is None else Parent(own.pin, own.born_ms).suffix(reply.key)
        calls.add(kernel.agreed_ms, call, wall_ms=kernel.wall_ms, now_ms=kernel.agreed_ms, suffix=suffix)


def _call(
    reply: ReplyTo, operation_id: str, job: str, worker: ActorAddress, ending: Ending, cause: ScheduledCall | None
) -> PlainValue:
    metadata = {OPERATION_METADATA: operation_id, JOB_ENDED_METADATA: job}
    if cause is not None:
        metadata.update(trace_context(cause.metadata))
    if isinstance(ending, CallFailure):
        failure = for_caller(ending)
        metadata[FAILURE_METADATA] = reason_of(ending)
        metadata[JOB_ERROR_METADATA] = json.dumps(
            {"code": failure.code, "outcome": failure.outcome, "message": failure.message, "refusal": failure.refusal}
        )
        return stored_call(reply.actor, reply.action, NO_PAYLOAD, b"", metadata, worker)
    type_url, payload = ending
    return stored_call(reply.actor, reply.action, type_url, payload, metadata, worker)
