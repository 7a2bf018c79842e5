"""Concurrent actors in whole runs, together with durable calls and messages."""

from dataclasses import replace

import pytest

from simulations.runs.run import RunOptions, execute, plan_of


@pytest.mark.sampled(1)
@pytest.mark.parametrize("workload", ["tasks", "messages"])
def test_guarantees_hold_while_stateless_actors_are_concurrent(workload):
    plans = (plan_of(seed, RunOptions(size="small", actors=True)) for seed in range(1, 100))
    plan = next(plan for plan in plans if getattr(plan, workload) is not None)

    result = execute(replace(plan, has_concurrent=True))

    assert [] == result.failures
    assert result.reports["overlap.succeeded"] > 0
