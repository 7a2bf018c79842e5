"""The benchmark's shortcut leaves a mesh as old as starts at all three nodes do."""

import pytest

from benchmarks.ageing import COUNTERS, STOCK, aged


@pytest.mark.slow
def test_starts_of_a_lone_node_leave_as_many_ids_and_totals_as_linked_starts() -> None:
    linked, lone = (aged(12, linked_starts=count, lag=1).replicas["c"] for count in (12, 3))
    assert [each.replica_ids for each in linked.summary()] == [each.replica_ids for each in lone.summary()]
    for key in (*COUNTERS, STOCK):
        assert len(linked.read(key).store) == len(lone.read(key).store)
