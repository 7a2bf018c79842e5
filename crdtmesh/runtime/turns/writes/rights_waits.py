"""Updates and turn results that wait for rights of a bounded counter, which `rights.fetcher` gets from peers.

A turn stays in flight while its result waits, so its handler runs only once.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import InvalidOperation
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.update import Update
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.messages import CallFailure, Operations, TurnEffects
from crdtmesh.runtime.model.objects import Activation, Turn
from crdtmesh.runtime.model.phases import TimedTask, TurnPhase
from crdtmesh.runtime.state.counter_shares import COUNTER_TYPE, ShareRecord, own_rights, rights_in, rights_needed

WAIT_NS_MAX: Final = 5_000_000_000
"""The longest wait for rights. A peer that is silent for this long is about to be declared dead."""

# A wait ends this part of the remaining time before the deadline, so that the caller gets a refusal and not a timeout.
_MARGIN_PART: Final = 8

Answer = tuple[int, str, bytes, Operations]


class Wait(NamedTuple):
    """A turn that waits until this node holds `needed` rights, at most until `until_ns`."""

    turn: Turn
    needed: int
    until_ns: int


class HeldResponses(NamedTuple):
    """A result that waits for rights, followed by its host's later responses for the same actor."""

    answers: list[Answer]
    failures: list[CallFailure]


class RightsWaits:
    """Holds back the decrements for which other nodes have the rights, and records which counters this node uses.

    Attributes:
        waiting: the waits for each counter, oldest first. Each is a call in flight, so `calls_max` bounds them.
        held: the responses of the activations whose turn is waiting.
        registered: the counters whose record is known to need no change when this node uses them.
    """

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel
        self._replica = kernel.replica
        self.waiting: dict[EntryKey, list[Wait]] = {}
        self.held: dict[Activation, HeldResponses] = {}
        self.registered: set[EntryKey] = set()

    def holds_update(self, turn: Turn, update: Update) -> bool:
        """Makes a direct update wait that was refused for lack of rights. Returns False if waiting cannot help."""
        for key, operations in update.parts:
            if key.type_name == COUNTER_TYPE and self._waits(turn, key, operations):
                turn.phase = TurnPhase.QUEUED
                turn.activation = None
                return True
        return False

    def holds_result(self, activation: Activation, turn: Turn, answer: Answer) -> bool:
        """Returns True if a result for a bounded counter must wait for rights, or for an earlier result that does."""
        if activation in self.held:
            self.held[activation].answers.append(answer)
            return True
        _, _, _, changes = answer
        operations = changes.operations if isinstance(changes, TurnEffects) else changes
        if turn.is_void or isinstance(operations, InvalidOperation) or not operations:
            return False
        assert activation.key is not None
        refresh_view(activation)
        if not self._waits(turn, activation.key, operations):
            return False
        self.held[activation] = HeldResponses([answer], [])
        return True

    def _waits(self, turn: Turn, key: EntryKey, operations: Sequence[Operation]) -> bool:
        kernel = self._kernel
        needed = rights_needed(operations)
        if not needed:
            return False
        if needed <= own_rights(self._replica, key) or needed > sum(rights_in(self._replica, key).values()):
            return False
        left_ns = turn.deadline_ns - kernel.now_ns
        until_ns = kernel.now_ns + min(WAIT_NS_MAX, left_ns - left_ns // _MARGIN_PART)
        self.waiting.setdefault(key, []).append(Wait(turn, needed, until_ns))
        kernel.timers.arm_by(TimedTask.RIGHTS, kernel.now_ns)
        ShareRecord(self._replica, key, kernel.wall_ms).add_user(kernel.placement.node)
        return True

    def record_use(self, key: EntryKey, operations: Sequence[Operation]) -> None:
        """Updates a counter's record after a user's operations were applied."""
        transfers = [each.arguments for each in operations if each.name == "transfer"]
        if key in self.registered and not transfers:
            return
        node, own_id = self._kernel.placement.node, self._replica.replica_id
        record = ShareRecord(self._replica, key, self._kernel.wall_ms)
        record.add_user(node)
        for receiver, amount in transfers:
            assert isinstance(amount, int)
            record.place(node, str(receiver), amount)
        if not record.placed(node, own_id):
            self.registered.add(key)
        elif rights_needed(operations) and not own_rights(self._replica, key):
            record.unpin(node)


def refresh_view(activation: Activation) -> None:
    """Makes the open snapshot of a bounded counter show the current state, with the rights that have arrived since.

    The running turns need no isolation from that state, because their operations change only this node's own totals.
    """
    if activation.view is not None:
        activation.view.own_store = None
        activation.forget_copy()
