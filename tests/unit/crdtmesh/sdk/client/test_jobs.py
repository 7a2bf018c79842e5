"""Client side of jobs: retried submissions, unknown ids and priorities."""

import pytest

from crdtmesh.common.call_metadata import JOB_METADATA, JOB_NEW_METADATA, JOB_PRIORITY_METADATA
from crdtmesh.sdk.actors.context.effects import job_metadata
from crdtmesh.sdk.client.jobs import Job, ask, persistent
from crdtmesh.sdk.errors import CallError, ConnectionLost, InvalidRequest, LimitReached, NotConnected, UnknownJob
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2
from crdtmesh.wire.gen.spawn.actors import protocol_pb2


class FailingNode:
    """Raises the given errors in order, and records which requests claimed a new id."""

    def __init__(self, *errors):
        self.errors = list(errors)
        self.were_new = []

    async def __call__(self, name, request, timeout_s):
        self.were_new.append(JOB_NEW_METADATA in getattr(request, "metadata", ()))
        raise self.errors.pop(0)


async def submit_to(node):
    request = protocol_pb2.InvocationRequest(metadata={JOB_METADATA: "j1", JOB_NEW_METADATA: "j1"})
    with pytest.raises(CallError) as failed:
        await persistent(node, "Actors.Invoke", request, 30)
    return failed.value


async def test_submission_is_unknown_and_no_longer_new_once_an_attempt_may_have_arrived():
    unsent = NotConnected("no node", outcome="not_applied")
    node = FailingNode(unsent, ConnectionLost("reset"), LimitReached("full", outcome="not_applied"))
    assert "unknown" == (await submit_to(node)).outcome
    assert [True, True, False] == node.were_new


async def test_submission_is_not_applied_if_no_attempt_arrived():
    node = FailingNode(NotConnected("no node", outcome="not_applied"), LimitReached("full", outcome="not_applied"))
    assert "not_applied" == (await submit_to(node)).outcome


async def test_unknown_id_raises_a_subclass_of_invalid_request():
    node = FailingNode(InvalidRequest("job 'j1' is not known here: it was never submitted", outcome="not_applied"))
    with pytest.raises(UnknownJob, match="'j1' is not known here") as failed:
        await ask(Job(node, None, "j1", timeout_s=1), actors_pb2.JobRequest(id="j1"))
    assert isinstance(failed.value, InvalidRequest)
    assert ("invalid_request", "not_applied") == (failed.value.code, failed.value.outcome)


def test_priority_must_be_an_integer_within_its_range():
    assert "-3" == job_metadata("", None, None, None, -3)[JOB_PRIORITY_METADATA]
    with pytest.raises(TypeError, match="priority: expected an integer, got 'high'"):
        job_metadata("", None, None, None, "high")
    with pytest.raises(ValueError, match="priority: expected -1000000 to 1000000"):
        job_metadata("", None, None, None, 10**7)
