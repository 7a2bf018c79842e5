"""Fates of refused turns: whether a write counts whose activation was overtaken by another one.

A refusal does not say that a write is lost: the activation that came after may have gone on from it.

    A writes at n0. n1 has promised B a higher ballot, and refuses. B has asked n0 too, and goes on from A's write.

So the node of A has a majority confirm the value that it has, and reads in its history whether A's write is part of
it. If so the caller is told `ok`. It is told `not_applied` only by a value of a higher ballot than the write's:

    A writes x, and a majority is asked whether x counts. A writes y, which is refused. Then x is confirmed.
    That x lacks y says nothing: B may still go on from y.

The caller is told `unknown` when its time is over before. The workflow of a turn begins after `ok` only.

A call that only looked has nothing to lose: a handler's is told to call again, and a read by the node is repeated.

A call with an operation id is `ok`, too, when another try of it counts: then it has the answer that a repeat gets.

The activation that was promised the higher ballot may never write. So while none does, the activation here takes a
higher one still, and confirms its value by that: a caller that has an hour would wait for as long.

The node's own update of a value is done again when it does not count, and nobody hears of that.
"""

from collections.abc import Hashable, Mapping
from typing import Final

from crdtmesh.replication.agreement.ballots import ballot_of
from crdtmesh.replication.levels import MAJORITY
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.registry.kernel import Kernel, Need
from crdtmesh.runtime.registry.phases import TimedTask, TurnKind
from crdtmesh.runtime.registry.records import Activation, Turn
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.runtime.state.state_lineage import Lineage
from crdtmesh.runtime.turns.ballot_writes import is_newest
from crdtmesh.runtime.turns.outbox_calls import OutboxCalls
from crdtmesh.runtime.turns.replies import Replies

_SECOND_NS: Final = 1_000_000_000

# The next value is looked at as soon as it comes. This is for answers that were lost.
_RETRY_NS: Final = _SECOND_NS

# For so long after its deadline a turn may still begin what it asked to be done next.
_WORKFLOW_GRACE_NS: Final = 600 * _SECOND_NS


# The node's own updates and reads can be done again.
_NODE_OPERATIONS: Final = (TurnKind.UPDATE, TurnKind.READ)


