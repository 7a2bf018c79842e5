"""Draws the parameters of black-box clients, and biases a run towards the faults that test their guarantees."""

import random
from dataclasses import replace
from typing import Final

from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS
from simulations.runs.plan import BlackBoxPlan, FaultPlan, HostilePlan, RunPlan

# Possible numbers of voter list changes during each long partition.
LIST_CHANGES: Final = (0, 1, 3)

TAKEOVER_EVERY_NS: Final = 20 * SECOND_NS
ADDED_EVERY_NS: Final = 15 * SECOND_NS
# Share of the runs whose only faults are partitions. More calls succeed in them, so more could be lost.
ONLY_CUTS: Final = 0.7


def draw_blackbox(rng: random.Random, promises: tuple[str, ...]) -> BlackBoxPlan:
    """The parameters of the black-box clients of one run."""
    return BlackBoxPlan(
        promises=promises,
        clients=rng.randint(1, 3),
        think_ns_mean=rng.choice((100, 300)) * MILLISECOND_NS,
        stickiness=rng.choice((0.0, 0.5, 0.9)),
        targets=rng.randint(1, 2),
        later=rng.choice((0.1, 0.3)),
        later_s_max=rng.choice((1.0, 8.0)),
    )


def with_blackbox(plan: RunPlan, blackbox: BlackBoxPlan, rng: random.Random) -> RunPlan:
    """Returns the plan with these clients, partitions that heal during their calls, and few other clients.

    Forged messages are left out, because peers are trusted.
    """
    if rng.random() < ONLY_CUTS:
        plan = RunPlan(seed=plan.seed, nodes=plan.nodes, faulty_ns=plan.faulty_ns, workload=plan.workload)
    faults = replace(plan.faults, takeovers=max(1, plan.faulty_ns // TAKEOVER_EVERY_NS))
    hostile = plan.hostile
    if hostile is not None and hostile.mutate:
        hostile = HostilePlan(replay=hostile.replay, garbage=hostile.garbage)
    return replace(
        plan,
        blackbox=blackbox,
        faults=faults,
        hostile=hostile,
        mailbox_max=1024,
        workload=replace(plan.workload, clients=1, overload_clients=0),
        # Without the expected size, each node is a majority of one until it finds its peers, and nothing is guaranteed.
        replication=replace(plan.replication, expected_nodes=plan.nodes),
        state=None,
        flows=None,
    )


def with_additions(plan: RunPlan) -> RunPlan:
    """Returns the plan with only one kind of fault: nodes start with an empty disk in a mesh of unknown size.

    Partitions are left out, because a new node that is also partitioned may bootstrap its own mesh. It yields later,
    and what it acknowledged is discarded.
    """
    faults = FaultPlan(additions=max(1, plan.faulty_ns // ADDED_EVERY_NS))
    plan = RunPlan(
        seed=plan.seed, nodes=plan.nodes, faulty_ns=plan.faulty_ns, workload=plan.workload, blackbox=plan.blackbox
    )
    return replace(plan, faults=faults, mailbox_max=1024)


def with_list_changes(plan: RunPlan, rng: random.Random) -> RunPlan:
    """Returns the plan with a voter list that grows and shrinks during partitions.

    Other joins are disabled, because they could happen before the mesh has formed. If those nodes then left
    permanently, they could have been a majority, and recovery would need an operator. The simulated operator acts only
    if some node counts toward quorum.
    """
    return replace(plan, faults=replace(plan.faults, list_changes=rng.choice(LIST_CHANGES), joins=0))
