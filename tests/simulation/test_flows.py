"""Workflows, topics and durable messages: runs without any fault."""

import pytest

from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS
from simulations.runs.plan import FlowPlan, MessagePlan, RunPlan
from simulations.runs.run import execute


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", [1, 2])
def test_workflows_finish_and_clients_receive_them_without_faults(seed: int) -> None:
    flows = FlowPlan(clients=3, think_ns_mean=100 * MILLISECOND_NS, rings=0.05)
    plan = RunPlan(seed=seed, nodes=4, faulty_ns=10 * SECOND_NS, flows=flows)
    assert plan.is_fault_free
    result = execute(plan)
    assert [] == result.failures
    assert result.reports["flow.steps"] > result.reports["flow.errands"] > 0
    assert result.reports["flow.heard"] > 0


@pytest.mark.long
def test_without_any_fault_each_subscriber_takes_each_durable_message_once() -> None:
    messages = MessagePlan(clients=3, think_ns_mean=100 * MILLISECOND_NS)
    plan = RunPlan(seed=1, nodes=4, faulty_ns=10 * SECOND_NS, messages=messages)
    assert plan.is_fault_free
    result = execute(plan)
    assert [] == result.failures
    # Each message is received by its publisher and two subscribers. One may be rejected before its node knows its
    # peers.
    assert 3 * result.reports["message.published"] - result.reports["message.taken"] in {0, 3}