class InDoubtWrites:
    """Turns of one node whose writes were refused, by the entry that they wrote.

    Attributes:
        again: updates by the node that did not count; the runtime places them again.
    """

    def __init__(
        self, kernel: Kernel, replies: Replies, outbox: OutboxCalls, activations: Mapping[EntryKey, Activation]
    ) -> None:
        self._kernel = kernel
        self._activations = activations
        self._outbox = outbox
        self._timers = kernel.timers
        self._replica = kernel.replica
        self._replies = replies
        self._turns: dict[EntryKey, list[Turn]] = {}
        # The values that a majority is asked to confirm, by ticket; each entry has one question at a time.
        self._asked: dict[Hashable, tuple[EntryKey, Lineage]] = {}
        self._busy: set[EntryKey] = set()
        self._last = 0
        self._next_ns = 0
        self.again: list[Turn] = []

    def take(self, *, now_ns: int) -> None:
        """Takes over the turns that were refused since the last call."""
        in_doubt, self._replies.in_doubt = self._replies.in_doubt, []
        if not self._turns:
            self._next_ns = now_ns + _RETRY_NS
            if in_doubt:
                self._timers.arm(TimedTask.DECIDE, self._next_ns)
        for turn in in_doubt:
            if turn.kind in _NODE_OPERATIONS and not turn.has_written:
                self.again.append(turn)
                continue
            assert turn.activation is not None
            if turn.is_read_only_call:
                message = f"actor {turn.call[1]} was taken over by another node while this call read it; call again"
                self._replies.fail(turn, ErrorCode.PEER_LOST, Outcome.NOT_APPLIED, message)
                continue
            assert turn.activation.key is not None
            self._turns.setdefault(turn.activation.key, []).append(turn)
            self._ask(turn.activation.key, now_ns)

    def changed(self, key: EntryKey, *, now_ns: int) -> None:
        """An entry has another value: perhaps one that decides."""
        if key in self._turns:
            self._ask(key, now_ns)

    def fail_all(self) -> None:
        """Nobody will know whether the writes that are under way count: this node joins another mesh."""
        turns = [turn for turns in self._turns.values() for turn in turns]
        self._turns.clear()
        for turn in (*turns, *self._replies.take_stamped()):
            message = f"actor {turn.call[1]} was called while its node joined a mesh, which may have another state"
            self._replies.fail(turn, ErrorCode.TIMEOUT, Outcome.UNKNOWN, message)

    def _ask(self, key: EntryKey, now_ns: int) -> None:
        """Has a majority confirm the value of an entry, under the ballot that it was written with."""
        lineage = self._lineage(key)
        if key in self._busy or not lineage.stamps:
            return
        self._last += 1
        ticket = ("fate", self._last)
        self._asked[ticket] = key, lineage
        self._busy.add(key)
        self._replica.acknowledge(
            ticket, key, None, level=MAJORITY, timeout_ns=_RETRY_NS, now_ns=now_ns, ballots={key: lineage.ballot}
        )

    def _lineage(self, key: EntryKey) -> Lineage:
        entry = self._replica.written(key)
        return opaque.NO_LINEAGE if entry is None else opaque.lineage_in(entry.store)

    def answered(self, ticket: Hashable, *, is_confirmed: bool, now_ns: int) -> None:
        """A majority has confirmed a value, or did not; tickets of others are ignored."""
        asked = self._asked.pop(ticket, None)
        if asked is None:
            return
        key, lineage = asked
        self._busy.discard(key)
        turns = self._turns.pop(key, [])
        if is_confirmed:
            turns = [turn for turn in turns if not self._resolve(turn, lineage)]
        if turns:
            self._turns[key] = turns
            if self._lineage(key) != lineage:  # it changed while the question was on its way
                self._ask(key, now_ns)

    def _resolve(self, turn: Turn, lineage: Lineage) -> bool:
        """Ends a turn if a value that a majority has confirmed decides the turn's fate; whether it does."""
        is_included = lineage.includes(turn.stamp) if turn.stamp else None
        if is_included:
            if any(call.name.startswith(self._outbox.turn_name(turn)) for call in lineage.calls):
                return self._relay_here(turn, lineage)
            turn.carried = ()
            self._replies.end_held(turn)
            return True
        is_update = turn.kind is TurnKind.UPDATE
        if turn.operation_id and not is_update and lineage.has_done(turn.operation_id, wall_ms=0):
            if any(call.name.startswith(self._outbox.turn_name(turn)) for call in lineage.calls):
                return False
            turn.workflow = None
            assert turn.activation is not None
            assert turn.activation.key is not None
            answer = self._replica.answer_to(turn.activation.key, turn.operation_id, wall_ms=0)
            self._replies.reply(turn, answer.type_url, answer.payload)
            return True
        if lineage.ballot <= ballot_of(turn.stamp):
            return False
        if is_update and not turn.others and is_included is False:
            self.again.append(turn)
            return True
        message = f"actor {turn.call[1]} was taken over by another node while this call ran"
        if is_included is None:
            message += "; it is no longer known whether the call took effect"
            self._replies.fail(turn, ErrorCode.PEER_LOST, Outcome.UNKNOWN, message)
        else:
            # Another try under the same operation id may still count; of several entries the others have changed.
            outcome = Outcome.UNKNOWN if turn.operation_id or turn.others else Outcome.NOT_APPLIED
            self._replies.fail(turn, ErrorCode.PEER_LOST, outcome, message + ", without this call's write; call again")
        return True

    def _relay_here(self, turn: Turn, lineage: Lineage) -> bool:
        """Has the calls that a turn left moved out, unless another activation is to do it."""
        assert turn.activation is not None
        if not is_newest(self._activations, turn.activation, lineage):
            return False
        turn.carried = lineage.calls
        self._replies.end_held(turn)
        return True

    def tick(self, *, now_ns: int) -> None:
        """Asks again, and forgets turns that nobody waits for any more."""
        self._next_ns = now_ns + _RETRY_NS
        for key, turns in list(self._turns.items()):
            waiting = []
            for turn in turns:
                is_kept = turn.workflow is not None and now_ns < turn.deadline_ns + _WORKFLOW_GRACE_NS
                if turn.caller is not None or is_kept:
                    waiting.append(turn)
                else:
                    self._replies.fail(turn, ErrorCode.TIMEOUT, Outcome.UNKNOWN, "")
            if waiting:
                self._turns[key] = waiting
                self._ask(key, now_ns)
                last = waiting[-1].activation
                if last is not None and is_newest(self._activations, last, self._lineage(key)):
                    self._kernel.pass_on(Need.CONFIRM, key, now_ns)
            else:
                del self._turns[key]

    def next_ns(self) -> int | None:
        """When `tick` is wanted."""
        return self._next_ns if self._turns else None
