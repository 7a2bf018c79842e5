"""Lists the calls that have no reply yet, so that operators can see what a node is doing."""

from collections.abc import Iterable
from typing import Final, NamedTuple

from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.model.objects import Turn
from crdtmesh.runtime.model.phases import TurnKind, TurnPhase
from crdtmesh.runtime.turns.writes.results import Cause, cause_of

_PHASES: Final = {
    TurnPhase.QUEUED: "waiting",
    TurnPhase.DISPATCHED: "running",
    TurnPhase.READ_PENDING: "waiting",
    TurnPhase.HELD: "confirming",
}
_MS_NS: Final = 1_000_000


class OpenCall(NamedTuple):
    """A call that has no reply yet.

    Attributes:
        actor: the actor that is called.
        phase: "waiting" for its turn, "running" at a host, "passed on" to a peer, or "confirming" its write.
        node: the peer to which it was forwarded; empty if it is local.
        cause: the call without its payload.
        left_ms: the time until its deadline.
    """

    actor: ActorAddress
    phase: str
    node: str
    cause: Cause
    left_ms: int


def open_calls(live: Iterable[Turn], count: int, *, now_ns: int) -> tuple[list[OpenCall], int]:
    """Returns the oldest `count` open calls and the total number, excluding the node's internal turns.

    Complexity: O(calls).
    """
    asked = [turn for turn in live if turn.is_wanted and turn.kind is not TurnKind.OWN]
    found = [
        OpenCall(
            turn.actor,
            "passed on" if turn.peer is not None else _PHASES.get(turn.phase, ""),
            turn.peer.name if turn.peer is not None else "",
            cause_of(turn),
            max(0, (turn.deadline_ns - now_ns) // _MS_NS),
        )
        for turn in asked[:count]
    ]
    return found, len(asked)
