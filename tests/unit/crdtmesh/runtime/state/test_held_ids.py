"""The holds of an opaque state, and what version 0.5.0 makes of them."""

from collections import Counter

import pytest

from crdtmesh.replication.state.entries.operation_ids import JOB_HOLDS_MAX, OPERATION_ID_MS, IdSource
from crdtmesh.runtime.state import held_ids, state_lineage
from crdtmesh.runtime.state.held_ids import HELD_MAX, split_held
from crdtmesh.runtime.state.state_lineage import Lineage

NOW_MS = 1_700_000_000_000
OWNER, OTHER = b"owner---", b"other---"


def applied(lineage, name, owner=b"", *, now_ms=NOW_MS, running=(OWNER,), evicted=None):
    evicted = Counter() if evicted is None else evicted
    lineage = lineage.with_hold(
        name, owner, now_ms=now_ms, can_run=running.__contains__, evicted=evicted, release=lambda _: None
    )
    return lineage.with_operation(name, wall_ms=now_ms, until_ms=now_ms + OPERATION_ID_MS, source=IdSource.NESTED)


def test_hold_outlasts_its_id_and_counts_only_for_its_owner():
    late_ms = NOW_MS + 2 * OPERATION_ID_MS
    lineage = applied(applied(Lineage(), "seat", OWNER), "next", now_ms=late_ms)

    assert not lineage.has_done("seat", wall_ms=late_ms)
    assert lineage.holds("seat", OWNER)
    assert not lineage.holds("seat", OTHER)


def test_hold_is_dropped_when_its_work_has_ended():
    lineage = applied(applied(Lineage(), "seat", OWNER), "next", running=())

    assert not lineage.holds("seat", OWNER)
    assert lineage.holds_all_since(NOW_MS)


def test_displaced_hold_is_counted_and_makes_earlier_attempts_unknown():
    lineage, evicted = Lineage(), Counter()
    for number in range(HELD_MAX + 1):
        lineage = lineage.with_hold(
            str(number), OWNER, now_ms=NOW_MS, can_run=lambda _: True, evicted=evicted, release=lambda _: None
        )

    assert not lineage.holds("0", OWNER)
    assert lineage.holds("1", OWNER)
    assert {IdSource.TASK: 1} == evicted
    assert not lineage.holds_all_since(NOW_MS)
    assert lineage.has_displaced_since(NOW_MS)
    assert lineage.holds_all_since(NOW_MS + 5_000)


def test_node_that_knows_no_holds_drops_them_as_expired_ids():
    operations = applied(Lineage(), "seat", OWNER).operations
    _, ordinary = split_held(operations)

    # A node that has not caught up has `jobs_ms` 0, and keeps every id of a job.
    assert ordinary == state_lineage._unexpired(operations, NOW_MS, 0)


def job(number):
    return b"job-%04d" % number


def with_holds(lineage, owners, source=IdSource.JOB, *, ended=()):
    """Adds a hold for each owner. Its id is its position."""
    for number, owner in enumerate(owners):
        lineage = lineage.with_hold(
            str(number),
            owner,
            now_ms=NOW_MS,
            can_run=lambda each: each not in ended,
            evicted=Counter(),
            release=lambda _: None,
            source=source,
        )
    return lineage


@pytest.fixture
def small_list(monkeypatch):
    monkeypatch.setattr(held_ids, "HELD_MAX", 20)
    monkeypatch.setattr(held_ids, "_LONG_JOB_HOLDS", 5)


@pytest.mark.stand_in
@pytest.mark.parametrize("other_count", [1, 20])
def test_jobs_neither_displace_other_work_nor_put_it_in_doubt(other_count, small_list):
    lineage = with_holds(Lineage(), [OWNER] * other_count, IdSource.NESTED)
    lineage = with_holds(lineage, map(job, range(30)))

    assert all(lineage.holds(str(number), OWNER) for number in range(other_count))
    assert lineage.holds_all_since(NOW_MS)
    assert lineage.has_displaced_since(NOW_MS, IdSource.JOB)
    assert not lineage.has_displaced_since(NOW_MS + 5_000, IdSource.JOB)
    assert 20 + 1 == len(split_held(lineage.operations)[0].owners())  # with the divider


@pytest.mark.stand_in
def test_other_work_takes_the_room_of_jobs(small_list):
    lineage = with_holds(with_holds(Lineage(), map(job, range(20))), [OWNER] * 20, IdSource.NESTED)

    assert lineage.holds("0", OWNER)
    assert lineage.holds_all_since(NOW_MS)
    assert not lineage.holds("19", job(19))


@pytest.mark.stand_in
def test_long_jobs_lose_their_oldest_holds_first_and_without_doubt(small_list):
    lineage = with_holds(Lineage(), [job(0), *[job(1), job(2)] * 30, job(3)])

    assert lineage.holds("0", job(0))
    assert not lineage.holds("1", job(1))
    assert lineage.holds("60", job(2))
    assert lineage.holds("61", job(3))
    assert not lineage.has_displaced_since(NOW_MS, IdSource.JOB)


def test_hold_of_an_ended_job_makes_room_wherever_it_is(small_list):
    lineage = with_holds(with_holds(Lineage(), map(job, range(20))), [job(20)], ended=[job(15)])

    assert lineage.holds("0", job(0))
    assert not lineage.has_displaced_since(NOW_MS, IdSource.JOB)


@pytest.mark.long
def test_job_can_resume_after_100000_nested_calls_beside_other_open_work():
    lineage = with_holds(with_holds(Lineage(), [OWNER], IdSource.NESTED), [job(0)])
    names = [f"row {number}" for number in range(100_000)]
    for name in names:
        lineage = lineage.with_hold(
            name,
            job(1),
            now_ms=NOW_MS,
            can_run=lambda _: True,
            evicted=Counter(),
            release=lambda _: None,
            source=IdSource.JOB,
        )

    assert all(lineage.holds(name, job(1)) for name in names[-JOB_HOLDS_MAX:])
    assert lineage.holds("0", OWNER)
    assert lineage.holds("0", job(0))
    assert lineage.holds_all_since(NOW_MS)
    assert not lineage.has_displaced_since(NOW_MS, IdSource.JOB)
    assert JOB_HOLDS_MAX + 3 == len(split_held(lineage.operations)[0].owners())
