"""The rules for changing voter lists: each rule is necessary, and together they are sufficient."""

import pytest

from tests.property.voter_list_model import RULES, SCENARIOS, SHOWN_BY, search


@pytest.mark.parametrize("rule", sorted(RULES.keys() - {"blank"}))
def test_without_a_rule_two_majorities_miss_each_other(rule: str) -> None:
    _, history = search(SCENARIOS[SHOWN_BY[rule]], rule)
    assert history


@pytest.mark.parametrize(
    "name", ["one joins one", "two join one", "two join one early", "one disk of two", "one disk of three"]
)
def test_with_all_rules_majorities_meet_in_every_order_of_steps(name: str) -> None:
    assert [] == search(SCENARIOS[name])[1]
