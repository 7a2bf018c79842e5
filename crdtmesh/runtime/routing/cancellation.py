"""Ends calls early, because their deadline has passed or their caller has cancelled them.

A call that is still queued is removed and never runs. If a host has the call, the host is notified, but its result is
still applied. `model.phases` lists the outcome of a timeout in each phase.
"""

from collections.abc import Callable, Iterable
from typing import Final

from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.model.objects import Activation, Caller, Turn
from crdtmesh.runtime.model.phases import TurnKind, TurnPhase
from crdtmesh.runtime.routing.lifecycle import Lifecycle
from crdtmesh.runtime.routing.peers import PeerCalls, store_refusal_code
from crdtmesh.runtime.routing.remote_calls import RemoteCalls
from crdtmesh.runtime.routing.unplaced import RIGHTS_AWAITED
from crdtmesh.runtime.turns.dispatch import Turns
from crdtmesh.runtime.turns.mailboxes import open_streams
from crdtmesh.runtime.turns.replies.replies import Replies

# A caller's own timer starts first, so it may cancel a call this long before the node's deadline.
_TIMEOUT_LEAD_NS: Final = 1_000_000_000


class CallCancellation:
    """Times out and cancels the calls of one node.

    Args:
        absence_note: returns the text that names the missing voters, if an actor waits for them.
    """

    def __init__(
        self,
        kernel: Kernel,
        replies: Replies,
        turns: Turns,
        routes: PeerCalls,
        lifecycle: Lifecycle,
        *,
        remote_calls: RemoteCalls,
        absence_note: Callable[[ActorAddress], str],
    ) -> None:
        self._kernel = kernel
        self._live = kernel.live
        self._replies = replies
        self._turns = turns
        self._deadlines = turns.deadlines
        self._routes = routes
        self._remote_calls = remote_calls
        self._lifecycle = lifecycle
        self._absence_note = absence_note
        self._unblocked: list[Activation] = []

    def expire(self, *, now_ns: int) -> None:
        """Reports a timeout for each call whose deadline has passed."""
        for turn in self._deadlines.due(now_ns):
            if turn.deadline_ns > now_ns:  # its timeout restarted when it was dispatched
                continue
            if not turn.is_wanted:
                if turn.is_void:  # its caller has already got `undone`, but the host may still hang on it
                    self._abandon(turn)
                continue
            if turn.is_cut_short:
                self._end(turn, ErrorCode.HOST_LOST, open_streams.ENDED)
                continue
            self._lifecycle.call_timed_out(turn, now_ns=now_ns)
            message = self._timeout_message(turn) + self._turns.advice.for_timeout(turn)
            self._end(turn, ErrorCode.TIMEOUT, message + self._absence_note(turn.actor))
        self._resume_unblocked()

    def end_streams(self, drain_ends_ns: int) -> None:
        """Ends all response streams soon, including those that this node forwards."""
        open_streams.cut_short(self._live.values(), self._deadlines, self._kernel.now_ns, drain_ends_ns)

    def fail_waiting(self, message: str) -> None:
        """Ends the calls for which clients and peers wait, because the store does not work. They may still commit."""
        for turn in list(self._live.values()):
            caller = turn.caller
            if not (caller is None or caller.is_node or turn.is_one_way or turn.kind is TurnKind.OWN):
                is_declined = turn.phase is TurnPhase.QUEUED or _only_reads(turn)
                self._end(turn, store_refusal_code(caller) if is_declined else ErrorCode.STORAGE_FAILED, message)
        self._resume_unblocked()

    def _end(self, turn: Turn, code: ErrorCode, message: str) -> None:
        """Fails a call with the outcome that its phase allows."""
        if turn.phase is TurnPhase.QUEUED:
            self._take_out(turn)
            self._replies.fail(turn, code, Outcome.NOT_APPLIED, message)
        elif _only_reads(turn):
            self._replies.report_failure(turn, code, Outcome.NOT_APPLIED, message)
        else:
            self._replies.report_failure(turn, code, Outcome.UNKNOWN, message)
            self._abandon(turn)

    def _timeout_message(self, turn: Turn) -> str:
        if turn.phase is not TurnPhase.QUEUED:
            if _only_reads(turn):
                return "the deadline passed before the state could be read"
            return "the deadline passed; the call may have had its effect, or still get it"
        if turn.place_until_ns and self._kernel.awaits_rights(turn.actor):
            return RIGHTS_AWAITED
        message = "the deadline passed before the call reached a host"
        if turn.place_until_ns and turn.activation is None:
            message += "; no host of its actor was reachable"
        return message

    def detach_one_way(self, caller: Caller) -> None:
        """Detaches the one-way calls of a caller that has disconnected, so that they still run."""
        for turn in [turn for turn in caller.calls.values() if turn.is_one_way]:
            del caller.calls[turn.id]
            turn.caller = None

    def cancel(self, caller: Caller, ids: Iterable[int]) -> None:
        """Cancels a caller's calls. Ids that are not in flight are ignored."""
        for call_id in ids:
            turn = caller.calls.pop(call_id, None)
            if turn is None:
                continue
            turn.caller = None
            self._turns.advice.cancelled(turn)
            if turn.deadline_ns < self._kernel.now_ns + _TIMEOUT_LEAD_NS:
                self._lifecycle.call_timed_out(turn, now_ns=self._kernel.now_ns)
            if turn.phase is TurnPhase.QUEUED:
                self._take_out(turn)
                turn.phase = TurnPhase.DONE
                del self._live[turn.number]
            else:
                self._abandon(turn)
        self._resume_unblocked()

    def _take_out(self, turn: Turn) -> None:
        """Takes a queued turn out of its mailbox; a turn queued for a peer is skipped when it is sent."""
        activation = turn.activation
        if activation is not None:
            if (activation.runs_concurrently or turn.work.is_late) and activation.mailbox[0] is turn:
                self._unblocked.append(activation)
            activation.mailbox.remove(turn)
        else:
            self._remote_calls.cancel(turn)

    def _resume_unblocked(self) -> None:
        """Resumes the mailboxes whose first call was cancelled or has timed out, if it may have blocked the others.

        Its action may have been at its concurrency limit, or it may have waited for a catch-up with its sender
        (`late_attempts`). The next call can then start at once.
        """
        while self._unblocked:
            self._turns.pump(self._unblocked.pop(), now_ns=self._kernel.now_ns)
            self._lifecycle.settle_drained(now_ns=self._kernel.now_ns)

    def _abandon(self, turn: Turn) -> None:
        """Notifies a turn's host or peer that the caller has stopped waiting.

        A host's result is still applied. A turn that was sent to a peer ends at once. If the turn has passed its call
        on to another actor, that call is cancelled.
        """
        if turn.phase is TurnPhase.HELD:
            self._kernel.upward.unroute(turn, self._kernel.now_ns)
        if turn.phase is not TurnPhase.DISPATCHED:
            return
        if turn.activation is not None:
            self._turns.columns(turn.activation.host).cancelled.append(turn.number)
            self._turns.watch(turn)
        else:
            self._routes.cancel(turn)
            self._remote_calls.cancel(turn)
            turn.phase = TurnPhase.DONE
            del self._live[turn.number]


def _only_reads(turn: Turn) -> bool:
    return turn.phase is TurnPhase.READ_PENDING or turn.kind is TurnKind.READ
