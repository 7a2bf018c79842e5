"""The rules for promotions and demotions: each rule is necessary, and together they hold in random histories."""

import pytest

from tests.property.voter_choice_model import RULES, search


@pytest.mark.parametrize("rule", RULES)
def test_model_finds_a_violation_without_a_rule(rule: str) -> None:
    assert search(1_000, rule)


def test_model_finds_no_violation_with_all_rules() -> None:
    assert "" == search(60)
