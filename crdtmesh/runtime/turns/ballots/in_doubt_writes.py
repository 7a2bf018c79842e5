"""Resolves in-doubt writes: writes of an actor's state under a Paxos ballot that a majority did not confirm.

A write is in doubt if the voters did not confirm it in time, or if it was *preempted*: they rejected it because another
activation holds a higher ballot. Such a write is not necessarily lost, because the next activation may have adopted it:

    A writes at n0. n1 has promised a higher ballot to B and rejects the write.
    B also read from n0 when it took its ballot, so B builds on A's write.

Each value has a *lineage*, a record of the writes that led to it (`state_lineage`). This node asks a majority to
confirm the value that it now has, and looks for the write in that value's lineage. The caller then gets one of three
outcomes:

- `ok` if the lineage includes the write. The turn's effects start only now. A call with an operation id is also `ok` if
  another attempt took effect, and then gets the stored result.
- `not_applied` if the lineage lacks the write and the confirmed value has a higher ballot than the write.
- `unknown` if the deadline passes first, or if the lineage no longer reaches back to the write. A lost write is also
  `unknown` if it has an operation id, because another attempt may still succeed, or if it changed other entries too.
  A write without a ballot is `unknown` at once, because no lineage records it.

A confirmed value with the same ballot does not prove that a write is lost:

    A writes x and asks a majority to confirm it. A writes y, which is rejected. Then x is confirmed.
    The lineage of x lacks y, but B may still adopt y.

The activation with the higher ballot may never write, which would leave the caller waiting until its deadline. So while
no other activation has written, this node takes an even higher ballot and confirms its value under that. It does the
same if another activation has written, but the value has not changed for a few seconds. That activation may have been
preempted too, or may have stopped before it relayed the turn's outbox calls.

A read-only turn has no write that could be in doubt: a handler's call fails with `not_applied`, and a read by the node
is retried. A single-entry update by the node is also retried if its write was lost, without the caller noticing.
"""

from collections.abc import Hashable, Mapping
from typing import Final

from crdtmesh.replication.agreement.ballots import Ballot, ballot_of
from crdtmesh.replication.levels import MAJORITY
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.named_entries import PackedBatch
from crdtmesh.runtime.address import ActorAddress, state_key
from crdtmesh.runtime.definition import OPAQUE_TYPE
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.model.objects import Activation, Turn
from crdtmesh.runtime.model.phases import TimedTask, TurnKind
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.runtime.state.state_lineage import Lineage
from crdtmesh.runtime.turns.deduplication.deduplication import RUN
from crdtmesh.runtime.turns.replies.replies import Replies
from crdtmesh.runtime.turns.writes.ballot_writes import is_newest
from crdtmesh.runtime.turns.writes.results import Results
from crdtmesh.runtime.workflow import REPEAT_ROUTE

_SECOND_NS: Final = 1_000_000_000

# The interval at which a majority is asked again about a write whose outcome is unknown. Every change of the entry also
# triggers a request, so the interval matters only if responses are lost or nobody writes.
_RETRY_NS: Final = _SECOND_NS

# How long such a request waits for the voters. Later responses are discarded, so this must exceed a round trip between
# busy nodes, or no write would be resolved.
_CONFIRM_NS: Final = 5 * _SECOND_NS

# How long a local write may stay in doubt while another activation's value does not change. This node then takes a new
# ballot to force a decision, which preempts the other activation. The time is therefore well above what a healthy
# activation needs to get a ballot, write, and move its outbox calls out of the state.
_STALLED_NS: Final = 3 * _SECOND_NS

# How long after its deadline a turn with an unconfirmed write is still tracked, if it has requested further calls. Its
# caller has gone by then. But if the write turns out to have taken effect, those calls must still start.
_WORKFLOW_GRACE_NS: Final = 600 * _SECOND_NS

_NOT_KNOWN: Final = "; it is no longer known whether the call took effect"

# The kinds of turns that run no handler. They have no external side effects, so the node can safely retry them.
_NODE_OPERATIONS: Final = (TurnKind.UPDATE, TurnKind.READ)


