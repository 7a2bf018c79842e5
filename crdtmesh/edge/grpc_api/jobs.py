"""`Actors.Job`: the state of a job, for any caller that may call its action."""

from __future__ import annotations

from typing import Final

from crdtmesh.edge.access import Access
from crdtmesh.edge.grpc_api.errors import failure_to_proto
from crdtmesh.edge.grpc_api.failures import Failed, done
from crdtmesh.edge.unary_calls import PendingCalls
from crdtmesh.engine.engine import Engine
from crdtmesh.runtime.durable.jobs.records import Job
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.runtime.refusals import told
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2
from crdtmesh.wire.gen.spawn.actors import actor_pb2

WAIT_MS_MAX: Final = 60_000

# A job may have been submitted at another node a moment ago.
REPLICATION_WAIT_MS: Final = 1_000


async def job_state(
    engine: Engine, pending: PendingCalls, access: Access, request: actors_pb2.JobRequest
) -> actors_pb2.JobState:
    """A job as it is, or as soon as it is another than the caller knows."""
    jobs = engine.runtime.jobs
    if jobs.find(request.id) is None:
        await pending.job_changed(request.id, "", timeout_ms=REPLICATION_WAIT_MS)
    job = _known(jobs.find(request.id), request.id)
    forbidden = access.check_call(job.actor, job.action, None, engine.runtime.instances.template_of)
    if forbidden is not None:
        raise Failed(forbidden.code, forbidden.reason)
    if request.cancel:
        engine.woken().jobs.cancel(job.id)
    elif request.wait_ms and job.version == request.seen:
        reply = await pending.job_changed(job.id, job.version, timeout_ms=min(request.wait_ms, WAIT_MS_MAX))
        if not isinstance(reply, CallFailure) or reply.code is not ErrorCode.TIMEOUT:
            done(reply)
    job = _known(jobs.find(job.id), job.id)
    await engine.committed()
    return _to_proto(job)


def _known(job: Job | None, name: str) -> Job:
    if job is None:
        words = f"job {name!r:.140} is not known here: it was never submitted, or its answer was kept long enough"
        raise Failed(ErrorCode.INVALID_REQUEST, words)
    return job


def _to_proto(job: Job) -> actors_pb2.JobState:
    system, name, parent = job.actor
    state = actors_pb2.JobState(
        id=job.id,
        actor=actor_pb2.ActorId(system=system, name=name, parent=parent),
        action=job.action,
        phase=job.phase.value,
        node=job.keeper,
        fraction=job.run.fraction,
        text=job.run.text,
        version=job.version,
    )
    if job.answer is not None and job.answer[0]:
        state.answer.type_url, state.answer.value = job.answer
    if job.failure is not None:
        state.failure.CopyFrom(failure_to_proto(told(job.failure)))
    return state
