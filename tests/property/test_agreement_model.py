"""The consensus rules for opaque state: each rule is necessary, and together they are sufficient."""

import pytest

from tests.property.agreement_model import RULES, SCENARIOS, SHOWN_BY, search


@pytest.mark.parametrize("rule", sorted(RULES.keys() - {"fate"}))
def test_invariant_is_violated_without_each_rule(rule: str) -> None:
    _, history = search(SCENARIOS[SHOWN_BY[rule]], rule)
    assert history


def test_with_all_rules_an_activation_may_be_preempted_at_any_moment() -> None:
    assert [] == search(SCENARIOS["same node"])[1]
