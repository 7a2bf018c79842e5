"""Planted bugs in the folding of ended runs, one for each rule. The histories in `simulations.restarts` catch them."""

from collections.abc import Mapping, Sequence

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.ended_runs import claims, push_order
from crdtmesh.replication.ended_runs.succession import Succession
from simulations.planted.patching import Patch
from simulations.planted.replication import Planted
from simulations.restarts.histories import RESET, history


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
        return missing if 2 * len(missing) >= len(self._members()) else set()

    patch.setattr(Succession, "_unconfirmed", unconfirmed)


def apply_a_total_before_the_fold_that_it_includes(patch: Patch) -> None:
    """Violates: a counter's delta is applied only after the events that it supersedes."""
    patch.setattr(push_order, "has_gap", lambda events: False)


def fold_in_the_background(patch: Patch) -> None:
    """Violates: a run folds a counter only as part of a user's update."""
    original = Succession.check

    def check(self: Succession) -> None:
        if self.is_confirmed and self._systems.read(RESET) is not None:
            self._write(RESET, [Operation("increment"), Operation("decrement")])
        original(self)

    patch.setattr(Succession, "check", check)


def short_history(seed: int) -> list[str]:
    """Runs a history with few restarts. Each of these bugs shows in a single step, so it needs no aged mesh."""
    return history(seed, restarts=20)


PLANTED: Sequence[Planted] = (
    Planted(confirm_a_run_without_comparing_its_events, history=short_history),
    Planted(confirm_two_heirs_of_one_run, history=short_history, first=3),
    Planted(fold_once_a_majority_has_confirmed, history=short_history),
    Planted(apply_a_total_before_the_fold_that_it_includes, history=short_history),
    Planted(fold_in_the_background, history=short_history, first=3),
)
