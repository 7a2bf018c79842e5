"""`Actors.Job`: the state of a job, for any caller that may call its action."""

from __future__ import annotations

from typing import Final

from crdtmesh.edge.access import Access, current, is_operator
from crdtmesh.edge.grpc_api.calls.errors import failure_to_proto
from crdtmesh.edge.grpc_api.calls.failures import Failed, done
from crdtmesh.edge.unary_calls import PendingCalls
from crdtmesh.engine.engine import Engine
from crdtmesh.runtime.durable.jobs.records import Job
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.runtime.refusals import for_caller
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2
from crdtmesh.wire.gen.spawn.actors import actor_pb2

WAIT_MS_MAX: Final = 60_000

# How long to wait for an unknown job id, because the job may have been submitted at another node a moment ago.
REPLICATION_WAIT_MS: Final = 1_000

# How long one request waits for a cancellation to be confirmed. Clients then ask again, until their own timeout.
CANCEL_WAIT_MS: Final = 4_000


async def job_state(
    engine: Engine, pending: PendingCalls, access: Access, request: actors_pb2.JobRequest
) -> actors_pb2.JobState:
    """Returns the state of a job. The request may first cancel the job, or wait for a change or for its end."""
    jobs = engine.runtime.jobs
    if jobs.find(request.id) is None and not request.at_once:
        await pending.job_changed(request.id, "", timeout_ms=REPLICATION_WAIT_MS, is_long_poll=True)
    job = _known(jobs.find(request.id), request.id)
    forbidden = access.check_call(job.actor, job.action, None, engine.runtime.instances.template_of)
    if forbidden is not None:
        raise Failed(forbidden.code, forbidden.reason)
    wait_ms = min(request.wait_ms, WAIT_MS_MAX)
    if request.cancel:
        if engine.woken().jobs.cancel(job.id):
            await await_cancellation(pending, job.id)
    elif wait_ms and (not job.is_final if request.until_end else job.version == request.seen):
        seen = None if request.until_end else job.version
        reply = await pending.job_changed(job.id, seen, timeout_ms=wait_ms, is_long_poll=True)
        if not isinstance(reply, CallFailure) or reply.code is not ErrorCode.TIMEOUT:
            done(reply)
    job = _known(jobs.find(job.id), job.id)
    await engine.committed()
    return _to_proto(job)


async def await_cancellation(pending: PendingCalls, job: str) -> None:
    """Waits until a job that is being cancelled has a final outcome.

    Raises:
        Failed: there is none yet. The outcome is unknown, because the cancellation may still take effect.
    """
    reply = await pending.job_changed(job, None, timeout_ms=CANCEL_WAIT_MS)
    if isinstance(reply, CallFailure):
        message = reply.message
        if reply.code is ErrorCode.TIMEOUT:
            message = f"job {job!r} is not cancelled yet: a majority of the voters, or its node, is unreachable"
        done(reply._replace(outcome=Outcome.UNKNOWN, message=message))


def _known(job: Job | None, name: str) -> Job:
    if job is None:
        # The SDKs recognise an unknown id by the words "is not known here".
        message = f"job {name!r:.140} is not known here: it was never submitted, or its result has expired"
        raise Failed(ErrorCode.INVALID_REQUEST, message)
    return job


def _to_proto(job: Job) -> actors_pb2.JobState:
    system, name, parent = job.actor
    state = actors_pb2.JobState(
        id=job.id,
        actor=actor_pb2.ActorId(system=system, name=name, parent=parent),
        action=job.action,
        phase=job.phase.value,
        node=job.node,
        fraction=job.run.fraction,
        text=job.run.text,
        version=job.version,
        attempt=job.attempt,
    )
    if job.answer is not None and job.answer[0]:
        state.answer.type_url, state.answer.value = job.answer
    if job.failure is not None:
        state.failure.CopyFrom(failure_to_proto(for_caller(job.failure)))
        state.traceback = job.traceback if job.traceback and is_operator(current()) else ""
    return state
