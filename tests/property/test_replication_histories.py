"""Random histories end in the state that their specification gives, and this check detects broken repair rules."""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Any

import pytest

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.persistence.errors import CorruptRecord
from crdtmesh.replication.anti_entropy import missing_parts
from crdtmesh.replication.anti_entropy.repair_session import RepairSession
from crdtmesh.replication.exchange import Exchange
from crdtmesh.replication.log.checkpoint import Checkpoints
from crdtmesh.replication.messages import Repair
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.state.shards.shard import Shard
from crdtmesh.replication.transfer.merge import Merge
from crdtmesh.replication.transfer.receiver import Staging, Stagings
from crdtmesh.replication.transfer.sender import OutgoingTransfer
from tests.property.histories import SETS, History
from tests.unit.crdtmesh.replication import mesh

HISTORIES = 2_000 if os.environ.get("TESTS_HYPOTHESIS_PROFILE") == "deep" else 200

# A planted fault must be detected within this many histories.
CAUGHT_WITHIN = 400


def test_histories_converge_to_their_specification() -> None:
    handovers = 0
    for seed in range(HISTORIES):
        history = History(seed)
        assert (seed, []) == (seed, history.run())
        handovers += history.handovers
    # Otherwise the fallback was not tried at all.
    assert HISTORIES // 2 < handovers


# --- planted faults


def repair_without_base(patch: pytest.MonkeyPatch) -> None:
    """Violates the rule that the context of a repaired entry also covers the dots that both sides already have."""

    def draft(self: RepairSession, *arguments: Any, **rest: Any) -> Repair:
        self._base = CausalContext(self.shard.table)
        return original(self, *arguments, **rest)

    original = RepairSession._draft
    patch.setattr(RepairSession, "_draft", draft)


def repair_as_if_nothing_was_kept(patch: pytest.MonkeyPatch) -> None:
    """Plants a fault: a repair's context covers the dots that it omits because both sides hold them."""

    def without_kept(state: Any, theirs: CausalContext, kept: list[int]) -> Any:
        return original(state, theirs, [])

    original = missing_parts._lacking
    patch.setattr(missing_parts, "_lacking", without_kept)


def repair_below_the_trim_mark(patch: pytest.MonkeyPatch) -> None:
    """Violates the rule that a peer that lacks trimmed dots gets the whole shard."""

    def compare(self: Any, vectors: Any, source: str, *, is_back: bool) -> None:
        lows = [shard.low for shard, _ in vectors]
        for shard, _ in vectors:
            shard.low = CausalContext(shard.table)
        try:
            original(self, vectors, source, is_back=is_back)
        finally:
            for (shard, _), low in zip(vectors, lows, strict=True):
                shard.low = low

    original = Exchange._compare
    patch.setattr(Exchange, "_compare", compare)


def take_over_with_the_first_chunk(patch: pytest.MonkeyPatch) -> None:
    """Violates the rule that a transfer's contexts apply only after the whole shard has arrived."""

    def stage(self: OutgoingTransfer, *arguments: Any) -> Any:
        self.is_done = True
        return original(self, *arguments)

    original = OutgoingTransfer._draft_stage
    patch.setattr(OutgoingTransfer, "_draft_stage", stage)


def take_over_without_the_known(patch: pytest.MonkeyPatch) -> None:
    """Plants a fault: a shard transfer merges the applied set but not the known set."""

    def take_over(self: Shard, offered: Any, states: Any, **rest: Any) -> Any:
        nothing = CausalContext(self.table)
        return original(self, offered._replace(known=nothing.union(offered.low)), states, **rest)

    original = Shard.take_over
    patch.setattr(Shard, "take_over", take_over)
    patch.setattr(Merge, "prepare", lambda self: iter(()))  # joins that are computed ahead would bypass the fault


def keep_what_the_sender_lacks(patch: pytest.MonkeyPatch) -> None:
    """Violates the rule that an entry missing from a transferred bucket is empty at the sender."""

    def take_over(self: Shard, offered: Any, states: Any, *, buckets: Any, rows: Any) -> Any:
        return original(self, offered, states, buckets=(), rows=rows)

    original = Shard.take_over
    patch.setattr(Shard, "take_over", take_over)


def forget_what_changed_meanwhile(patch: pytest.MonkeyPatch) -> None:
    """Violates the rule that the last chunk carries the changes since the offer, which its applied set covers."""
    patch.setattr(OutgoingTransfer, "_changed", lambda self: [])


