"""The ids that a host derives for the jobs of durable work."""

import json
from pathlib import Path

import pytest

from crdtmesh.runtime.durable.jobs.records import call_key_of
from crdtmesh.runtime.state.ancestry import Parent
from crdtmesh.runtime.turns.deduplication.task_pins import pin_of
from crdtmesh.sdk import Context
from crdtmesh.sdk.actors.context.job_ids import JobIds
from crdtmesh.sdk.transport.refs import ActorRef

VECTORS = json.loads((Path(__file__).parents[6] / "sdks/conformance/jobs.json").read_text())


@pytest.mark.parametrize("vector", VECTORS)
def test_ids_match_the_vectors(vector):
    ctx = Context(None, ref=ActorRef("shop", "till"))
    ctx.job_ids = JobIds(vector["seed"], vector["aliases"])

    for job in vector["jobs"]:
        assert job["id"] == ctx.submit(job["actor"], job["action"], job["argument"], parent=job["template"])
    assert "chosen" == ctx.submit("mailer", "send", job_id="chosen")


def test_copies_of_a_job_share_their_pin_but_a_job_that_is_named_after_it_does_not():
    seed = Parent(bytes(8), born_ms=1).job_seed("turn")
    job = JobIds(seed, {}).of(0, ActorRef("shop", "mailer"), "send", b"")

    assert pin_of(call_key_of(job, 1)) == pin_of(call_key_of(job, 2))
    assert pin_of(call_key_of(job, 1)) != pin_of(call_key_of(f"mail-{job}", 1))
