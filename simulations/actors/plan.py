"""Draws the parameters of the workload of actors with one activation from the seed."""

import random
from dataclasses import replace
from typing import Final

from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS
from simulations.runs.plan import ActorPlan, HostilePlan, RunPlan, TaskPlan

# Limit on the clients of replicated state. A few keep the mesh busy; most of the run's cost should go to actors.
STATE_CLIENTS_MAX: Final = 2

# Share of the runs with exactly two voters, which fail over without a majority.
TWO_NODES: Final = 0.15

# Every node is a voter and has a host, so the cost grows with the cube of the size: 32 nodes take half an hour.
NODES_MAX: Final = 12

# Schedules continue for this long after the last fault.
HEALED_NS: Final = 20 * SECOND_NS


def draw_actors(rng: random.Random) -> ActorPlan:
    """The parameters of the actors of one run."""
    return ActorPlan(
        clients=rng.randint(2, 5),
        think_ns_mean=rng.choice((50, 200, 500)) * MILLISECOND_NS,
        stickiness=rng.choice((0.0, 0.5, 1.0)),
        ledgers=rng.randint(1, 3),
        later=rng.choice((0.05, 0.3)),
        later_ms_max=rng.choice((1_000, 20_000)),
        handler_ns_max=rng.choice((1, 100, 1_000)) * MILLISECOND_NS,
        turns_waiting=rng.choice((0.0, 0.5, 1.0)),
        turns_failing=rng.choice((0.0, 0.1)),
        timer_ms=rng.choice((500, 2_000)),
        outbox_share=rng.choice((0.0, 0.5)),
        follows=rng.random() < 0.5,
    )


def with_tasks(plan: RunPlan, rng: random.Random, *, may_shrink: bool) -> RunPlan:
    """Returns the run with durable calls in it; with `may_shrink`, its mesh may become smaller."""
    tasks = TaskPlan(
        think_ns_mean=rng.choice((200, 1_000)) * MILLISECOND_NS,
        delay_ms_max=rng.choice((2_000, 15_000)),
        work_ms_max=rng.choice((10, 500)),
    )
    if not may_shrink:
        return replace(plan, tasks=tasks)
    return replace(plan, tasks=tasks, nodes=2 if rng.random() < TWO_NODES else min(plan.nodes, NODES_MAX))


def with_actors(plan: RunPlan, actors: ActorPlan) -> RunPlan:
    """Returns the plan with these actors. Forged messages are left out, because peers are trusted."""
    workload = replace(plan.workload, clients=min(plan.workload.clients, STATE_CLIENTS_MAX), overload_clients=0)
    hostile = plan.hostile
    if hostile is not None and hostile.mutate:
        hostile = HostilePlan(replay=hostile.replay, garbage=hostile.garbage)
    # Otherwise each node is a majority of one until it finds its peers, and nothing is guaranteed.
    replication = replace(plan.replication, expected_nodes=plan.nodes)
    # Half as many kills between commits as crashes, which hit other moments.
    faults = replace(plan.faults, kills=plan.faults.kills or (plan.faults.crashes // 2 if actors.outbox_share else 0))
    actors = replace(actors, ticking_ns=plan.faulty_ns + HEALED_NS if actors.outbox_share else 0)
    return replace(plan, actors=actors, workload=workload, hostile=hostile, replication=replication, faults=faults)
