"""The generated ids of jobs that a job submits."""

import pytest

from crdtmesh.common.call_metadata import JOB_METADATA, SCOPE_METADATA
from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.sdk import Context


def child_ids(job="import", scope="1.1", argument=1, **options):
    ctx = Context(None, metadata={OPERATION_METADATA: job, SCOPE_METADATA: scope})
    ids = [ctx.submit("worker", "load", argument, **options) for _ in range(2)]
    assert ids == [effect.request.metadata[JOB_METADATA] for effect in ctx.asks.workflow.effects]
    return ids


def test_child_jobs_have_the_same_ids_in_every_attempt():
    assert child_ids() == child_ids()


@pytest.mark.parametrize("change", [{"job": "export"}, {"scope": "1.2"}, {"argument": 2}, {"parent": "pool"}])
def test_different_submissions_share_no_id(change):
    assert 4 == len({*child_ids(), *child_ids(**change)})


def test_ids_are_random_outside_a_job_where_an_operation_id_may_be_reused():
    assert child_ids(scope="") != child_ids(scope="")


def test_chosen_id_is_kept():
    assert ["own", "own"] == child_ids(job_id="own")
