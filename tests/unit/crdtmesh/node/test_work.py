"""Counts of durable work become rows, gauges and warnings."""

from __future__ import annotations

import pytest
from prometheus_client.parser import text_string_to_metric_families

from crdtmesh.node.work import ROWS_MAX, summarize, work_warnings
from crdtmesh.observability.metrics import Counts, Gauges, Metrics
from crdtmesh.observability.work import WorkRow
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.work_counts import Lag, WorkCount

NOW_MS = 10_000_000_000
RENDER = ActorAddress("media", "render")


def ago(minutes):
    return NOW_MS - minutes * 60_000


def work(*counts, consumers=(), projections=(), gaps=()):
    return summarize(counts, consumers, projections, gaps, wall_ms=NOW_MS)


def warnings(found, *, is_hosted=True):
    return list(work_warnings(found, lambda *_: is_hosted))


def gauge(found, name):
    gauges = Gauges({}, *(0, 0, 0, 0, 0), is_ready=True, stall_worst_s=0.0, work=found)
    text = Metrics(node="a", version="1", gauges=lambda: gauges, counts=lambda: Counts(0, {})).exposition()[1].decode()
    (family,) = (family for family in text_string_to_metric_families(text) if family.name == name)
    return family.samples


def test_counts_of_instances_and_of_several_sources_add_up():
    found = work(
        WorkCount("job", ActorAddress("media", "one", "render"), "cut", waiting=2, oldest_due_ms=ago(1)),
        WorkCount("job", ActorAddress("media", "two", "render"), "cut", waiting=1, running=1, oldest_due_ms=ago(2)),
        WorkCount("job", RENDER, "cut", dead=4),
        WorkCount("call", RENDER, "idle"),
    )
    assert [WorkRow("job", "media", "render", "cut", 3, 0, 1, 4, 120.0)] == found.rows


@pytest.mark.slow
def test_many_actors_make_a_bounded_number_of_series_with_the_right_total():
    counts = [WorkCount("call", ActorAddress("s", f"user-{n}"), "mail", waiting=2) for n in range(5_000)]
    found = work(*counts, WorkCount("job", RENDER, "cut", dead=1))
    samples = gauge(found, "crdtmesh_work_waiting")
    assert (10_000, ROWS_MAX + 3) == (sum(sample.value for sample in samples), len(samples))
    assert "1 dead letter for media/render cut" in warnings(found)[0]


def test_idle_mesh_reports_zero_and_no_warning():
    assert [0, 0, 0] == [sample.value for sample in gauge(work(), "crdtmesh_work_dead_letters")]
    assert [] == warnings(work())


def test_names_stay_text_in_labels():
    name = 'a"b\\c\n{d}'
    found = work(consumers=[Lag(ActorAddress("s", name), name, 7, ago(1))])
    sample = gauge(found, "crdtmesh_consumer_lag_messages")[-1]
    assert ({"system": "s", "actor": name, "topic": name}, 7) == (sample.labels, sample.value)


def test_work_is_stuck_only_if_it_is_old_and_none_of_it_runs():
    old = WorkCount("job", RENDER, "cut", waiting=1_000, oldest_due_ms=ago(6))
    assert "1,000 jobs for media/render cut waiting for up to 6 min: check" in warnings(work(old))[0]
    assert "no node has a host" in warnings(work(old), is_hosted=False)[0]
    assert [] == warnings(work(old._replace(running=1)))
    assert [] == warnings(work(old._replace(oldest_due_ms=ago(4))))


def test_call_that_may_be_running_on_another_node_is_not_stuck():
    call = WorkCount("call", RENDER, "cut", waiting=1, oldest_due_ms=ago(9))
    assert [] == warnings(work(call))
    assert 1 == len(warnings(work(call), is_hosted=False)) == len(warnings(work(call._replace(oldest_due_ms=ago(16)))))


def test_projection_with_a_problem_has_a_warning():
    lag = Lag(ActorAddress("shop", "sales"), "cart", 3, ago(1))
    assert [] == warnings(work(projections=[lag]))
    (text,) = warnings(work(projections=[lag._replace(problem="KeyError: 'x'")]))
    assert "'shop/sales' is 3 events behind 'cart' (KeyError: 'x')" in text


def test_warning_says_that_a_lag_is_a_lower_bound():
    lag = Lag(ActorAddress("shop", "sales"), "cart", 3, ago(6), is_lower_bound=True)
    (text,) = warnings(work(projections=[lag]))
    assert "'shop/sales' is at least 3 events behind" in text
