"""Moves the ids and holds of a single-writer value to the id journal (`replication.state.journal`).

A write adds its id to the value, so the id is lost if the write is. Above `WINDOW_IDS`, its ids move as a batch:

1. A majority confirms a write that has the batch, under its ballot. Every later value then builds on that write.
2. A later write *copies* the batch to blocks, in its own event.
3. A majority confirms that very event. A later event would not do, because a voter may have missed the earlier push.
4. A later write *drops* the batch from the value.

These invariants follow, and `tests/simulation/journal_model.py` checks them exhaustively:

- **A block has only ids that took effect**, by step 1. A value that is created after a removal has another generation,
  and so does not find them.
- **After its quorum read, an owner finds every live id of its value.** An id is in the value, or else a majority has
  had its block since step 3. One of that majority answers the read, and sends the block with the value, because the two
  share an event. Without such a read, a missing id proves nothing.

The progress is only in memory, and holds only while each write builds on this activation's previous one. Otherwise it
starts again, which may copy an id twice, but loses none.
"""

import enum
from typing import Final

from crdtmesh.replication.agreement.ballots import NO_BALLOT, Ballot
from crdtmesh.replication.outputs import EntryKey, EventRun
from crdtmesh.replication.state.entries.operation_ids import MOVED_IDS, WINDOW_IDS, CanRun
from crdtmesh.replication.state.journal import blocks
from crdtmesh.replication.state.journal.blocks import NO_CHECK, Kind, SharedResult, check_of, token_of
from crdtmesh.replication.state.journal.journal import Journal
from crdtmesh.replication.update import Part
from crdtmesh.runtime.state.held_ids import hold_parts
from crdtmesh.runtime.state.state_lineage import NO_STAMP, Lineage, id_parts

PARTS_MAX: Final = 2
"""The most entries that `IdMoves.step` changes."""


class Step(enum.Enum):
    """How far a batch has come."""

    IDLE = enum.auto()
    WRITTEN = enum.auto()
    """The batch is in a write that no majority has confirmed."""
    CONFIRMED = enum.auto()
    COPIED = enum.auto()
    """The batch is in blocks that no majority has confirmed."""
    STORED = enum.auto()


class IdMoves:
    """One activation's progress in moving ids out of its value.

    Attributes:
        unasked: the event that a majority must confirm next, until that has been requested.
        ballot: the ballot of that event.
        results: the details of writes that the last write of the host's response will store.
        has_more_results: the host's response has a further result of this activation.
    """

    def __init__(self) -> None:
        self.unasked: EventRun | None = None
        self.ballot: Ballot = NO_BALLOT
        self.results: list[SharedResult] = []
        self.has_more_results = False
        self._step = Step.IDLE
        self._stamp = NO_STAMP
        self._ids: list[bytes] = []
        self._holds: list[bytes] = []
        # The checks of the ids that this activation has added to the value, by token.
        self._checks: dict[bytes, bytes] = {}
        self._needs_confirmation = False
        self._ticket: object = None

    @property
    def is_waiting(self) -> bool:
        """Whether the next step needs a confirmation, so that a rewrite would not advance the batch."""
        return self._step in (Step.WRITTEN, Step.COPIED)

    def build_on(self, stamp: bytes) -> None:
        """Starts again, unless the next write replaces this activation's previous one, which has this stamp."""
        if stamp != self._stamp:
            self.reset()

    def reset(self) -> None:
        """Forgets the batch. A confirmation that is still in flight then has no effect."""
        self._step, self._ids, self._holds = Step.IDLE, [], []
        self.unasked, self._ticket, self._needs_confirmation = None, None, False

    def added(self, operation_id: str) -> None:
        """Records an id that the next write adds to the value."""
        self._checks[token_of(operation_id)] = check_of(operation_id)

    def step(self, journal: Journal, key: EntryKey, lineage: Lineage, can_run: CanRun) -> tuple[Lineage, list[Part]]:
        """Returns the lineage of the next write, and the blocks that belong to its event.

        Call `wrote` after that write, or `reset` if it is refused.
        """
        if self._step is Step.CONFIRMED:
            lineage = lineage.with_generation()
            self._step, self._needs_confirmation = Step.COPIED, True
            return lineage, self._copy(journal, key, lineage.generation, can_run)
        if self._step is Step.STORED:
            lineage = lineage.without(self._ids, self._holds)
            self.reset()
        if self._step is Step.IDLE and lineage.has_more_than(MOVED_IDS if lineage.journal else WINDOW_IDS):
            self._ids, self._holds = lineage.movable()
            self._step, self._needs_confirmation = Step.WRITTEN, True
        return lineage, []

    def _copy(self, journal: Journal, key: EntryKey, generation: str, can_run: CanRun) -> list[Part]:
        checks = self._checks
        proofs = [(token, until, checks.pop(token, NO_CHECK)) for until, token in map(id_parts, self._ids)]
        if len(checks) > WINDOW_IDS * WINDOW_IDS:  # those of lost writes are never popped
            checks.clear()
        holds = [(token, owner) for owner, token in map(hold_parts, self._holds) if can_run(owner)]
        parts = journal.to_write(key, Kind.PROOFS, blocks.of_proofs(proofs), generation) if proofs else []
        return parts + (journal.to_write(key, Kind.HOLDS, blocks.of_holds(holds), generation) if holds else [])

    def wrote(self, stamp: bytes, ballot: Ballot, event: EventRun | None, shared: SharedResult | None) -> None:
        """Records a write of the value. It has stored the shared results, unless the response has more."""
        if not self.has_more_results:
            self.results = []
        elif shared is not None:
            self.results.append(shared)
        self._stamp = stamp
        if self._needs_confirmation:
            self.unasked, self.ballot, self._needs_confirmation = event, ballot, False

    def asked(self, ticket: object) -> None:
        """Records the request that a majority confirm `unasked`."""
        self.unasked, self._ticket = None, ticket

    def answered(self, ticket: object, *, is_confirmed: bool) -> None:
        """Handles the outcome of that request."""
        if ticket != self._ticket:
            return
        if is_confirmed:
            self._step, self._ticket = Step.CONFIRMED if self._step is Step.WRITTEN else Step.STORED, None
        else:
            self.reset()
