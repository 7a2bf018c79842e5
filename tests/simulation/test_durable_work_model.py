"""The rules for durable work keep the contract in the model, and each rule is needed."""

import pytest

from tests.simulation.durable_work_model import CASES, RULES, search


@pytest.mark.long
@pytest.mark.parametrize("case", CASES)
def test_no_order_of_steps_breaks_the_contract_with_all_rules(case):
    states, history = search(CASES[case], without="")

    assert [] == history
    assert states > (50 if case in ("two voters", "offline start") else 10_000)


@pytest.mark.parametrize("rule", RULES)
def test_some_order_of_steps_breaks_the_contract_without_a_rule(rule):
    _, history = search(CASES[RULES[rule][1]], without=rule)

    print(*history, sep="\n")
    assert history
