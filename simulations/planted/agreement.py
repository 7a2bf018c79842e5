"""Planted bugs of consensus: each disables a rule of the models in `tests/property`, or the rule for reads.

`planted.blackbox` covers the rule `promise`. It and `planted.state` cover voter removal, voter handoff and lost disks.
Only the model and unit tests cover the rule `upgrade`.
"""

from collections.abc import Sequence
from typing import Any

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.agreement import registers
from crdtmesh.replication.agreement.promises import Promises
from crdtmesh.replication.agreement.registers import GONE_MS, plain
from crdtmesh.replication.levels import MAJORITY
from crdtmesh.replication.outputs import EventRun
from crdtmesh.replication.quorum.voter import Voter
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.state.entries.entry import Entry
from crdtmesh.replication.update import Update
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.model.objects import Activation, Turn
from crdtmesh.runtime.state.state_lineage import Lineage
from crdtmesh.runtime.turns.ballots import register_updates
from crdtmesh.runtime.turns.ballots.in_doubt_writes import InDoubtWrites
from crdtmesh.runtime.turns.ballots.register_updates import RegisterUpdates
from simulations.blackbox.bare import history
from simulations.planted.patching import Patch
from simulations.planted.replication import Planted


def forget_promises_in_a_crash(patch: Patch) -> None:
    """Violates rule `persist`: a promise is on disk before it is answered."""

    def promise(self: Promises, key: Any, ballot: Any, **_: Any) -> Any:
        return original(self, key, ballot, is_stored=False)

    original = Promises.promise
    patch.setattr(Promises, "promise", promise)


def show_the_latest_by_the_clock(patch: Patch) -> None:
    """Violates rule `stamp`: a read returns the write that is latest by ballot, not by wall clock."""
    patch.setattr(registers, "_stamp", lambda value: b"")


def lose_what_was_written_before_the_agreement(patch: Patch) -> None:
    """Violates: an ordinary write to a register that had become linearizable is reproposed under a ballot."""
    patch.setattr(RegisterUpdates, "_repropose", lambda self, activation, wall_ms: None)


def watch_the_latest_by_the_clock(patch: Patch) -> None:
    """Violates: a watch shows the same value as a read, not the latest write by wall clock."""
    patch.setattr(Entry, "value", lambda self: plain(self.data_type.value(self.store)))


def share_a_ballot(patch: Patch) -> None:
    """Violates rule `unique`: two activations never have the same ballot."""

    def following(self: Promises, _: bytes, above: Any) -> Any:
        return original(self, bytes(16), above)

    original = Promises.next
    patch.setattr(Promises, "next", following)


def tell_what_was_only_found(patch: Patch) -> None:
    """Violates rule `rewrite`: an activation returns an adopted value only once confirmed under its own ballot."""

    def hold(
        self: RegisterUpdates, activation: Activation, turn: Turn, kind: str, payload: bytes, *, now_ns: int
    ) -> None:
        if turn.has_written:
            original(self, activation, turn, kind, payload, now_ns=now_ns)
        else:
            self._replies.hold(turn, kind, payload)

    original = RegisterUpdates._hold
    patch.setattr(RegisterUpdates, "_hold", hold)


def read_what_a_majority_has(patch: Patch) -> None:
    """Violates rule `reads`: a read returns what a majority confirms under a ballot, not merely what it holds."""

    def hold(
        self: RegisterUpdates, activation: Activation, turn: Turn, kind: str, payload: bytes, *, now_ns: int
    ) -> None:
        if turn.has_written:
            original(self, activation, turn, kind, payload, now_ns=now_ns)
            return
        assert activation.key is not None
        turn.activation = None
        self._replies.hold_until_level(turn, activation.key, MAJORITY, kind, payload, now_ns=now_ns)

    original = RegisterUpdates._hold
    patch.setattr(RegisterUpdates, "_hold", hold)


def keep_operation_ids_beside_the_value(patch: Patch) -> None:
    """Violates rule `ids`: operation ids are stored in the register's value, and are discarded if it loses."""
    done: set[str] = set()

    def with_operation(self: Lineage, operation_id: str, *, wall_ms: int, until_ms: int, **_: Any) -> Lineage:
        del wall_ms, until_ms
        done.add(operation_id)
        return self

    patch.setattr(Lineage, "with_operation", with_operation)
    patch.setattr(Lineage, "has_done", lambda self, operation_id, **_: operation_id in done)


def deny_what_was_refused(patch: Patch) -> None:
    """Violates rule `fate`: an in-doubt write is resolved against a value that a majority has confirmed."""

    def take(self: InDoubtWrites, *, now_ns: int) -> None:
        del now_ns
        doubtful, self._replies.in_doubt = self._replies.in_doubt, []
        for turn in doubtful:
            self._replies.fail(turn, ErrorCode.PEER_LOST, Outcome.NOT_APPLIED, "")

    patch.setattr(InDoubtWrites, "take", take)


def write_on_after_a_later_ballot(patch: Patch) -> None:
    """Violates rule `stop`: an activation that has seen a write of a higher ballot writes only under a new one."""

    def account(self: Activation, touched: Any, version: int) -> None:
        has_news = self.claim.needs_reload
        original(self, touched, version)
        self.claim.needs_reload = has_news

    original = Activation.account
    patch.setattr(Activation, "account", account)


def leave_nothing_of_what_was_removed(patch: Patch) -> None:
    """Violates rule `removal`: a removal is a write too, because otherwise a late older write would reappear."""

    def write_state(replica: Replica, activation: Activation, *arguments: Any, **rest: Any) -> EventRun | None:
        if rest.get("until_ms") != GONE_MS:
            return original(replica, activation, *arguments, **rest)
        assert activation.key is not None
        nothing, wall_ms = [Operation("clear")], rest["wall_ms"]
        result = replica.apply(Update(activation.key, nothing, is_linearizable=True), wall_ms=wall_ms)
        activation.account_own(result.entry.version)
        return result.event

    original = register_updates.write_state  # type: ignore[attr-defined]
    patch.setattr(register_updates, "write_state", write_state)


def answer_under_any_voter_list(patch: Patch) -> None:
    """Violates rule `label`: a voter answers only requests that were made under its own voter list."""
    patch.setattr(Voter, "_is_of_another_list", lambda self, peer, question: False)


PLANTED: Sequence[Planted] = (
    Planted(answer_under_any_voter_list, scenario="confirmed_under_an_old_list"),
    Planted(deny_what_was_refused, history=history, first=2),
    Planted(forget_promises_in_a_crash, history=history, first=256),
    Planted(keep_operation_ids_beside_the_value, history=history, first=27),
    Planted(leave_nothing_of_what_was_removed, scenario="removed_before_an_old_write_came"),
    Planted(lose_what_was_written_before_the_agreement, scenario="written_before_it_was_agreed"),
    Planted(read_what_a_majority_has, history=history, first=36),
    Planted(share_a_ballot, history=history),
    Planted(show_the_latest_by_the_clock, scenario="preempted_with_a_later_timestamp"),
    Planted(tell_what_was_only_found, history=history, first=36),
    Planted(watch_the_latest_by_the_clock, scenario="preempted_with_a_later_timestamp"),
    Planted(write_on_after_a_later_ballot, scenario="written_under_an_old_ballot"),
)
"""The bugs of this module."""
