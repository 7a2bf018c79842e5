"""The limits and the end of response streams, whose steps may wait for an event indefinitely.

Nothing may wait for such a step. That of a stateless actor therefore runs beside the actor's other turns
(`overlapping_calls`), and is exempt from `host_turns_max`. Its host keeps the steps of one stream in order.

A stream lives in one host, so it ends when its actor moves, or when that host or a node on its path shuts down.
"""

from collections.abc import Iterable
from typing import Final

from crdtmesh.common.call_metadata import STREAM_METADATA
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import CallFailure, not_applied
from crdtmesh.runtime.model.objects import Host, Turn
from crdtmesh.runtime.turns.mailboxes.deadlines import Deadlines

UNCOUNTED_STEPS_MAX: Final = 12_288
"""The steps that a host may have beside `host_turns_max`. Hosts stop reading at 16,384 unanswered turns."""

STEPS_MAX: Final = 8_192
"""The steps in flight at which a host gets no new stream. It leaves room for the further steps of open streams."""

GRACE_NS: Final = 1_000_000_000
"""How long the step of an ending stream may still run. It may be working on the stream's last response."""

OPENING_AGE_NS_MAX: Final = 15_000_000_000
"""The age until which an opening step may run. It may be computing a report, or waiting forever for a first event."""

LEAVE_NS: Final = 1_500_000_000
"""The end of a drain timeout that is reserved for cancelling handlers, and for their host's exit."""

ENDED: Final = "the stream has ended, because its actor moves, or its host or node shuts down; call again"


def is_later_step(turn: Turn) -> bool:
    """Whether a turn continues an open response stream, which its refusal would end."""
    return turn.is_stream_step and not turn.metadata[STREAM_METADATA].startswith("open:")


def refusal(host: Host, turn: Turn) -> CallFailure | None:
    """Returns the failure of a turn that would open a stream beyond its host's limit; otherwise None."""
    if host.step_count < STEPS_MAX or not turn.is_stream_step or is_later_step(turn):
        return None
    message = f"the streams at the host of actor {turn.actor} wait for {STEPS_MAX} responses, its limit; call later"
    return not_applied(ErrorCode.MAILBOX_FULL, message)


def cut_short(turns: Iterable[Turn], deadlines: Deadlines, now_ns: int, drain_ends_ns: int | None) -> None:
    """Makes the steps among these turns fail with `ENDED` soon, which also cancels their handlers.

    Args:
        drain_ends_ns: the end of the drain timeout of their host or node; None if only their actor moves.
    """
    for turn in turns:
        can_stream = turn.activation is None or turn.activation.host.keeps_state  # Spawn's hosts send one response
        if not (can_stream and turn.is_stream_step):
            continue
        until_ns = now_ns + GRACE_NS
        if not is_later_step(turn):
            until_ns = max(until_ns, _opening_ends_ns(turn, drain_ends_ns))
        if turn.deadline_ns > until_ns:
            turn.is_cut_short = True
            turn.deadline_ns = until_ns
            deadlines.add(until_ns, turn.number)


def _opening_ends_ns(turn: Turn, drain_ends_ns: int | None) -> int:
    ends_ns = (turn.queued_ns or turn.forwarded_ns) + OPENING_AGE_NS_MAX
    return ends_ns if drain_ends_ns is None else min(ends_ns, drain_ends_ns - LEAVE_NS)
