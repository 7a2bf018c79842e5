"""The rules that tie outbox calls to their turn: each rule is necessary, and together they are sufficient."""

import pytest

from tests.property.kept_call_model import RULES, search


@pytest.mark.parametrize("rule", RULES)
def test_invariant_is_violated_without_each_rule(rule: str) -> None:
    assert search(rule)[1]


def test_with_all_rules_a_node_may_stop_between_any_two_steps() -> None:
    assert [] == search()[1]
