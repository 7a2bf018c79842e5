"""Simulations of the `State` service without faults."""

import pytest

from simulations.runs.plan import RunPlan, StatePlan
from simulations.runs.run import execute


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", [1, 2, 3])
def test_run_without_any_fault_has_nothing_to_report(seed: int) -> None:
    plan = RunPlan(seed=seed, nodes=4, faulty_ns=15_000_000_000, state=StatePlan(clients=3, away=0.1))
    assert plan.is_fault_free
    assert [] == execute(plan).failures
