"""A node that has just started does not guess what the majority did while it was down."""

import pytest

from crdtmesh.common.call_metadata import CALL_ID_METADATA
from crdtmesh.runtime.errors import Outcome
from crdtmesh.runtime.messages import STATE_CHANGED, CallExtra
from tests.unit.crdtmesh.runtime.durable.helpers import answer_all, later, restart
from tests.unit.crdtmesh.runtime.durable.jobs.cluster import Cluster
from tests.unit.crdtmesh.runtime.mesh import CALLER, ECHO, SYSTEM, definition

CANCEL = 1_000


def start_again(cluster, name):
    cluster.lose_hosts(name)
    restart(cluster[name], now_ns=cluster[name].now_ns)
    cluster.add_host(name)


def remind(node):
    return node.call(ECHO, "echo", extra=CallExtra({CALL_ID_METADATA: "r"}, None, scheduled_ms=node.wall_ms + 600_000))


def missed_a_reminder():
    cluster = Cluster()
    cluster.isolate("a")
    remind(cluster["b"])
    cluster.run(3_000)
    start_again(cluster, "a")
    return cluster


def stored_calls(node):
    return len(node.runtime._scheduler.index.named(SYSTEM, "r"))


def test_cancel_waits_until_the_node_has_caught_up():
    cluster = missed_a_reminder()
    cluster.runtime("a").calls.cancel(CALLER, CANCEL, SYSTEM, "r", lambda *_: "")
    cluster.heal()
    cluster.run(3_000)
    assert STATE_CHANGED == cluster["a"].reply(CANCEL).type_url
    assert 0 == stored_calls(cluster["b"])


def test_cancel_has_an_unknown_outcome_if_the_node_finds_no_majority():
    cluster = missed_a_reminder()
    cluster.runtime("a").calls.cancel(CALLER, CANCEL, SYSTEM, "r", lambda *_: "")
    cluster.run(6_000)
    assert Outcome.UNKNOWN == cluster["a"].failure(CANCEL).outcome


@pytest.mark.parametrize("has_come_due", [False, True])
def test_cancel_after_waking_offline_is_unknown_only_if_the_call_has_come_due(has_come_due):
    cluster = Cluster("abc")
    extra = later(cluster["a"], 5_000 if has_come_due else 600_000)
    cluster["a"].call(ECHO, "echo", extra=extra._replace(metadata={CALL_ID_METADATA: "r"}))
    cluster.run(1_500)  # until the node knows that a majority has the call
    cluster.isolate("a")
    cluster.run(5_000)
    cluster.runtime("a").slept(0)
    cluster.runtime("a").calls.cancel(CALLER, CANCEL, SYSTEM, "r", lambda *_: "")
    cluster.run(6_000)
    if has_come_due:
        assert Outcome.UNKNOWN == cluster["a"].failure(CANCEL).outcome
    else:
        assert cluster["a"].reply(CANCEL)
    assert 0 == stored_calls(cluster["a"])


def test_postponing_replaces_the_call_that_the_node_had_missed():
    cluster = missed_a_reminder()
    call = remind(cluster["a"])
    cluster.heal()
    cluster.run(3_000)
    assert cluster["a"].reply(call)
    assert 1 == stored_calls(cluster["b"])


@pytest.mark.parametrize("kind", ["call", "job"])
@pytest.mark.parametrize(
    ("names", "is_shared", "delay_ms", "runs"),
    [("abc", True, 2_000, 0), ("abc", False, 2_000, 1), ("abc", True, 8_000, 1), ("ab", True, 2_000, 1)],
    ids=["overdue", "accepted offline", "due after the start", "two voters"],
)
def test_node_that_starts_offline_leaves_only_shared_overdue_tasks(kind, names, is_shared, delay_ms, runs):
    cluster = Cluster(names)
    if not is_shared:
        cluster.isolate("a")
        cluster.run(3_000)
    if kind == "call":
        cluster["a"].call(ECHO, "echo", extra=later(cluster["a"], delay_ms))
    else:
        cluster.submit("a", delay_ms=delay_ms)
    cluster.run(500)
    cluster.isolate("a")
    cluster.lose_hosts("a")
    cluster.run(3_000)
    start_again(cluster, "a")
    cluster.run(12_000)
    assert runs == len(cluster.turns["a"])


def schedule_shared(cluster, kind, delay_ms):
    if kind == "call":
        cluster["a"].call(ECHO, "echo", extra=later(cluster["a"], delay_ms))
    else:
        cluster.submit("a", delay_ms=delay_ms)
    cluster.run(1_500)


def step_wall_clock(cluster, step_ms):
    cluster["a"].wall_ms += step_ms
    cluster.runtime("a").slept(0)


@pytest.mark.parametrize("kind", ["call", "job"])
@pytest.mark.parametrize(("paused_ms", "runs"), [(30_000, 0), (10_000, 1)], ids=["overdue", "due after waking"])
def test_virtual_machine_that_resumes_offline_leaves_overdue_shared_tasks(kind, paused_ms, runs):
    cluster = Cluster()
    schedule_shared(cluster, kind, 15_000)
    cluster.isolate("a")
    step_wall_clock(cluster, paused_ms)
    cluster.run(20_000)
    assert runs == len(cluster.turns["a"])


@pytest.mark.sampled(1)
@pytest.mark.slow
@pytest.mark.parametrize("kind", ["call", "job"])
@pytest.mark.parametrize("is_offline", [False, True])
def test_clock_that_is_set_a_day_ahead_runs_nothing_early(kind, is_offline):
    cluster = Cluster()
    schedule_shared(cluster, kind, 80_000)
    if is_offline:
        cluster.isolate("a")
    step_wall_clock(cluster, 86_400_000)
    cluster.run(70_000)  # longer than the voters' readings last
    assert [] == [turn for turns in cluster.turns.values() for turn in turns]
    cluster.heal()
    cluster.run(12_000)
    assert 1 == sum(map(len, cluster.turns.values()))


def test_missed_timer_runs_once_if_hosts_connect_at_all_nodes_together():
    ticking = definition(ECHO, timers=(("echo", 5_000),), is_eager=True)
    cluster = Cluster(timers=ticking.timers, is_eager=True)
    for name in "abc":
        cluster.lose_hosts(name)
    cluster.run(6_000)
    hosts = [node.connect(ticking) for node in cluster.nodes.values()]
    for node in cluster.nodes.values():
        node.advance(1)  # before the announcements arrive
    cluster.run(2_000)
    assert 1 == sum(len(answer_all(host)) for host in hosts)
