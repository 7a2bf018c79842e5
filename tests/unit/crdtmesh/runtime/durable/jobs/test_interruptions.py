"""Jobs whose host, owner or voter list changes at an awkward moment."""

import pytest

from crdtmesh.common.call_metadata import JOB_METADATA
from crdtmesh.common.retry_policy import RetryPolicy
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.levels import voters_key
from crdtmesh.runtime.durable.tasks.retry import UPGRADE_MS_MAX
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import STATE_UNCHANGED, TurnEffects
from crdtmesh.runtime.turns.mailboxes.open_streams import OPENING_AGE_NS_MAX
from crdtmesh.runtime.workflow import Invocation, Workflow
from tests.unit.crdtmesh.runtime.durable.control.call_commands_helpers import asked
from tests.unit.crdtmesh.runtime.durable.jobs.cluster import Cluster
from tests.unit.crdtmesh.runtime.durable.jobs.jobs_helpers import job, node_with_host, submit
from tests.unit.crdtmesh.runtime.durable.jobs.ownership_helpers import (
    GRACE_MS,
    accepted_without_a_majority_at_a,
    running_at_a,
)
from tests.unit.crdtmesh.runtime.mesh import ECHO, STOCK, TYPE_URL, Node, definition


def remove_voter(cluster, name, *, at):
    operations = [Operation("remove", (name,))]
    cluster[at].replica.update(voters_key("_mesh"), operations, ticket=None, wall_ms=cluster[at].wall_ms)
    cluster.deliver()


def test_job_whose_outbox_awaits_the_disk_does_not_run_again_when_its_host_leaves():
    node, host = node_with_host()
    submit(node)
    (turn,) = host.take()
    newer = node.connect(definition(ECHO))
    call = Invocation(STOCK, "increment", TYPE_URL, b"", True, None, {}, node.wall_ms + 60_000, ())
    node.is_disk_held = True
    host.answer([(turn.number, TYPE_URL, b"done", TurnEffects((), workflow=Workflow((call,), None, None)))], [])
    node.runtime.host_leaving(host.id)
    node.is_disk_held = False
    node.sync()
    assert ([], (TYPE_URL, b"done")) == (newer.take(), job(node).answer)


