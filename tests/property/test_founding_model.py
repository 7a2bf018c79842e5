"""The rules for bootstrapping a mesh: each rule is necessary, and together they are sufficient."""

import pytest

from tests.property.founding_model import RULES, SCENARIOS, SHOWN_BY, search


@pytest.mark.parametrize("rule", sorted(RULES))
def test_acknowledged_write_is_lost_without_each_rule(rule: str) -> None:
    _, history = search(SCENARIOS[SHOWN_BY[rule]], rule)
    assert history


@pytest.mark.parametrize("name", ["started together", "one is added", "one joins one", "two are invited"])
def test_with_all_rules_nodes_become_one_mesh_in_every_order_of_steps(name: str) -> None:
    assert [] == search(SCENARIOS[name])[1]


def test_two_clusters_keep_their_histories_beside_a_new_node_that_reaches_both() -> None:
    assert [] == search(SCENARIOS["two clusters"])[1]
