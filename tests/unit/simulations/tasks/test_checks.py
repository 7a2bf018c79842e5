"""The check that durable calls start in time, on written histories."""

import pytest

from crdtmesh.testing.cluster.world.scheduler import SECOND_NS
from simulations.clients.history import History, Outcome
from simulations.tasks.actors import PORTER, TALLY, VAULT
from simulations.tasks.checks import Finals, starts_in_time
from simulations.tasks.history import Task, TaskHistory, TaskRun

LATE = ["call 0 of vault waited for 25 s in a healthy mesh"]


def call(began_s, *, due_s=0, work_s=0, target=VAULT, node="n1"):
    run = TaskRun(node=node, began_ns=began_s * SECOND_NS, attempt=1, operation_id="")
    due_ns = due_s * SECOND_NS
    return Task(
        node=node,
        target=target,
        work_ms=work_s * 1_000,
        sent_ns=due_ns,
        answered_ns=due_ns,
        outcome=Outcome.OK,
        runs=[run],
    )


def violations(*tasks, outage_s=0):
    task_history = TaskHistory(tasks=list(tasks))
    if outage_s:
        task_history.failed.add("n1", 0, outage_s * SECOND_NS)
    return list(starts_in_time(task_history, History(), Finals({}, ())))


def test_call_may_wait_for_the_handlers_of_its_actor() -> None:
    assert [] == violations(call(10, work_s=8), call(30))
    assert [] == violations(call(110, work_s=8), call(130), outage_s=100)


def test_call_that_waits_for_an_idle_actor_is_reported() -> None:
    assert LATE == violations(call(26))
    assert LATE == violations(call(126), outage_s=100)


def test_only_the_time_in_handlers_is_excused() -> None:
    assert LATE == violations(call(10, work_s=4), call(30, work_s=9))


@pytest.mark.parametrize("other", [call(10, work_s=8, target=TALLY), call(10, work_s=8, node="n2")])
def test_handlers_of_other_actors_and_nodes_are_no_excuse(other: Task) -> None:
    assert LATE == violations(other, call(30))


def test_handlers_of_a_stateless_actor_are_no_excuse() -> None:
    assert violations(call(10, work_s=8, target=PORTER), call(30, target=PORTER))


def test_call_that_later_calls_starve_is_reported() -> None:
    assert LATE == violations(call(51), *(call(second, due_s=second, work_s=1) for second in range(51)))
