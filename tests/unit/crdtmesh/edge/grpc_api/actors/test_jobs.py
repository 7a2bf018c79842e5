"""`Actors.Job`: only callers who may call a job's action can read its outcome."""

from types import SimpleNamespace
from typing import Any

import pytest

from crdtmesh.edge.access import Access
from crdtmesh.edge.grpc_api.actors.jobs import job_state
from crdtmesh.edge.grpc_api.calls.failures import Failed
from crdtmesh.edge.policies import Policies, Policy
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.durable.jobs.records import Job
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2

JOB = Job("j1", ActorAddress("media", "render"), "encode", 0, ending=("text", b"film"), is_final=True)


class Asking:
    """A fake that acts as both the call's context and the node."""

    def __init__(self, *jobs: Job) -> None:
        self.cancelled: list[str] = []
        found = {job.id: job for job in jobs}
        jobs_of_node = SimpleNamespace(find=found.get, cancel=self.cancelled.append)
        self.runtime = SimpleNamespace(jobs=jobs_of_node, instances=SimpleNamespace(template_of=lambda _: ""))
        self.waits: list[int] = []

    def woken(self) -> Any:
        return self.runtime

    async def committed(self) -> None:
        """Returns immediately, because the fake has no disk."""

    async def job_changed(self, job: str, seen: str, *, timeout_ms: int, is_long_poll: bool) -> tuple[str, bytes]:
        self.waits.append(timeout_ms)
        return "", b""

    async def ask(self, access: Access, **request: Any) -> actors_pb2.JobState:
        """The answer to a request."""
        return await job_state(self, self, access, actors_pb2.JobRequest(**request))


async def test_unauthorized_caller_can_neither_read_nor_cancel_a_job() -> None:
    denied = Policies([Policy.parse("films.policy", "type: deny\nactions: encode")])
    asking = Asking(JOB)
    for is_cancelled in (False, True):
        with pytest.raises(Failed, match=r"policy films.policy denies it") as failed:
            await asking.ask(Access("test", policies=denied), id="j1", cancel=is_cancelled)
        assert ErrorCode.FORBIDDEN is failed.value.code
    assert [] == asking.cancelled
    assert b"film" == (await asking.ask(Access("test"), id="j1")).answer.value


async def test_unknown_job_is_awaited_briefly() -> None:
    asking = Asking()
    with pytest.raises(Failed, match=r"job 'j2' is not known here") as failed:
        await asking.ask(Access("test"), id="j2", wait_ms=60_000)
    assert ErrorCode.INVALID_REQUEST is failed.value.code
    assert [1_000] == asking.waits
