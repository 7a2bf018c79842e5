"""The rules for removing voters: each rule is necessary, and together they are sufficient."""

import pytest

from tests.property.voter_removal_model import RULES, SCENARIOS, SHOWN_BY, search


@pytest.mark.parametrize("rule", sorted(RULES))
def test_without_a_rule_two_majorities_miss_each_other(rule: str) -> None:
    _, history = search(SCENARIOS[SHOWN_BY[rule]], rule)
    assert history


@pytest.mark.parametrize("name", [*[*SCENARIOS][:3], "one of two leaves while another node joins"])
def test_with_all_rules_majorities_meet_in_every_order_of_steps(name: str) -> None:
    assert [] == search(SCENARIOS[name])[1]
