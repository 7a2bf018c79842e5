"""Submissions of one job share the ids of their writes, and a later job with the same id does not."""

import pytest

from crdtmesh.runtime.durable.jobs.scopes import scope_of
from crdtmesh.runtime.messages import TurnEffects
from crdtmesh.runtime.workflow import Invocation, Workflow
from tests.unit.crdtmesh.runtime.durable.jobs.cluster import Cluster
from tests.unit.crdtmesh.runtime.durable.jobs.ownership_helpers import GRACE_MS
from tests.unit.crdtmesh.runtime.mesh import STOCK, TYPE_URL, definition

DAY_MS = 86_400_000
MIDNIGHT_MS = 20_000 * DAY_MS


def finish_with_effect(cluster, name):
    host, number = cluster.turns[name][-1]
    effect = Invocation(STOCK, "increment", TYPE_URL, b"", True, None, {}, cluster[name].wall_ms, ())
    host.answer([(number, TYPE_URL, b"", TurnEffects((), workflow=Workflow((effect,), None, None)))], [])


def count_effects(cluster):
    host = cluster["a"].connect(definition(STOCK, "PNCounter"))
    for _ in range(30):
        cluster.run(1_000)
        host.run_all()
    return host.copies[STOCK]


@pytest.mark.slow
@pytest.mark.parametrize("is_new", [True, False], ids=["retried by the SDK", "chosen id"])
def test_effect_of_a_job_that_ran_on_both_sides_of_a_partition_is_applied_once(is_new):
    cluster = Cluster()
    cluster.isolate("a")
    cluster.run(GRACE_MS)
    cluster.submit("a", is_new=is_new)
    cluster.run(1_000)
    cluster.submit("b", is_new=False)
    cluster.run(1_000)
    finish_with_effect(cluster, "a")
    finish_with_effect(cluster, "b")
    cluster.heal()
    assert 1 == count_effects(cluster)


def test_effects_of_each_job_that_reuses_an_expired_id_are_applied():
    cluster = Cluster("a")
    for _ in range(3):
        cluster.submit("a", is_new=False, ttl="1000")
        cluster.run(0)
        finish_with_effect(cluster, "a")
        cluster.run(1_250)
    assert 3 == count_effects(cluster)


@pytest.mark.parametrize(("ttl_ms", "later_ms"), [(1, 1), (1_000, 500), (0, DAY_MS), (365 * DAY_MS, DAY_MS)])
def test_reused_id_has_another_scope_whatever_lifetime_the_second_job_has(ttl_ms, later_ms):
    for job in map(str, range(100)):
        later = {scope_of(job, MIDNIGHT_MS + later_ms, each) for each in (ttl_ms, ttl_ms + 1, 0)}
        assert scope_of(job, MIDNIGHT_MS, ttl_ms) not in later


def test_submissions_around_midnight_share_a_scope():
    assert scope_of("nightly", MIDNIGHT_MS - 1_000, 0) == scope_of("nightly", MIDNIGHT_MS + 1_000, 0)
