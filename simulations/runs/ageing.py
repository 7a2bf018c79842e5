"""Adds folding, old disks and non-voters to a drawn plan."""

import random
from dataclasses import replace
from typing import Final

from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS
from simulations.runs.plan import RunPlan

FOLDING_RUNS: Final = 0.5
OLD_DISK_RUNS: Final = 0.5
# Among other faults, the members seldom confirm a claim before its node is restarted, so that nothing is folded.
ONLY_FAULT_RUNS: Final = 0.6
NON_VOTER_RUNS: Final = 0.25

# Far below the production value, because a node of a run is started only a few times.
LAGS: Final = (1, 2, 3)


def with_ageing(plan: RunPlan, rng: random.Random) -> RunPlan:
    """Returns the plan with these features in some runs. A plan without faults, or with forged messages, gets none."""
    if plan.is_fault_free or plan.is_forged:
        return plan
    lag = rng.choice(LAGS)
    if rng.random() < FOLDING_RUNS:
        plan = replace(plan, fold_lag=lag)
    # The checkers of these workloads count every node toward a majority.
    if plan.actors or plan.tasks or plan.blackbox or plan.jobs:
        return plan
    if rng.random() < NON_VOTER_RUNS and plan.nodes >= 3:
        plan = replace(plan, non_voters=1)
    # A voter on an old disk has forgotten its promises without knowing it, so only CRDT state has guarantees.
    if plan.state or plan.flows or plan.messages or rng.random() >= OLD_DISK_RUNS:
        return plan
    if rng.random() < ONLY_FAULT_RUNS:
        plan = without_faults(plan)
    return with_old_disk(plan, rng.choice(("image", "snapshot", "original", "original")), lag)


def without_faults(plan: RunPlan) -> RunPlan:
    """Returns a plan with only the nodes, the options and the CRDT clients of this plan."""
    calm = RunPlan(seed=plan.seed, nodes=plan.nodes, faulty_ns=plan.faulty_ns, workload=plan.workload)
    return replace(calm, non_voters=plan.non_voters, replication=plan.replication)


def with_old_disk(plan: RunPlan, kind: str, lag: int) -> RunPlan:
    """Returns the plan with an old disk, and with clients that update counters often."""
    think_ns = min(plan.workload.think_ns_mean, 100 * MILLISECOND_NS)
    workload = replace(plan.workload, up_counter=8.0, think_ns_mean=think_ns)
    return replace(plan, fold_lag=lag, old_disk=kind, workload=workload)
