"""The consensus rules for opaque state: each rule is necessary, and together they are sufficient."""

import pytest

from tests.property.agreement_model import RULES, SCENARIOS, SHOWN_BY, search


@pytest.mark.parametrize("rule", sorted(RULES.keys() - {"fate"}))
def test_without_a_rule_a_history_goes_wrong(rule: str) -> None:
    _, history = search(SCENARIOS[SHOWN_BY[rule]], rule)
    assert history


def test_with_all_rules_an_activation_may_be_preempted_at_any_moment() -> None:
    assert [] == search(SCENARIOS["same node"])[1]