class InDoubtWrites:
    """Tracks the turns whose write is *in doubt*: no majority has confirmed it, but it may have taken effect.

    Attributes:
        again: the node's reads and updates that did not take effect. The runtime retries them.
    """

    def __init__(
        self, kernel: Kernel, replies: Replies, results: Results, activations: Mapping[EntryKey, Activation]
    ) -> None:
        self._kernel = kernel
        self._activations = activations
        self._outbox = results.outbox
        self._deduplication = results.deduplication
        self._timers = kernel.timers
        self._replica = kernel.replica
        self._replies = replies
        self._turns: dict[EntryKey, list[Turn]] = {}
        # The values that a majority is being asked to confirm, by ticket. Each entry has at most one request in flight
        # per ballot, because a request under a preempted ballot may wait for a frozen voter until it times out.
        self._asked: dict[Hashable, tuple[EntryKey, Lineage]] = {}
        self._busy: set[tuple[EntryKey, Ballot]] = set()
        # Detects entries whose value has stopped changing. For each entry: the ballot and write number at the last
        # tick, and the time when they were first seen.
        self._unchanged: dict[EntryKey, tuple[bytes, int]] = {}
        self._last = 0
        self._next_ns = 0
        self.again: list[Turn] = []

    def take(self, *, now_ns: int) -> None:
        """Takes the turns whose write was just preempted or timed out, and asks a majority whether it took effect.

        Three kinds of turns need no such request. A read or update by the node that wrote nothing is queued for a
        retry. A read-only call of a handler fails as `not_applied`. A turn that had no ballot fails as `unknown`.
        """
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
                message = f"actor {turn.actor} was taken over by another node while this call read it; call again"
                self._replies.fail(turn, ErrorCode.PEER_LOST, Outcome.NOT_APPLIED, message)
                continue
            if not turn.stamp:
                self._replies.fail(turn, ErrorCode.PEER_LOST, Outcome.UNKNOWN, _taken_over(turn) + _NOT_KNOWN)
                continue
            assert turn.activation.key is not None
            self._turns.setdefault(turn.activation.key, []).append(turn)
            self._ask(turn.activation.key, now_ns)

    def changed(self, key: EntryKey, *, now_ns: int) -> None:
        """Handles a change of an entry: its new value may show whether unconfirmed writes took effect."""
        if key in self._turns:
            self._ask(key, now_ns)

    def wanted_rows(self, batch: PackedBatch) -> list[bytes]:
        """Returns the transferred rows for `changed`: all states, while a write is in doubt."""
        return batch.all_if(batch.type_name == OPAQUE_TYPE and bool(self._turns))

    def has_write_of(self, actor: ActorAddress) -> bool:
        """Whether a write of an actor's state is in doubt."""
        return EntryKey(actor.system, state_key(actor), OPAQUE_TYPE) in self._turns

    def fail_all(self) -> None:
        """Fails all unconfirmed writes as `unknown`. Used when this node joins another mesh, with other voters."""
        turns = [turn for turns in self._turns.values() for turn in turns]
        self._turns.clear()
        for turn in (*turns, *self._replies.take_stamped()):
            message = f"actor {turn.actor} was called while its node joined a mesh, which may have another state"
            self._replies.fail(turn, ErrorCode.TIMEOUT, Outcome.UNKNOWN, message)

    def _ask(self, key: EntryKey, now_ns: int) -> None:
        """Asks a majority to confirm an entry's value, under the ballot with which that value was written."""
        lineage = self._lineage(key)
        if (key, lineage.ballot) in self._busy or not lineage.stamps:
            return
        self._last += 1
        ticket = ("fate", self._last)
        self._asked[ticket] = key, lineage
        self._busy.add((key, lineage.ballot))
        self._replica.acknowledge(
            ticket, key, None, level=MAJORITY, timeout_ns=_CONFIRM_NS, now_ns=now_ns, ballots={key: lineage.ballot}
        )

    def _lineage(self, key: EntryKey) -> Lineage:
        entry = self._replica.written(key)
        return opaque.NO_LINEAGE if entry is None else opaque.lineage_in(entry.store)

    def answered(self, ticket: Hashable, *, is_confirmed: bool, now_ns: int) -> None:
        """Handles the voters' response to a request to confirm a value. Other components' requests are ignored."""
        asked = self._asked.pop(ticket, None)
        if asked is None:
            return
        key, lineage = asked
        self._busy.discard((key, lineage.ballot))
        turns = self._turns.pop(key, [])
        if is_confirmed:
            turns = [turn for turn in turns if not self._resolve(turn, lineage)]
        if turns:
            self._turns[key] = turns
            if self._lineage(key) != lineage:  # it changed while the request was in flight
                self._ask(key, now_ns)

    def _resolve(self, turn: Turn, lineage: Lineage) -> bool:
        """Decides whether a turn's write took effect. `lineage` lists the writes that led to a confirmed value.

        Ends or retries the turn accordingly. Returns False if its outcome is still unknown.
        """
        is_included = lineage.includes(turn.stamp)
        if is_included:
            if any(call.name.startswith(self._outbox.turn_name(turn)) for call in lineage.calls):
                return self._relay_here(turn, lineage)
            turn.to_relay = ()
            self._replies.end_held(turn)
            return True
        is_update = turn.kind is TurnKind.UPDATE
        found = self._deduplication.find_in_confirmed(turn, lineage) if turn.operation_id and not is_update else RUN
        if found.failure is not None:
            outcome = Outcome.UNKNOWN if is_included is None else Outcome.NOT_APPLIED
            self._replies.fail_with(turn, found.failure._replace(outcome=outcome))
            return True
        if found is not RUN:
            if any(call.name.startswith(self._outbox.turn_name(turn)) for call in lineage.calls):
                return False
            turn.workflow = REPEAT_ROUTE if found.has_route else None
            self._replies.reply(turn, found.type_url, found.payload)
            return True
        if lineage.ballot <= ballot_of(turn.stamp):
            return False
        if is_update and not turn.others and is_included is False:
            self.again.append(turn)
            return True
        message = _taken_over(turn)
        if is_included is None:
            self._replies.fail(turn, ErrorCode.PEER_LOST, Outcome.UNKNOWN, message + _NOT_KNOWN)
        else:
            # Another attempt with the same operation id may still take effect, and a multi-entry update has already
            # changed its other entries.
            outcome = Outcome.UNKNOWN if turn.operation_id or turn.others else Outcome.NOT_APPLIED
            self._replies.fail(turn, ErrorCode.PEER_LOST, outcome, message + ", without this call's write; call again")
        return True

    def _relay_here(self, turn: Turn, lineage: Lineage) -> bool:
        """Handles a turn whose write took effect, but whose outbox calls are still embedded in the state.

        The turn goes to `OutboxRelay`, which moves the calls out before the caller gets the reply.

        Returns:
            False if another activation has taken over. That activation moves the calls out, and the turn keeps waiting.
        """
        assert turn.activation is not None
        if not is_newest(self._activations, turn.activation, lineage):
            return False
        turn.to_relay = lineage.calls
        self._replies.end_held(turn)
        return True

    def tick(self, *, now_ns: int) -> None:
        """Asks a majority again about the unconfirmed writes, and forgets turns whose outcome no longer matters.

        The outcome matters while a caller waits for it. If the turn has further calls to start, it matters until
        `_WORKFLOW_GRACE_NS` after the deadline. This also forces a decision under a new ballot if no other activation
        has written, or if the value has not changed for `_STALLED_NS`.
        """
        self._next_ns = now_ns + _RETRY_NS
        unchanged, self._unchanged = self._unchanged, {}
        for key, turns in list(self._turns.items()):
            waiting = []
            for turn in turns:
                has_calls = turn.workflow is not None or bool(turn.outbox_calls)
                if turn.caller is not None or (has_calls and now_ns < turn.deadline_ns + _WORKFLOW_GRACE_NS):
                    waiting.append(turn)
                else:
                    self._replies.fail(turn, ErrorCode.TIMEOUT, Outcome.UNKNOWN, "")
            if waiting:
                self._turns[key] = waiting
                self._ask(key, now_ns)
                last, lineage = waiting[-1].activation, self._lineage(key)
                stamp, since_ns = unchanged.get(key, (lineage.stamp, now_ns))
                if stamp != lineage.stamp:
                    since_ns = now_ns
                self._unchanged[key] = lineage.stamp, since_ns
                is_own = last is not None and is_newest(self._activations, last, lineage)
                if is_own or now_ns - since_ns >= _STALLED_NS:
                    self._kernel.upward.confirm(key, now_ns)
            else:
                del self._turns[key]

    def next_ns(self) -> int | None:
        """Returns when `tick` should be called; None if no write has an unknown outcome."""
        return self._next_ns if self._turns else None


def _taken_over(turn: Turn) -> str:
    return f"actor {turn.actor} was taken over by another node while this call ran"
