"""Planted bugs of projections: each disables a rule of `crdtmesh.runtime.state.history.offsets`."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from crdtmesh.runtime.durable.projections import tracks as projection_tracks
from crdtmesh.runtime.turns.deduplication.deduplication import RUN, Deduplication
from crdtmesh.runtime.turns.mailboxes import event_pipeline
from crdtmesh.testing.cluster.world.scheduler import SECOND_NS
from simulations.planted.actors import busy
from simulations.planted.patching import Patch
from simulations.planted.replication import Planted
from simulations.runs.plan import FaultPlan, RunPlan


def take_events_as_they_come(patch: Patch) -> None:
    """Violates: a projection stores its offset for each source. Earlier events are skipped, and later events wait."""
    patch.setattr(Deduplication, "_find_delivery", lambda self, activation, turn, delivery: RUN)


def apply_an_event_after_a_failed_one(patch: Patch) -> None:
    """Violates: an event that overlaps the one before it takes effect only if that one has."""
    may_overlap = event_pipeline.may_overlap

    def without_chaining(replica: Any, deduplication: Any, activation: Any, turn: Any) -> bool:
        overlaps = may_overlap(replica, deduplication, activation, turn)
        turn.predecessor = None
        return overlaps

    patch.setattr(event_pipeline, "may_overlap", without_chaining)


def store_offsets_under_method_names(patch: Patch) -> None:
    """Violates: a projection's renamed handler continues from its previous offsets."""
    patch.setattr(projection_tracks, "_RULES", projection_tracks._RULES[:1])
    patch.setattr(projection_tracks, "_overlap", lambda _track, _handler: False)


def carts_are_followed(plan: RunPlan) -> RunPlan:
    """Biases a run to busy clients, with some crashes and partitions."""
    faults = FaultPlan(kills=5, partitions=3, partition_ns_max=4 * SECOND_NS, disk_losses=0.0, down_ns_max=SECOND_NS)
    plan = replace(plan, faults=faults, stays_down=False, hostile=None, mailbox_max=1_024)
    return busy(plan, later=0.0, turns_waiting=0.0, clients=8, follows=True)


def events_pile_up(plan: RunPlan) -> RunPlan:
    """Biases a run to hundreds of events, so that one failure leaves a backlog and the next is inside a batch."""
    plan = RunPlan(seed=plan.seed, nodes=3, faulty_ns=8 * SECOND_NS)
    return busy(plan, later=0.0, turns_waiting=0.0, clients=8, follows=True)


PLANTED: Sequence[Planted] = (
    Planted(apply_an_event_after_a_failed_one, events_pile_up, first=3),
    Planted(store_offsets_under_method_names, carts_are_followed, first=2),
    Planted(take_events_as_they_come, events_pile_up, first=3),
)
"""Those that a reader of carts catches."""
