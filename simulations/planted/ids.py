"""Planted bugs in the journal of operation ids. Each is one of the bugs of the journal's exhaustive model."""

from collections.abc import Sequence
from functools import partial
from typing import Any

from crdtmesh.replication.state.journal.journal import JOURNAL_MARK, Journal
from crdtmesh.replication.update import Update, UpdateResult
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.model.objects import Activation
from crdtmesh.runtime.state.id_moves import IdMoves, Step
from crdtmesh.runtime.state.state_lineage import Lineage
from crdtmesh.runtime.turns.deduplication import replays
from crdtmesh.runtime.turns.deduplication.deduplication import RUN, Deduplication
from crdtmesh.runtime.turns.writes import ballot_writes
from simulations.ids import stories
from simulations.planted.patching import Patch
from simulations.planted.replication import Planted


def _skip_confirmation(patch: Patch, waiting: Step, following: Step) -> None:
    original = IdMoves.wrote

    def wrote(self: IdMoves, *arguments: Any) -> None:
        original(self, *arguments)
        if self._step is waiting:
            self._step, self.unasked = following, None

    patch.setattr(IdMoves, "wrote", wrote)


def copy_unconfirmed_ids(patch: Patch) -> None:
    """Violates: a block has only ids whose write a majority has confirmed."""
    _skip_confirmation(patch, Step.WRITTEN, Step.CONFIRMED)


def drop_ids_with_their_copy(patch: Patch) -> None:
    """Violates: an id stays in its value until a majority has its block."""
    _skip_confirmation(patch, Step.COPIED, Step.STORED)


def confirm_a_copy_by_a_later_write(patch: Patch) -> None:
    """Violates: a majority confirms the event that has the block, and no other."""
    original = IdMoves.wrote

    def wrote(self: IdMoves, stamp: bytes, ballot: Any, event: Any, shared: Any) -> None:
        original(self, stamp, ballot, event, shared)
        if self._step is Step.COPIED:
            self.unasked = event

    patch.setattr(IdMoves, "wrote", wrote)


def read_a_value_without_its_blocks(patch: Patch) -> None:
    """Violates: a block shares an event with its value, so that a quorum read brings both."""
    original = ballot_writes._apply

    def apply(replica: Any, activation: Activation, update: Update, **options: Any) -> UpdateResult:
        pages = [part for part in update.companions if JOURNAL_MARK in part[0].key]
        for page in pages:
            replica.apply(Update(*page), wall_ms=options["wall_ms"])
        others = [part for part in update.companions if part not in pages]
        return original(replica, activation, update.with_companions(others), **options)

    patch.setattr(ballot_writes, "_apply", apply)


def share_pages_between_generations(patch: Patch) -> None:
    """Violates: a value that is created after a removal does not find its predecessor's ids."""
    patch.setattr(Lineage, "generation", property(lambda self: "00"))


def expire_held_pages(patch: Patch) -> None:
    """Violates: a page stays while work that it holds can run."""
    patch.setattr(Journal, "is_needed", lambda self, page, can_run: False)


def replay_the_latest_result(patch: Patch) -> None:
    """Violates: a retry gets the result of the write that took effect."""
    original = replays.stored_answer
    patch.setattr(
        replays,
        "stored_answer",
        lambda replica, turn, key, known_id, now_ms, _lineage: original(replica, turn, key, known_id, now_ms),
    )


def pipeline_one_id_twice(patch: Patch) -> None:
    """Violates: a turn waits while a turn in flight has its id."""
    patch.setattr(Deduplication, "is_new", lambda self, activation, turn: self.find(activation, turn) is RUN)


def apply_a_turn_after_another_owners_write(patch: Patch) -> None:
    """Violates: another owner's write preempts the turns in flight, whose ids it may have applied."""
    patch.setattr(Activation, "is_preempted", property(lambda self: False))


def copy_ids_before_the_latch(patch: Patch) -> None:
    """Violates: no id moves while a node of the previous release may take the actor over."""
    original = Kernel.__init__

    def init(self: Kernel, *arguments: Any, **options: Any) -> None:
        original(self, *arguments, **options)
        self.replica.journal.is_latched = lambda: True

    patch.setattr(Kernel, "__init__", init)


PLANTED: Sequence[Planted] = tuple(
    Planted(plant, history=partial(stories.run, story))
    for plant, story in (
        (apply_a_turn_after_another_owners_write, stories.attempt_outlasts_a_takeover),
        (confirm_a_copy_by_a_later_write, stories.only_the_values_arrive),
        (copy_ids_before_the_latch, stories.gate_stays_closed),
        (copy_unconfirmed_ids, stories.lost_writes_run_again),
        (drop_ids_with_their_copy, stories.only_the_values_arrive),
        (expire_held_pages, stories.job_resumes_late),
        (pipeline_one_id_twice, stories.attempts_overlap),
        (read_a_value_without_its_blocks, stories.successor_lacks_the_blocks),
        (replay_the_latest_result, stories.later_attempt_loses),
        (share_pages_between_generations, stories.import_after_a_deletion),
    )
)
