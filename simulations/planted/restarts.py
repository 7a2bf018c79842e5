"""Planted bugs in the folding of ended runs, one for each rule. The histories in `simulations.restarts` catch them."""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.node.members.admitted_links import AdmittedLinks
from crdtmesh.replication.ended_runs import admission, claims, push_order
from crdtmesh.replication.ended_runs.ledger import FoldRecord, Ledger
from crdtmesh.replication.ended_runs.succession import Succession
from simulations.planted.patching import Patch
from simulations.planted.replication import Planted
from simulations.restarts.histories import RESET, history
from simulations.runs.ageing import with_old_disk, without_faults
from simulations.runs.plan import RunPlan


def confirm_a_run_without_comparing_its_events(patch: Patch) -> None:
    """Violates: a member confirms a predecessor only if it has the same events of that run as the heir."""
    patch.setattr(claims, "applied_events", lambda runs, systems: b"")


def confirm_two_heirs_of_one_run(patch: Patch) -> None:
    """Violates: a run that a rival has claimed is not folded."""
    patch.setattr(claims, "uncontested", lambda claim, others: frozenset((*claim.settled, *claim.recent)))


def fold_once_a_majority_has_confirmed(patch: Patch) -> None:
    """Violates: all members confirm a claim."""
    original = Succession._unconfirmed

    def unconfirmed(self: Succession, claim: claims.Claim, confirmations: Mapping[str, tuple[bytes, ...]]) -> set[str]:
        missing = original(self, claim, confirmations)
        return missing if 2 * len(missing) >= len(self.members()) else set()

    patch.setattr(Succession, "_unconfirmed", unconfirmed)


def apply_a_total_before_the_fold_that_it_includes(patch: Patch) -> None:
    """Violates: a counter's delta is applied only after the events that it supersedes."""
    patch.setattr(push_order, "has_gap", lambda events: False)


def fold_in_the_background(patch: Patch) -> None:
    """Violates: a run folds a counter only as part of a user's update."""
    original = Succession.check

    def check(self: Succession) -> None:
        if self.is_confirmed and self.systems.read(RESET) is not None:
            self._write(RESET, [Operation("increment"), Operation("decrement")])
        original(self)

    patch.setattr(Succession, "check", check)


def fold_without_a_lag(patch: Patch) -> None:
    """Violates: a run is folded only many starts after it ended, so that its disk can still return."""
    original = Succession.begin
    patch.setattr(Succession, "begin", lambda self, earlier, lag=0: original(self, earlier, lag=1))


def fold_without_a_link(patch: Patch) -> None:
    """Violates: a node with other members folds only while it has a link."""
    patch.setattr(Succession, "_is_alone", lambda self: True)


def merge_unsent_events_of_a_sealed_run(patch: Patch) -> None:
    """Violates: a disk that has more events of a run than its seal is refused."""
    patch.setattr(admission, "count_events", lambda run, systems: 0)


def merge_two_copies_that_have_both_folded(patch: Patch) -> None:
    """Violates: a disk is refused if it has folded without knowing of the folds of its copy."""
    patch.setattr(FoldRecord, "conflicts_with", lambda self, other: False)


def forget_the_records_of_an_admitted_peer(patch: Patch) -> None:
    """Violates: an empty node does not join two disks that conflict."""
    patch.setattr(Ledger, "unknown", lambda self, seals, folds: ([], []))


def fold_although_a_recorded_fold_is_missing(patch: Patch) -> None:
    """Violates: a run does not fold while it lacks a fold that a recent predecessor has recorded."""
    patch.setattr(Succession, "_lacks_a_fold", lambda self: False)


def never_fold(patch: Patch) -> None:
    """Violates: counters do not grow beyond the lag."""
    patch.setattr(Succession, "_seal", lambda self, runs: None)


def admit_every_link(patch: Patch) -> None:
    """Violates: a link carries state only after both nodes have checked their disks."""
    patch.setattr(AdmittedLinks, "capabilities", lambda self: self._inner.capabilities())


def original_returns(plan: RunPlan) -> RunPlan:
    """Biases a run to a disk that returns after its snapshot has folded its run."""
    return with_old_disk(without_faults(plan), "original", lag=1)


def _only(step: str) -> Callable[[int], list[str]]:
    """Returns histories of a single step, because each of these bugs shows in one."""
    return partial(history, restarts=1, only=step)


_STAND_IN: Final = _only("let_a_snapshot_stand_in")

PLANTED: Sequence[Planted] = (
    Planted(confirm_a_run_without_comparing_its_events, history=_only("set_back")),
    Planted(confirm_two_heirs_of_one_run, history=_only("swap_with_a_copy")),
    Planted(fold_once_a_majority_has_confirmed, history=_only("set_back")),
    Planted(apply_a_total_before_the_fold_that_it_includes, history=_only("lose_a_push")),
    Planted(fold_in_the_background, history=_only("reset")),
    Planted(fold_without_a_lag, history=_STAND_IN, first=2),
    Planted(fold_without_a_link, history=_STAND_IN, first=7),
    Planted(merge_unsent_events_of_a_sealed_run, history=_STAND_IN, first=5),
    Planted(forget_the_records_of_an_admitted_peer, history=_STAND_IN, first=8),
    Planted(fold_although_a_recorded_fold_is_missing, history=_STAND_IN, first=2),
    Planted(merge_two_copies_that_have_both_folded, history=_only("start_on_the_image"), first=3),
    Planted(admit_every_link, original_returns, first=3),
    Planted(never_fold, history=partial(history, restarts=0)),
)
