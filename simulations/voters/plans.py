"""Adds the setting `voters_max` to a drawn plan."""

import random
from dataclasses import replace
from typing import Final

from crdtmesh.testing.cluster.world.shapes import DiskShape, PathShape
from simulations.runs.plan import FaultPlan, RunPlan

LIMITED_RUNS: Final = 0.15
# Share of these runs whose only faults are the stops and outages of `voters.choice`. Only they can require progress.
CALM: Final = 0.4
# Three voters need two candidates, so that two of them can hand over at once.
NODES_MIN: Final = 5


def sometimes_limited(plan: RunPlan, rng: random.Random, *, may_grow: bool) -> RunPlan:
    """Returns the plan with `voters_max` in some runs. With `may_grow`, it may get more nodes.

    Left out are the plans whose faults or checks assume that every node adds itself to the voter list.
    """
    is_forged = plan.hostile is not None and plan.hostile.mutate > 0
    changes_list = plan.faults.list_changes or plan.faults.additions
    if plan.is_fault_free or is_forged or changes_list or rng.random() >= LIMITED_RUNS:
        return plan
    voters_max = rng.choice((1, 3, 3, 3)) if may_grow or plan.nodes > 3 else 1
    if plan.old_disk:  # it may be refused, and a sole voter's disk must not be lost
        voters_max = 3
    if may_grow and voters_max > 1:
        plan = replace(plan, nodes=max(plan.nodes, NODES_MIN))
    preferred = rng.choice((0, 1))
    if plan.messages is not None and plan.messages.has_stocktaking:
        preferred = voters_max // 2 + 1  # as the manual tells a shop
    plan = replace(plan, preferred=preferred, episodes=("night", "join") if plan.faults.joins else ("night",))
    return limited(calm(plan) if rng.random() < CALM else plan, voters_max)


def calm(plan: RunPlan) -> RunPlan:
    """Returns the plan without faults."""
    plan = replace(plan, datagrams=PathShape(), segments=PathShape(), payload_loss=None, hostile=None)
    return replace(plan, disk=DiskShape(), faults=FaultPlan(), stays_down=False)


def limited(plan: RunPlan, voters_max: int) -> RunPlan:
    """Returns the plan with this limit. Fewer than half of that many disks are lost, as the guarantees require."""
    faults = replace(plan.faults, has_evenings=True, joins=0, disk_losses_max=(voters_max - 1) // 2)
    replication = replace(plan.replication, expected_nodes=min(plan.replication.expected_nodes, voters_max))
    return replace(plan, voters_max=voters_max, faults=faults, replication=replication)


def is_calm(plan: RunPlan) -> bool:
    """Whether a limited plan has no faults but its own."""
    has_nights = plan.messages is not None and plan.messages.nights > 0
    return not (plan.old_disk or has_nights) and plan == limited(calm(plan), plan.voters_max)