def test_job_outlasts_a_new_release_that_would_end_a_stream():
    node, host = node_with_host()
    submit(node)
    (turn,) = host.take()
    newer = node.connect(definition(ECHO, snapshot_interval_ms=5_000))
    node.advance(2 * OPENING_AGE_NS_MAX // 1_000_000)
    host.answer([(turn.number, TYPE_URL, b"report", ())], [])
    assert ([], (TYPE_URL, b"report")) == (newer.take(), job(node).answer)


def test_result_that_arrives_just_before_the_node_drains_is_stored():
    node, host = node_with_host()
    submit(node)
    node.runtime.host_answered(host.id, [(host.take()[0].number, TYPE_URL, b"done", ())])
    node.runtime.shutdown.drain()
    node.flush()
    assert (TYPE_URL, b"done") == job(node).answer


def test_survivor_of_two_voters_waits_for_the_backoff_of_a_job_that_the_owner_was_running():
    cluster = running_at_a("ab", retries=(("echo", RetryPolicy(3, 5_000, 60_000, jitter=0.0)),))
    cluster.isolate("a")
    cluster.run(GRACE_MS)
    host, number = cluster.turns["b"][0]
    host.answer([], [(number, "no route", ErrorCode.HANDLER_ERROR)])
    cluster.run(4_500)
    assert [1, 1] == cluster.started()
    cluster.run(1_000)
    assert [1, 2] == cluster.started()


@pytest.mark.slow
def test_job_accepted_without_a_majority_is_taken_over_when_its_owner_is_removed():
    cluster = accepted_without_a_majority_at_a()
    cluster.run(GRACE_MS)
    assert 1 == sum(cluster.started())
    remove_voter(cluster, "a", at="c")
    cluster.run(GRACE_MS)
    assert 2 == sum(cluster.started())


def test_job_of_the_missing_voter_does_not_block_the_jobs_that_the_survivor_can_transfer():
    cluster = Cluster()
    remove_voter(cluster, "c", at="a")
    cluster.run(2_000)
    cluster.lose_hosts("b")
    cluster.submit("a")
    cluster.run(0)
    assert [1, 0, 0] == cluster.started()
    cluster.isolate("a")
    cluster.run(GRACE_MS)
    cluster.submit("b", "j2")
    cluster.run(2_000)
    assert [1, 0, 1] == cluster.started()


def test_drop_that_loses_the_race_with_the_result_reports_that_nothing_was_dropped():
    cluster = running_at_a()
    cluster.finish("a")
    call = asked(cluster["b"], "drop", "j1")
    cluster.run(2_000)
    assert ({b"done"}, STATE_UNCHANGED) == (cluster.outcomes(), cluster["b"].reply(call).type_url)


def test_id_is_a_new_job_after_its_result_has_expired():
    cluster = Cluster()
    cluster.submit("a", is_new=False, ttl="1000")
    cluster.run(0)
    cluster.finish("a")
    cluster.run(1_250)
    cluster.submit("b", is_new=False)
    cluster.run(1_000)
    cluster.finish("b", b"second")
    cluster.run(5_000)
    assert ([1, 1, 0], {b"second"}) == (cluster.started(), cluster.outcomes())


@pytest.mark.parametrize("type_name", ["PNCounter", None], ids=["crdt", "opaque"])
def test_job_whose_actor_has_gained_a_state_waits_and_then_becomes_a_dead_letter(type_name):
    node, host = node_with_host()
    submit(node)
    node.lose(host)
    newer = node.connect(definition(ECHO, type_name, is_stateful=True))
    node.advance(6_000)
    assert ([], False) == (newer.take(), job(node).is_final)
    node.advance(UPGRADE_MS_MAX)
    assert "has a state" in job(node).failure.message


def test_job_of_an_actor_that_no_host_has_declared_becomes_a_dead_letter_after_a_day():
    node, host = node_with_host()
    typo = ECHO._replace(name="ecko")
    effect = Invocation(typo, "echo", TYPE_URL, b"", True, None, {JOB_METADATA: "j1"}, node.wall_ms + 1, ())
    node.call(STOCK, "increment")
    did = TurnEffects((Operation("increment", (1,)),), workflow=Workflow((effect,), None, None))
    host.answer([(host.take()[0].number, TYPE_URL, b"", did)], [])
    node.advance(1)
    for delay_ms in (UPGRADE_MS_MAX, 6_000, 6_000):
        node.advance(delay_ms)
    (letter,) = node.runtime.dead_letters
    assert f"no host has declared actor {typo}" in letter.reason


@pytest.mark.parametrize("is_away", [False, True], ids=["removed", "its node is down"])
def test_job_becomes_a_dead_letter_after_a_day_if_no_node_knows_its_actor_any_more(is_away):
    node, _ = node_with_host()
    other, render = Node("b"), ECHO._replace(name="render")
    other.connect(definition(render))
    node.runtime.remote_offers_changed({"b": other.runtime.reports.offers()})
    node.reply(submit(node, actor=render))
    node.runtime.remote_offers_changed({})
    node.runtime.instances.remote_offers.ever_offered = lambda _: is_away
    node.advance(UPGRADE_MS_MAX - 60_000)
    assert not job(node).is_final
    node.advance(120_000)
    reasons = [letter.reason for letter in node.runtime.dead_letters]
    expected = f"unknown_actor: no host has declared actor {render} within a day of the job's due time"
    assert ([] if is_away else [expected]) == reasons


def test_job_of_a_declared_actor_waits_for_its_host_for_more_than_a_day():
    node, host = node_with_host()
    node.lose(host)
    submit(node)
    node.advance(2 * UPGRADE_MS_MAX)
    assert 1 == len(node.connect(definition(ECHO)).take())
