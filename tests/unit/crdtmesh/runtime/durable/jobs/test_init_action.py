"""A host runs an actor's `init` action before the actor's jobs."""

import pytest

from crdtmesh.runtime.errors import ErrorCode
from tests.unit.crdtmesh.runtime.durable.jobs.cluster import Cluster
from tests.unit.crdtmesh.runtime.durable.jobs.jobs_helpers import finish, job, node_with_host, submit
from tests.unit.crdtmesh.runtime.mesh import ECHO, definition

ACTIONS = frozenset({"init", "echo"})


def actions(host):
    return [turn.action for turn in host.take()]


@pytest.mark.parametrize("actor", [ECHO, ECHO._replace(name="one", parent=ECHO.name)], ids=["named", "instance"])
def test_jobs_start_as_soon_as_init_has_ended(actor):
    node, host = node_with_host(actions=ACTIONS)
    submit(node, actor=actor)
    submit(node, "j2", actor=actor)
    (init,) = host.take()
    assert "init" == init.action
    finish(host, init.number)
    assert ["echo", "echo"] == actions(host)


def test_job_does_not_repeat_init_or_wait_for_an_ordinary_call():
    node, host = node_with_host(actions=ACTIONS)
    node.call(ECHO, "echo")
    init, _ = host.take()
    finish(host, init.number)
    submit(node)
    assert ["echo"] == actions(host)


def test_job_starts_after_init_has_failed_as_a_call_does():
    node, host = node_with_host(actions=ACTIONS)
    submit(node)
    host.answer([], [(host.take()[0].number, "no database", ErrorCode.HANDLER_ERROR)])
    assert ["echo"] == actions(host)


def test_each_host_runs_init_and_a_slow_init_does_not_hold_up_other_hosts():
    node, slow = node_with_host(actions=ACTIONS)
    quick = node.connect(definition(ECHO, actions=ACTIONS))
    submit(node)
    node.advance(1_000)
    (init,) = quick.take()
    finish(quick, init.number)
    submit(node, "j2")
    assert (["init"], ["echo", "echo"]) == (actions(slow), actions(quick))


def test_host_that_is_lost_during_init_costs_the_job_no_attempt():
    node, host = node_with_host(actions=ACTIONS)
    submit(node)
    node.lose(host)
    newer = node.connect(definition(ECHO, actions=ACTIONS))
    (init,) = newer.take()
    finish(newer, init.number)
    assert (["echo"], 1) == (actions(newer), job(node).attempt)


@pytest.mark.parametrize("name", "ab")
def test_init_runs_on_the_node_of_the_job_wherever_calls_are_routed(name):
    cluster = Cluster("ab", actions=ACTIONS)
    cluster.submit(name)
    cluster.run(0)
    cluster.finish(name)
    cluster.run(0)
    cluster.finish(name, b"result")
    cluster.run(1_000)
    assert (2, {b"result"}) == (sum(cluster.started()), cluster.outcomes())


def test_failed_init_is_retried_before_a_later_job():
    node, host = node_with_host(actions=ACTIONS)
    submit(node)
    host.answer([], [(host.take()[0].number, "no database", ErrorCode.HANDLER_ERROR)])
    finish(host, host.take()[0].number)
    node.advance(2_000)
    submit(node, "j2")
    assert ["init"] == actions(host)
