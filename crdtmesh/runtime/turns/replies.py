"""Callers and the replies to them, held until the commit that they depend on.

A reply that could show uncommitted state is *held*: `seal` closes the held ones of a loop turn under one ticket, and
the replica's `Committed` lets them go. That covers reads and failures of actors with a state; an actor without state
has seen nothing that its own callers did not already get behind a commit, so its replies leave at once.
"""

from collections.abc import Hashable, Iterable
from typing import Final

from crdtmesh.common.levels import LevelKind
from crdtmesh.replication.levels import MAJORITY, Level
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.definition import StateKind
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallerId, CallFailure, ReplyColumns
from crdtmesh.runtime.registry.kernel import Kernel
from crdtmesh.runtime.registry.phases import TurnKind, TurnPhase
from crdtmesh.runtime.registry.records import Activation, Caller, Turn

# Less than a majority may have what was acknowledged at these.
_LOWER: Final = (LevelKind.LOCAL, LevelKind.TO)


class Replies:
    """Callers and the replies to them.

    Args of the constructor:
        kernel: of the runtime; turns that end are taken out of it here.

    Attributes:
        carrying: turns whose reply may leave, but for kept calls in the state that they show; `durable.outbox_relay`
            takes them.
        flowing: turns whose reply may leave and that ask for more; `messaging.workflow_runner` takes them.
        doubtful: turns whose write is under a ballot that was overtaken, or not confirmed in time; `InDoubtWrites`
            takes them.
    """

    def __init__(self, kernel: Kernel) -> None:
        self._replica = kernel.replica
        self._live = kernel.live
        self._callers: dict[CallerId, Caller] = {}
        self._dirty: list[Caller] = []
        self._open: list[Turn] = []
        self._held: dict[Hashable, list[Turn]] = {}
        self._ticket = 0
        self.in_doubt: list[Turn] = []
        self.flowing: list[Turn] = []
        self.awaiting_relay: list[Turn] = []

    # --- callers

    def caller(self, caller_id: CallerId) -> Caller:
        """The record of a caller; made at its first call."""
        caller = self._callers.get(caller_id)
        if caller is None:
            caller = self._callers[caller_id] = Caller(caller_id, None)
        return caller

    def known(self, caller_id: CallerId) -> Caller | None:
        """The record of a caller that has called before."""
        return self._callers.get(caller_id)

    def forget(self, caller_id: CallerId) -> None:
        """The caller is gone, and waits for nothing any more."""
        caller = self._callers.pop(caller_id, None)
        if caller is not None and caller.out is not None:
            caller.out = None
            self._dirty.remove(caller)

    @property
    def are_awaited(self) -> bool:
        """Whether any call has no reply yet, or a reply that was not taken."""
        return bool(self._dirty) or any(turn.caller is not None for turn in self._live.values())

    # --- replies at once

    def columns(self, caller: Caller) -> ReplyColumns:
        """Where replies to this caller are collected."""
        out = caller.out
        if out is None:
            out = caller.out = ReplyColumns()
            self._dirty.append(caller)
        return out

    def reply(self, turn: Turn, type_url: str, payload: bytes) -> None:
        """Ends a turn well; its caller, if there is one, is told now, or by the turn's workflow."""
        if turn.workflow is not None:
            turn.phase, turn.type_url, turn.payload = TurnPhase.HELD, type_url, payload
            self.flowing.append(turn)
            return
        self._live.pop(turn.number, None)
        turn.phase = TurnPhase.DONE
        caller = turn.caller
        if caller is not None:
            turn.caller = None
            del caller.calls[turn.id]
            out = caller.out
            if out is None:
                out = self.columns(caller)
            out.ids.append(turn.id)
            out.type_urls.append(type_url)
            out.payloads.append(payload)

    def fail(self, turn: Turn, code: ErrorCode, outcome: Outcome, message: str) -> None:
        """Ends a turn badly; its caller, if there is one, is told now."""
        self._live.pop(turn.number, None)
        turn.phase = TurnPhase.DONE
        self.report_failure(turn, code, outcome, message)

    def report_failure(self, turn: Turn, code: ErrorCode, outcome: Outcome, message: str) -> None:
        """Tells the caller, if there is one; the turn itself may go on."""
        caller = turn.caller
        if caller is not None:
            turn.caller = None
            del caller.calls[turn.id]
            self.columns(caller).failures.append(CallFailure(turn.id, code, outcome, message))

    def refuse(self, caller: Caller, call_id: int, code: ErrorCode, message: str) -> None:
        """Fails a call that never became a turn; nothing was applied."""
        self.columns(caller).failures.append(CallFailure(call_id, code, Outcome.NOT_APPLIED, message))

    # --- replies behind the commit

    def hold(self, turn: Turn, type_url: str, payload: bytes) -> None:
        """Ends a turn well; its caller is told behind the commit of all that it could have seen."""
        turn.phase = TurnPhase.HELD
        turn.type_url = type_url
        turn.payload = payload
        self._open.append(turn)

    def hold_failure(self, turn: Turn, code: ErrorCode, message: str) -> None:
        """Ends a turn that left nothing; the words may show state, so they wait too."""
        turn.phase = TurnPhase.HELD
        turn.failure = CallFailure(turn.id, code, Outcome.NOT_APPLIED, message)
        self._open.append(turn)

    def hold_until_level(
        self, turn: Turn, key: EntryKey, level: Level, type_url: str, payload: bytes, *, now_ns: int
    ) -> None:
        """Ends a turn that wrote; its caller is told when the write has reached a level."""
        turn.phase = TurnPhase.HELD
        turn.type_url = type_url
        turn.payload = payload
        timeout_ns = max(0, turn.deadline_ns - now_ns)
        ballots, activation = turn.ballots, turn.activation
        if activation is not None and activation.key is not None and not ballots:
            # An activation without a ballot is overtaken as soon as a majority has promised one.
            is_opaque = bool(turn.stamp) or (activation.asks_majority and activation.key == key)
            ballots = {activation.key: activation.claim.ballot} if is_opaque else ballots
        self._replica.acknowledge(
            self.ticket(turn),
            key,
            turn.run,
            level=level,
            timeout_ns=timeout_ns,
            now_ns=now_ns,
            others=[other for other, _ in turn.others],
            ballots=ballots,
        )

    def hold_seen(self, activation: Activation, turn: Turn, type_url: str, payload: bytes, *, now_ns: int) -> None:
        """Holds a reply behind the level of the turn's write, or of an opaque state that it saw."""
        level = turn.write_level or activation.write_level
        is_agreed = activation.claim.is_agreed
        if is_agreed:
            turn.stamp = activation.claim.stamp
            if activation.inside:
                if turn.outbox_calls or turn.operation_id:
                    level = MAJORITY if level is None or level.kind in _LOWER else level
                if level is not None and level.kind not in _LOWER:
                    turn.carried = activation.inside
        if level is not None and not level.is_local:
            if activation.state is StateKind.OPAQUE:
                if turn.run is None:
                    turn.run = activation.unconfirmed
                else:
                    activation.claim.write_sent_ns = 0 if level.kind is LevelKind.TO else now_ns
                activation.unconfirmed = turn.run
            if turn.run is not None:
                assert activation.key is not None
                if level.kind not in _LOWER:
                    turn.shown = activation.shown
                self.hold_until_level(turn, activation.key, level, type_url, payload, now_ns=now_ns)
                return
            if is_agreed and activation.claim.seen_until_ns <= now_ns:
                self.hold_read_only(activation, turn, type_url, payload, now_ns=now_ns)
                return
        elif is_agreed and turn.run is not None:
            # The call does not wait for a majority; those after it do.
            activation.unconfirmed, turn.run = turn.run, None
        self.hold(turn, type_url, payload)

    def hold_read_only(self, activation: Activation, turn: Turn, type_url: str, payload: bytes, *, now_ns: int) -> None:
        """Ends a turn that changed nothing; its caller is told when a majority has confirmed the state that it saw.

        n3 has an actor and is cut off, and n2 takes it over and writes. The cut heals, and n3 is asked before it hears
        of that: it would show less than the caller of n2 was told.
        """
        assert activation.key is not None
        turn.stamp, turn.read_check_ns = activation.claim.stamp, now_ns
        self.hold_until_level(turn, activation.key, MAJORITY, type_url, payload, now_ns=now_ns)

    def hold_seen_failure(
        self, activation: Activation, turn: Turn, code: ErrorCode, message: str, *, now_ns: int
    ) -> None:
        """Ends a turn that left nothing; its words may show the state, so they wait as a reply does."""
        if not activation.claim.is_agreed:
            self.hold_failure(turn, code, message)
            return
        turn.failure = CallFailure(turn.id, code, Outcome.NOT_APPLIED, message)
        self.hold_seen(activation, turn, "", b"", now_ns=now_ns)

    def ticket(self, turn: Turn) -> Hashable:
        """A ticket of the replica for one turn alone."""
        self._ticket += 1
        ticket = ("runtime", self._ticket)
        self._held[ticket] = [turn]
        return ticket

    def level_timeout(self, ticket: Hashable, acks: int, needed: int, *, is_preempted: bool) -> None:
        """The level of a ticket was not reached; tickets of others are ignored."""
        for turn in self._held.pop(ticket, ()):
            if is_preempted:
                if turn.activation is not None:
                    turn.activation.claim.refused()
                if len(turn.ballots) > 1:
                    message = f"an actor was taken over while {len(turn.ballots)} states were written; check each state"
                    self.fail(turn, ErrorCode.PEER_LOST, Outcome.UNKNOWN, message)
                else:
                    self.in_doubt.append(turn)
            elif turn.kind is TurnKind.READ or turn.failure is not None or turn.is_read_only_call:
                message = f"{needed} voters expected, {acks} answered in time; read at a lower level, or later"
                self.fail(turn, ErrorCode.TIMEOUT, Outcome.NOT_APPLIED, message)
            else:
                message = (
                    f"{acks} of {needed} voters have the update so far; it is stored, and the others will get it later"
                )
                self.report_failure(turn, ErrorCode.TIMEOUT, Outcome.UNKNOWN, message)
                if turn.stamp:
                    self.in_doubt.append(turn)
                else:
                    self.reply(turn, turn.type_url, turn.payload)  # the state stays, so what it asked for next is due

    @property
    def are_open(self) -> bool:
        """Whether `seal` has something to do."""
        return bool(self._open)

    def seal(self) -> None:
        """Puts the open turns behind one ticket of the replica. Complexity: O(1)."""
        if self._open:
            self._ticket += 1
            ticket = ("runtime", self._ticket)
            self._held[ticket] = self._open
            self._open = []
            self._replica.barrier(ticket)

    def take_held(self, ticket: Hashable) -> list[Turn]:
        """The turns behind a ticket, which are the taker's to end."""
        return self._held.pop(ticket, [])

    def take_stamped(self) -> list[Turn]:
        """The turns that wait for a majority to confirm a write under a ballot, which are the taker's to end."""
        found = [ticket for ticket, turns in self._held.items() if any(turn.stamp or turn.ballots for turn in turns)]
        return [turn for ticket in found for turn in self._held.pop(ticket)]

    def committed(self, ticket: Hashable) -> None:
        """Lets the replies behind a ticket go; tickets of others are ignored."""
        for turn in self._held.pop(ticket, ()):
            activation = turn.activation
            for shown in turn.shown:
                shown.confirm()
            if turn.run is not None and activation is not None and activation.unconfirmed == turn.run:
                activation.unconfirmed = None
                activation.claim.preemptions = 0
                activation.claim.confirm(activation.claim.write_sent_ns)
            elif turn.read_check_ns and activation is not None:
                activation.claim.preemptions = 0  # a majority has what it found, under its ballot
                activation.claim.confirm(turn.read_check_ns)
            self.end_held(turn)

    def end_held(self, turn: Turn) -> None:
        """Lets a held reply go, be it good or bad; one that shows kept calls goes once these were moved out."""
        if turn.carried:
            self.awaiting_relay.append(turn)
            return
        failure = turn.failure
        if failure is None:
            self.reply(turn, turn.type_url, turn.payload)
        else:
            self.fail(turn, failure.code, failure.outcome, failure.message)

    def commit_failed(self, ticket: Hashable, reason: str) -> None:
        """The writes that a ticket waited for will never be on disk; tickets of others are ignored."""
        message = f"the node's disk failed: {reason:.200}"
        for turn in self._held.pop(ticket, ()):
            outcome = Outcome.UNKNOWN if turn.has_written else Outcome.NOT_APPLIED
            if turn.kind is TurnKind.HANDLER and turn.failure is None:
                # The handler ran; its effects outside its state are not ours to deny.
                outcome = Outcome.UNKNOWN
            self.fail(turn, ErrorCode.STORAGE_FAILED, outcome, message)

    # --- out

    def take(self) -> Iterable[tuple[Caller, ReplyColumns]]:
        """Replies by caller, emptied."""
        dirty = self._dirty
        if not dirty:
            return ()
        self._dirty = []
        taken = []
        for caller in dirty:
            out = caller.out
            if out is not None:
                caller.out = None
                taken.append((caller, out))
        return taken
