"""A wrong clock neither holds back a call that has no delay, nor runs a delayed call early."""

import pytest

from crdtmesh.common.call_metadata import JOB_METADATA
from crdtmesh.common.cron_times import parse_cron
from crdtmesh.edge.adapters.invocations import invocation_from
from crdtmesh.runtime.durable.schedules.cron_schedule import CronSchedule
from crdtmesh.runtime.durable.tasks.retry import TRANSIENT_DELAY_MS
from crdtmesh.runtime.messages import CallExtra
from crdtmesh.sdk.transport.times import scheduled_ms
from crdtmesh.wire.gen.spawn.actors.protocol_pb2 import InvocationRequest
from tests.unit.crdtmesh.runtime.durable.calls.kept_calls_helpers import asks, keeping
from tests.unit.crdtmesh.runtime.durable.control.call_commands_helpers import asked
from tests.unit.crdtmesh.runtime.durable.helpers import answer_all, later, restart
from tests.unit.crdtmesh.runtime.durable.jobs.cluster import Cluster
from tests.unit.crdtmesh.runtime.effects.workflow_runner_helpers import answer, effect, one, workflow
from tests.unit.crdtmesh.runtime.mesh import ECHO, STOCK, Node, definition, link, link_voters, run

HOUR_MS = 3_600_000


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("sender", ["client", "turn"])
def test_call_without_a_delay_runs_after_its_clock_was_set_back(sender, restarts):
    node, host = keeping(definition(ECHO), definition(STOCK, "PNCounter"))
    node.wall_ms += HOUR_MS
    if sender == "client":
        node.call(ECHO, "echo", extra=later(node, 0))
    else:
        node.call(STOCK, "increment")
        answer(host, one(host), after=asks(node, ECHO))
    node.advance(1)
    assert 1 == len(host.take())
    node.lose(host)
    node.wall_ms -= HOUR_MS
    if restarts:
        restart(node)
    host = node.connect(definition(ECHO))
    node.advance(TRANSIENT_DELAY_MS)
    assert 1 == len(answer_all(host))


@pytest.mark.parametrize("is_corrected_first", [True, False])
@pytest.mark.parametrize("metadata", [{}, {JOB_METADATA: "job-1"}], ids=["call", "job"])
@pytest.mark.parametrize("sender", ["client", "turn"])
def test_work_without_a_delay_runs_although_it_has_waited_under_a_fast_clock(sender, metadata, is_corrected_first):
    """A request may wait between the endpoint and the store: for the directory, a majority or the subscriptions."""
    cluster = Cluster("a")
    node, host = cluster["a"], cluster["a"].connect(definition(STOCK, "PNCounter"))
    node.wall_ms += HOUR_MS
    request = InvocationRequest(action_name="echo", scheduled_to=scheduled_ms(None, delay=0), metadata=metadata)
    request.actor.id.name = ECHO.name
    invocation = invocation_from(request, system=ECHO.system, wall_ms=node.wall_ms)
    cluster.run(2_000)
    if is_corrected_first:
        node.wall_ms -= HOUR_MS
    if sender == "client":
        node.call(ECHO, "echo", extra=CallExtra(metadata, None, scheduled_ms=invocation.scheduled_ms))
    else:
        node.call(STOCK, "increment")
        answer(host, one(host), after=workflow(effects=(invocation,), route=None))
    cluster.lose_hosts("a")
    if not is_corrected_first:
        node.wall_ms -= HOUR_MS
    cluster.add_host("a")
    cluster.run(10_000)
    assert 1 == len(cluster.turns["a"])


@pytest.mark.parametrize("sender", ["client", "turn"])
def test_call_that_is_due_in_one_millisecond_waits_for_it(sender):
    node, host = keeping(definition(ECHO), definition(STOCK, "PNCounter"))
    if sender == "client":
        node.call(ECHO, "echo", extra=later(node, 1))
    else:
        node.call(STOCK, "increment")
        answer(host, one(host), after=workflow(effects=(effect(ECHO, scheduled_ms=node.wall_ms + 1),), route=None))
    node.advance(0)
    assert [] == host.take()
    node.advance(1)
    assert 1 == len(host.take())


def test_delayed_call_runs_soon_after_the_other_voters_clocks_are_set_past_its_time():
    node, voter = Node("a", is_new=True), Node("b")
    host = node.connect(definition(ECHO))
    link(node, voter)
    node.call(ECHO, "echo", extra=later(node, HOUR_MS))
    run(2_000, node, voter)
    voter.wall_ms += HOUR_MS
    run(5_000, node, voter)
    assert 1 == len(answer_all(host))


def two_voters():
    a, b = Node("a"), Node("b")
    hosts = [node.connect(definition(ECHO)) for node in (a, b)]
    link_voters(a, b)
    run(1_000, a, b)
    return a, b, hosts


def test_delayed_call_waits_although_the_clock_of_its_node_is_past_its_due_time():
    a, b, hosts = two_voters()
    a.wall_ms += 24 * HOUR_MS
    a.call(ECHO, "echo", extra=CallExtra({}, None, scheduled_ms=b.wall_ms + HOUR_MS))
    run(2_000, a, b)
    assert 1 == len(b.runtime._scheduler.schedules.stored())
    assert [[], []] == [host.take() for host in hosts]


def test_schedule_that_is_created_under_a_fast_clock_skips_no_occurrence():
    a, b, _ = two_voters()
    a.wall_ms += HOUR_MS
    asked(a, "schedule", CronSchedule(ECHO, "echo", parse_cron("* * * * *"), by="anna", last_ms=a.wall_ms))
    run(500, a, b)
    (schedule,) = a.runtime.crons
    assert schedule.last_ms <= b.wall_ms


def test_fast_clock_does_not_age_records_at_a_node_without_a_majority():
    cluster = Cluster("abc")
    node = cluster["a"]
    node.connect(definition(ECHO))
    node.replica.lease.want(node.now_ns)
    cluster.run(2_000)
    true_ms = node.wall_ms + 120_000
    node.wall_ms += 1_000 * HOUR_MS
    for _ in range(120):
        node.advance(1_000)  # no message is delivered
    kernel = node.runtime.at(node.now_ns, node.wall_ms)._kernel
    assert abs(true_ms - kernel.agreed_ms) < 2_000, "the last readings of the voters have shown the error"
    assert abs(true_ms - kernel.removal_ms) < 2_000
