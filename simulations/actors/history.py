"""The recorded history of single-activation actors: calls, handler runs, timer runs and activations.

It is the checkers' only input about these actors.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from crdtmesh.runtime.address import ActorAddress
from simulations.clients.history import History, Outcome


@dataclass(slots=True, kw_only=True)
class ActorCall:
    """One call of one client to an actor.

    Attributes:
        number: position in the history; what the handler writes into the state.
        node: which node was called.
        actor: as it was named.
        later_ms: the delay; 0 to run now.
        timeout_ms: when the client stops waiting.
        invoked_ns, completed_ns: when it was asked, and when the client knew the outcome.
        due_ms: when it is due, by the called node's wall clock; 0 for now.
        needed: the size of a majority when the reply was sent.
        outcome: what the client knows.
        reason: the node's error message.
        operation_id: under which it is repeated until its outcome is known; empty when it is not.
        rings: its turn requests a delayed call to the gong.
        rings_ms: when that call is due, by the clock of the host that ran the turn; the latest if it ran several times.
        is_unsure: an attempt had an unknown outcome.
    """

    number: int
    node: str
    actor: ActorAddress
    later_ms: int
    timeout_ms: int
    invoked_ns: int
    completed_ns: int = 0
    due_ms: int = 0
    needed: int = 1
    outcome: Outcome = Outcome.OPEN
    reason: str = ""
    operation_id: str = ""
    rings: bool = False
    rings_ms: int = 0
    is_unsure: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class TurnRun:
    """One run of the handler.

    Attributes:
        ask: number of the call.
        name: of the actor.
        node: where.
        began_ns: when.
        wall_ms: wall clock there.
        seen: numbers that the state held at the beginning.
    """

    ask: int
    name: str
    node: str
    began_ns: int
    wall_ms: int
    seen: frozenset[int]


@dataclass(frozen=True, slots=True, kw_only=True)
class TimerRun:
    """One run of a timer's action."""

    name: str
    node: str
    at_ns: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Overlap:
    """An actor was active at several nodes although they had agreed for a while on which nodes host it."""

    name: str
    nodes: tuple[str, ...]
    at_ns: int


@dataclass(frozen=True, slots=True)
class FinalActor:
    """What one node holds of one actor at the end.

    Attributes:
        state: the numbers in the state, in order.
        aside: the numbers in values that lost.
        told: the numbers in its history, in order; None for an actor without one.
    """

    state: tuple[int, ...]
    aside: frozenset[int]
    told: tuple[int, ...] | None = None


@dataclass(slots=True)
class ActorHistory:
    """Everything recorded about actors in one run.

    Attributes:
        asks: in order of their start.
        runs: of handlers, in order of their start.
        beats: the runs of timers.
        ticks: the claimed occurrences of schedules, as (claim time, due second).
        activations: when each began, by node and actor.
        overlaps: those that nothing explains.
        patience_ms: delayed calls that are due by this wall-clock time must run.
        places: for each actor, history and sequence number, the call that a node considered settled there.
        doubled: messages about sequence numbers that later held another call.
        overlapped_ns: how long some actor was active at several nodes, as looked at now and then.
    """

    asks: list[ActorCall] = field(default_factory=list)
    runs: list[TurnRun] = field(default_factory=list)
    beats: list[TimerRun] = field(default_factory=list)
    ticks: list[tuple[int, int]] = field(default_factory=list)
    activations: dict[tuple[str, str], list[int]] = field(default_factory=dict)
    overlaps: list[Overlap] = field(default_factory=list)
    patience_ms: int = 0
    overlapped_ns: int = 0
    places: dict[tuple[str, int, int], int] = field(default_factory=dict)
    doubled: list[str] = field(default_factory=list)

    def activated_ns(self, run: TurnRun) -> int:
        """Returns the start time of the activation in which a handler ran."""
        begun = self.activations.get((run.node, run.name), ())
        return max((at_ns for at_ns in begun if at_ns <= run.began_ns), default=0)

    def runs_of(self) -> Mapping[int, list[TurnRun]]:
        """The runs of each call, by its number."""
        found: dict[int, list[TurnRun]] = {}
        for run in self.runs:
            found.setdefault(run.ask, []).append(run)
        return found

    def unmade(self, history: History, *, wall_ms: int) -> Iterable[ActorCall]:
        """Yields the acknowledged delayed calls that were due by `wall_ms` and have not run.

        A clock that was ahead when it accepted a call postpones the call by its error.
        """
        made = {run.ask for run in self.runs}
        return (
            ask
            for ask in self.asks
            if ask.later_ms
            and ask.outcome is Outcome.OK
            and ask.due_ms <= wall_ms
            and ask.number not in made
            and not _lost(ask, history)
        )


def _lost(ask: ActorCall, history: History) -> bool:
    """Whether the disk that acknowledged the call has been lost."""
    return any(node == ask.node and ask.invoked_ns <= lost_ns for node, lost_ns in history.wipes)
