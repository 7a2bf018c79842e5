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
        number: the call's position in the history. The handler writes this number into the state.
        node: the node that was called.
        actor: the actor's address as the client gave it, with or without its template.
        delay_ms: the delay; 0 to run now.
        timeout_ms: the client's timeout.
        invoked_ns, completed_ns: when the call began, and when the client learned its outcome.
        due_ms: when it is due, by the called node's wall clock; 0 for now.
        needed: the size of a majority when the reply was sent.
        outcome: the outcome as the client knows it.
        reason: the node's error message.
        operation_id: the id with which the call is retried until its outcome is known; empty if it is not retried.
        rings: its turn requests a delayed call to the gong.
        rings_ms: when that call is due, by the clock of the host that ran the turn; the latest if it ran several times.
        had_unknown_outcome: an attempt had an unknown outcome.
    """

    number: int
    node: str
    actor: ActorAddress
    delay_ms: int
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
    had_unknown_outcome: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class TurnRun:
    """One run of the handler.

    Attributes:
        call_number: the number of the call.
        name: the actor's name.
        node: the node whose host ran the handler.
        began_ns: the virtual time at which the handler began.
        wall_ms: that machine's wall clock when the handler began.
        seen: the call numbers that the state held when the handler began.
    """

    call_number: int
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
class SettledEvent:
    """A history event that a node considered final.

    Attributes:
        call_number: the call that the event records.
        needed: the size of a majority at that node.
        seen_ns: when the event was first read.
    """

    call_number: int
    needed: int
    seen_ns: int


@dataclass(frozen=True, slots=True)
class Conflict:
    """Two different events were final, one after the other, at one sequence number of an actor's history."""

    name: str
    place: int
    earlier: SettledEvent
    later: SettledEvent


@dataclass(frozen=True, slots=True)
class FinalActor:
    """One node's copy of one actor at the end of a run.

    Attributes:
        state: the numbers in the state, in order.
        siblings: the numbers in losing siblings (saved concurrent values).
        events: the numbers in the actor's history, in order; None if the actor has no history.
    """

    state: tuple[int, ...]
    siblings: frozenset[int]
    events: tuple[int, ...] | None = None


@dataclass(slots=True)
class ActorHistory:
    """Everything recorded about actors in one run.

    Attributes:
        calls: the clients' calls, in order of their start.
        runs: the handler runs, in order of their start.
        timer_runs: the runs of timers.
        ticks: the claimed occurrences of schedules, as (claim time, due second).
        activations: the start times of activations, by node and actor.
        overlaps: the overlapping activations that no disagreement between the nodes explains.
        due_by_ms: delayed calls that are due by this wall-clock time must run.
        places: for each actor, history and sequence number, the latest event that a node considered final there.
        conflicts: the sequence numbers that later held another call.
        overlapped_ns: how long actors were active at several nodes at once, estimated by sampling.
    """

    calls: list[ActorCall] = field(default_factory=list)
    runs: list[TurnRun] = field(default_factory=list)
    timer_runs: list[TimerRun] = field(default_factory=list)
    ticks: list[tuple[int, int]] = field(default_factory=list)
    activations: dict[tuple[str, str], list[int]] = field(default_factory=dict)
    overlaps: list[Overlap] = field(default_factory=list)
    due_by_ms: int = 0
    overlapped_ns: int = 0
    places: dict[tuple[str, int, int], SettledEvent] = field(default_factory=dict)
    conflicts: list[Conflict] = field(default_factory=list)

    def activated_ns(self, run: TurnRun) -> int:
        """Returns the start time of the activation in which a handler ran."""
        begun = self.activations.get((run.node, run.name), ())
        return max((at_ns for at_ns in begun if at_ns <= run.began_ns), default=0)

    def runs_of(self) -> Mapping[int, list[TurnRun]]:
        """The runs of each call, by its number."""
        found: dict[int, list[TurnRun]] = {}
        for run in self.runs:
            found.setdefault(run.call_number, []).append(run)
        return found

    def overdue(self, history: History, *, wall_ms: int) -> Iterable[ActorCall]:
        """Yields the acknowledged delayed calls that were due by `wall_ms` and have not run.

        A clock that was ahead when it accepted a call postpones the call by its error.
        """
        executed = {run.call_number for run in self.runs}
        return (
            call
            for call in self.calls
            if call.delay_ms
            and call.outcome is Outcome.OK
            and call.due_ms <= wall_ms
            and call.number not in executed
            and not _is_lost(call, history)
        )


def _is_lost(call: ActorCall, history: History) -> bool:
    """Whether the disk that acknowledged the call has been lost."""
    return any(node == call.node and call.invoked_ns <= lost_ns for node, lost_ns in history.wipes)
