"""One node grows to three, with a fault at each step."""

import pytest

from simulations.joins.growth import CASES, NODES, Case, grow, return_behind, sell_without_source

QUICK = [
    Case("links", "late_third", ("n1",), 3),
    Case("has_data", "restart", NODES, 3),
    Case("has_list", "partition", ("n1",), 0),
    Case("registers", "restart", ("n1",), 3),
]


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "case", [pytest.param(case, id=str(case), marks=() if case in QUICK else pytest.mark.long) for case in CASES]
)
def test_growth_keeps_every_acknowledged_write(case):
    assert [] == grow(case, seed=CASES.index(case))


@pytest.mark.sampled(1)
@pytest.mark.parametrize("node", NODES)
def test_member_that_returns_behind_replaces_no_newer_state(node) -> None:
    assert [] == return_behind(node, 1)


def test_message_that_times_out_at_an_incomplete_node_frees_its_actor_and_stores_nothing() -> None:
    assert ["note"] == sell_without_source(1)
