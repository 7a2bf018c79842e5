"""The rules for removing voters: each rule is necessary, and together they are sufficient."""

import pytest

from tests.property.voter_removal_model import (
    RULES,
    SCENARIOS,
    SHOWN_BY,
    WHOLE_MAX,
    WITHOUT_WAITING,
    goes_wrong,
    search,
)

OLDER = [name for name, scenario in SCENARIOS.items() if scenario.older >= 0 and scenario.voters <= WHOLE_MAX]


@pytest.mark.parametrize("rule", sorted(RULES.keys() - {"waits"}))
def test_without_a_rule_two_majorities_miss_each_other(rule: str) -> None:
    _, history = search(SCENARIOS[SHOWN_BY[rule]], rule)
    assert history


def test_without_waiting_for_an_upgrade_two_majorities_miss_each_other() -> None:
    assert goes_wrong(SCENARIOS[SHOWN_BY["waits"]], "waits", WITHOUT_WAITING)


@pytest.mark.parametrize("name", [*[*SCENARIOS][:3], "one of two leaves while another node joins", *OLDER])
def test_with_all_rules_majorities_meet_in_every_order_of_steps(name: str) -> None:
    assert [] == search(SCENARIOS[name])[1]