def trim_above_what_was_applied(patch: pytest.MonkeyPatch) -> None:
    """Violates the rule that the trim point lies within the applied set."""

    def prefixes(context: CausalContext) -> CausalContext:
        bounds = []
        for replica in context.replicas():
            first = replica << 44 | 1
            bounds += [first, first + context.greatest(replica)]
        return CausalContext.of_bounds(context.table, bounds)

    patch.setattr(mesh, "prefixes", prefixes)


def write_a_checkpoint_without_its_context(patch: pytest.MonkeyPatch) -> None:
    """Violates the rule that a checkpoint stores the known set together with the entries and the applied set."""

    def begin(self: Checkpoints, *arguments: Any) -> None:
        original(self, *arguments)
        self._marks = [mark._replace(known=CausalContext(mark.shard.table)) for mark in self._marks]

    original = Checkpoints.begin
    patch.setattr(Checkpoints, "begin", begin)


def log_a_takeover_without_its_chunks(patch: pytest.MonkeyPatch) -> None:
    """Violates the rule that a received shard transfer is logged completely."""

    def take(self: Stagings, shard: Shard) -> Any:
        return original(self, shard)._replace(messages=())

    original = Stagings.take
    patch.setattr(Stagings, "take", take)


def keep_chunks_that_are_outdated(patch: pytest.MonkeyPatch) -> None:
    """Violates the rule that a resumed transfer keeps only the chunks that are unchanged at the sender."""

    def resume(self: Staging, earlier: Staging) -> None:
        earlier._done = {bucket: self._bucket_hashes[bucket] for bucket in earlier._done}
        original(self, earlier)

    original = Staging.resume
    patch.setattr(Staging, "resume", resume)


FAULTS: list[Callable[[pytest.MonkeyPatch], None]] = [
    repair_without_base,
    repair_as_if_nothing_was_kept,
    repair_below_the_trim_mark,
    take_over_with_the_first_chunk,
    keep_what_the_sender_lacks,
    forget_what_changed_meanwhile,
    trim_above_what_was_applied,
    write_a_checkpoint_without_its_context,
    log_a_takeover_without_its_chunks,
    keep_chunks_that_are_outdated,
]

# The faults that one of production's own checks notices first. Any other exception means that the patch is broken.
CHECKS = {
    trim_above_what_was_applied: "only applied events may be trimmed",
    log_a_takeover_without_its_chunks: "offered without their entries",
}


@pytest.mark.sampled(2)
@pytest.mark.parametrize("plant", FAULTS, ids=lambda plant: plant.__name__)
def test_planted_fault_is_noticed(plant: Callable[[pytest.MonkeyPatch], None], monkeypatch: pytest.MonkeyPatch) -> None:
    plant(monkeypatch)
    for seed in range(CAUGHT_WITHIN):
        try:
            # Every other history is full of crashes.
            problems = History(seed, crashes=1 + seed % 2 * 5).run()
        except (AssertionError, CorruptRecord) as error:
            if plant not in CHECKS or CHECKS[plant] not in str(error):
                raise
            problems = [repr(error)]
        if problems:
            print(f"{plant.__name__}: noticed by history {seed}: {problems[0]}")
            return
    pytest.fail(f"{plant.__name__} was not noticed within {CAUGHT_WITHIN} histories")


def after_removal_above_the_trim_point() -> set[Any]:
    """Returns what "b" shows after a shard transfer from "a", which has removed an element that it still indexes."""
    both = mesh.Mesh("ab", options=ReplicationOptions(shards=1))
    both.connect_all()
    both.update("a", SETS[0], mesh.add("shared"))  # otherwise "b" counts as a new node, and gets all dots
    both.settle()
    both.update("a", SETS[0], mesh.add("trimmed"))
    both["a"].sync()
    both.forget_all("a")
    both.update("b", SETS[1], mesh.add("removed"), mesh.add("kept"))
    both["b"].sync()
    for message in both.take_sent("b"):
        both.deliver("b", message)
    assert {"kept", "removed"} == set(both.value("a", SETS[1]))
    both.update("a", SETS[1], mesh.remove("removed"))
    both["a"].sync()
    both.take_sent("a")
    for _ in range(5):
        both.advance()
        both.drain()
    assert 1 == both["b"].replica.counters()["handover.taken"]
    return set(both.value("b", SETS[1]))


def test_transfer_without_the_known_set_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    # This history is too rare for the random ones: 400 of them may miss the fault.
    assert {"kept"} == after_removal_above_the_trim_point()
    take_over_without_the_known(monkeypatch)
    assert {"kept", "removed"} == after_removal_above_the_trim_point()
