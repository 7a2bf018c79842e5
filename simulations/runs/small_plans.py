"""Small plans: a few nodes, a short faulty phase and one workload.

A small run costs a fraction of a full run, and most bugs need only one workload and one or two faults. Full runs remain
in the mix for the bugs that need a backlog, a long outage, a larger mesh or two features at once.
"""

import random
from dataclasses import replace
from typing import Final

from crdtmesh.testing.cluster.world.scheduler import SECOND_NS
from simulations.runs.drawing import draw_flows, draw_jobs, draw_messages, draw_state
from simulations.runs.plan import RunPlan

SIZES: Final = ("full", "small", "mixed")
SECONDS: Final = 20.0
NODES: Final = 3

FULL_EVERY: Final = 101
"""In a mixed range, the multiples of this number get a full plan. It is a prime, so reruns sample both sizes."""

WORKLOADS: Final = ("crdts", "state", "blackbox", "flows", "messages", "jobs", "stock")
ACTOR_WORKLOADS: Final = ("actors", "tasks")

# Expiring instances take this share of the runs of messages. They run alone, because their releases restart the hosts.
INSTANCES_EVERY: Final = 4

# Long enough for a failover, and short enough that the node returns while faults are still happening.
OUTAGE_NS_MAX: Final = 12 * SECOND_NS
# Short enough that jobs end during the faulty phase.
JOB_NS_MAX: Final = 5 * SECOND_NS
# Flows, messages and jobs are infrequent in a full plan. At that rate a small run would have fewer than ten.
THINK_NS: Final = SECOND_NS // 2


def is_small(seed: int, size: str) -> bool:
    """Returns whether a seed gets a small plan under one of `SIZES`."""
    return size == "small" or (size == "mixed" and seed % FULL_EVERY != 0)


def choose_workload(seed: int, *, with_actors: bool) -> str:
    """Returns the workload of a seed. Consecutive seeds take turns, so even a short range covers all workloads."""
    names = WORKLOADS + ACTOR_WORKLOADS if with_actors else WORKLOADS
    return names[seed % len(names)]


def reduce_to(workload: str, plan: RunPlan, rng: random.Random) -> RunPlan:
    """Returns the plan with short outages and only this workload."""
    small = replace(
        _with_short_outages(plan),
        workload=replace(plan.workload, clients=0, overload_clients=0),
        actors=plan.actors if workload == "actors" else None,
        tasks=plan.tasks if workload == "tasks" else None,
        blackbox=plan.blackbox if workload == "blackbox" else None,
        state=None,
        flows=None,
        messages=None,
        jobs=None,
    )
    match workload:
        case "crdts":
            return replace(small, workload=replace(plan.workload, overload_clients=0))
        case "state":
            return replace(small, state=draw_state(rng))
        case "flows":
            return replace(small, flows=replace(draw_flows(rng), think_ns_mean=THINK_NS))
        case "messages" if plan.seed % INSTANCES_EVERY == 0:
            instances = replace(draw_messages(rng), think_ns_mean=THINK_NS, parts=("instances",))
            faults = small.faults if plan.is_fault_free else replace(small.faults, slow_catch_ups=rng.randint(0, 2))
            return replace(small, messages=instances, faults=faults)
        case "messages":
            return replace(small, messages=replace(draw_messages(rng), think_ns_mean=THINK_NS))
        case "stock":
            stock = replace(draw_messages(rng), think_ns_mean=THINK_NS, parts=("stock",), has_stocktaking=True)
            nights = 0 if plan.is_fault_free else rng.choice((0, 1, 1, 2))
            return replace(small, messages=replace(stock, nights=nights, never_copied=rng.random() < 0.5))
        case "jobs":
            jobs = draw_jobs(rng)
            job_ns_max = min(jobs.job_ns_max, JOB_NS_MAX)
            return replace(small, jobs=replace(jobs, think_ns_mean=THINK_NS, job_ns_max=job_ns_max))
        case _:
            return small


def _with_short_outages(plan: RunPlan) -> RunPlan:
    if plan.is_fault_free:
        return plan
    faults = replace(
        plan.faults,
        down_ns_max=min(plan.faults.down_ns_max, OUTAGE_NS_MAX),
        partition_ns_max=min(plan.faults.partition_ns_max, OUTAGE_NS_MAX),
        pause_ns_max=min(plan.faults.pause_ns_max, OUTAGE_NS_MAX),
    )
    return replace(plan, faults=faults)
