"""In runs without faults, black-box clients see opaque actors behave like a single process."""

import pytest

from crdtmesh.testing.cluster.world.scheduler import SECOND_NS
from simulations.blackbox.promises import PROMISES, Clients
from simulations.runs.plan import BlackBoxPlan, RunPlan
from simulations.runs.run import RunOptions, execute, simulate


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", [1, 2])
def test_caller_guarantees_hold_without_faults(seed: int) -> None:
    promises = tuple(promise.name for promise in PROMISES if promise.clients is Clients.ACTORS)
    plan = RunPlan(seed=seed, nodes=4, faulty_ns=10 * SECOND_NS, blackbox=BlackBoxPlan(promises=promises))
    assert plan.is_fault_free
    result = execute(plan)
    assert [] == result.failures
    assert result.reports["blackbox.requests"] > 30


@pytest.mark.long
def test_calls_in_flight_during_a_takeover_are_not_lost() -> None:
    assert [] == simulate(8, RunOptions(seconds=40, promises="acknowledged_once,one_order")).failures
