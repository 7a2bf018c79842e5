"""The generated ids of jobs that a job submits."""

from datetime import UTC, datetime
from unittest import mock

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


@pytest.mark.parametrize("options", [{"delay": 60}, {"at": datetime(2040, 1, 1, tzinfo=UTC)}])
def test_ids_of_delayed_jobs_sort_oldest_first(options):
    ids = []
    for second in range(8):
        with mock.patch("time.time_ns", return_value=second * 10**9):
            ids.append(child_ids(job=str(second), **options)[0])
    assert sorted(ids) == ids
