"""Has a majority confirm the writes by which a single-writer value moves its ids (`state.id_moves`).

The owner asks for these itself. A caller's own confirmation may be for another event, or for the level `local`.
"""

from collections.abc import Hashable
from contextlib import suppress
from typing import Final

from crdtmesh.crdts.errors import CrdtError
from crdtmesh.replication.agreement.ballots import Ballot
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.levels import MAJORITY
from crdtmesh.replication.state.entries.operation_ids import OPERATION_IDS_PER_KEY_MAX
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.model.objects import Activation
from crdtmesh.runtime.state.id_moves import IdMoves
from crdtmesh.runtime.turns.deduplication.deduplication import latest_lineage
from crdtmesh.runtime.turns.writes.ballot_writes import rewrite

# A register's updates wait at half a window. Contention may add 8 KiB of stamps to the value, which each write sends.
_REGISTER_IDS_MAX: Final = OPERATION_IDS_PER_KEY_MAX // 2

# Well above a round trip between busy nodes. After it the batch starts again.
_CONFIRM_NS: Final = 5_000_000_000


class IdConfirmations:
    """Requests the confirmations, and makes room in values whose ids have not moved in time."""

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel
        self._asked: dict[Hashable, tuple[Activation, IdMoves, Ballot]] = {}
        self._count = 0

    def ask(self, activation: Activation) -> None:
        """Requests the confirmation that an activation's batch needs, if there is one."""
        moves, key = activation.id_moves, activation.key
        if moves is None or moves.unasked is None or key is None:
            return
        self._count += 1
        ticket, event = ("ids", self._count), moves.unasked
        self._asked[ticket] = activation, moves, moves.ballot
        moves.asked(ticket)
        self._kernel.replica.acknowledge(
            ticket,
            key,
            event,
            level=MAJORITY,
            timeout_ns=_CONFIRM_NS,
            now_ns=self._kernel.now_ns,
            ballots={key: moves.ballot},
        )

    def answered(self, ticket: Hashable, *, is_confirmed: bool, is_preempted: bool) -> Activation | None:
        """Handles the voters' response. Returns the activation whose calls may have waited for it, if any."""
        asked = self._asked.pop(ticket, None)
        if asked is None:
            return None
        activation, moves, ballot = asked
        moves.answered(ticket, is_confirmed=is_confirmed)
        if is_preempted and ballot == activation.claim.ballot:
            activation.claim.refused()
        return activation

    def has_room(self, activation: Activation, *, is_update: bool = False) -> bool:
        """Whether a value can take the id of one more turn, besides those in flight, without displacing another.

        If not, the turn must wait while the state is rewritten to move its ids. A contended register depends on this,
        because each of its owners may write only once.
        """
        replica, claim = self._kernel.replica, activation.claim
        if not claim.has_ballot or not self._is_full(activation, is_update=is_update):
            return True
        if activation.in_flight:
            return False
        if replica.is_read_only or not self._kernel.upgrade.begin_new_format():
            return True  # previous release: it would not find a moved id, so the window displaces its oldest
        moves = activation.id_moves
        if moves is not None:
            moves.build_on(latest_lineage(replica, activation).stamp)
        if not claim.needs_reload and (moves is None or not moves.is_waiting):
            try:
                rewrite(replica, activation, wall_ms=self._kernel.wall_ms)
            except CrdtError, ReplicationError:
                return True  # the replica refuses the turn's write for the same reason, and its caller learns it
        self.ask(activation)
        return not (claim.needs_reload or self._is_full(activation, is_update=is_update))

    def _is_full(self, activation: Activation, *, is_update: bool) -> bool:
        lineage = latest_lineage(self._kernel.replica, activation)
        if is_update and self._kernel.upgrade.is_latched:
            return lineage.has_more_than(_REGISTER_IDS_MAX)
        return lineage.is_full(len(activation.in_flight))

    def turn_ended(self, activation: Activation, moves: IdMoves) -> None:
        """Requests a due confirmation. If a response's last turn has left shared results, a rewrite stores them."""
        if moves.results and not moves.has_more_results:
            with suppress(CrdtError, ReplicationError):  # their retries then get no result
                rewrite(self._kernel.replica, activation, wall_ms=self._kernel.wall_ms)
            moves.results = []
        moves.has_more_results = False
        self.ask(activation)
