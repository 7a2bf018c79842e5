"""The holds of an opaque state, and what version 0.5.0 makes of them."""

from collections import Counter

from crdtmesh.replication.state.operation_ids import OPERATION_ID_MS, IdSource
from crdtmesh.runtime.state import state_lineage
from crdtmesh.runtime.state.held_ids import HELD_MAX, split_held
from crdtmesh.runtime.state.state_lineage import Lineage

NOW_MS = 1_700_000_000_000
OWNER, OTHER = b"owner---", b"other---"


def applied(lineage, name, owner=b"", *, now_ms=NOW_MS, running=(OWNER,), evicted=None):
    evicted = Counter() if evicted is None else evicted
    lineage = lineage.with_hold(name, owner, now_ms=now_ms, can_run=running.__contains__, evicted=evicted)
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
        lineage = lineage.with_hold(str(number), OWNER, now_ms=NOW_MS, can_run=lambda _: True, evicted=evicted)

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
