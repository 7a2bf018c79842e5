"""What the clients and the handlers of an application have seen. Times are seconds since its start."""

from dataclasses import dataclass, field
from typing import NamedTuple


class Unit(NamedTuple):
    """One copy of a call."""

    action: str
    copy: int

    def __str__(self) -> str:
        return f"{self.action}.{self.copy}"


@dataclass
class Run:
    """One execution of a handler.

    Attributes:
        name: the unit and the number of the run, as in "a1.0#2". A write adds it to the state.
        cause: the run whose committed write has led to this call; empty if that is not known.
        saw: the writes in the state at its start.
        end: "returned", "error", "refused", "postponed" or "interrupted"; empty while it runs.
        return_number: its position among the runs that have returned, from 1. Jobs overlap, so it may differ from the
            order of their starts.
        raised_unknown: it did not catch a nested call's `unknown`.
        surprise: an exception that neither a `Fail` step nor a nested call has raised.
    """

    unit: Unit
    name: str
    node: str
    operation_id: str
    cause: str
    saw: frozenset[str]
    started_s: float
    ended_s: float = float("inf")
    end: str = ""
    return_number: int = 0
    raised_unknown: bool = False
    surprise: str = ""


@dataclass
class Attempt:
    """One request of a client, or one nested call.

    Attributes:
        caller: the name of the run that made it; empty for a client.
        outcome: "ok", "not_applied" or "unknown".
        error: the class of the error, or "status".
        result: the write that the result reports; empty if there is none.
        answer: the result of a `Read`.
    """

    unit: Unit
    caller: str
    started_s: float
    outcome: str = "unknown"
    error: str = ""
    result: str = ""
    answer: bool | None = None
    ended_s: float = float("inf")
    message: str = ""


class Failure(NamedTuple):
    """A failed request. `actor` is set if it was a call."""

    request: str
    actor: str
    started_s: float
    ended_s: float
    error: str
    message: str


@dataclass
class Period:
    """The time of a fault at a node, of a host's release or absence, or of an actor's wait."""

    kind: str
    target: str
    started_s: float
    ended_s: float = float("inf")

    def overlaps(self, started_s: float, ended_s: float) -> bool:
        return self.started_s <= ended_s and started_s <= self.ended_s


class Reading(NamedTuple):
    """The writes in an actor's state."""

    actor: str
    writes: frozenset[str]


class View(NamedTuple):
    """What one node shows of an actor.

    Attributes:
        handled: the writes that a handler sees, or None if the instance does not exist.
        got: the writes that an untyped `state.get` returns.
        listed: the writes in each entry of `state.list`.
        instances: the names in the list of its template's instances.
    """

    actor: str
    node: str
    handled: frozenset[str] | None
    got: frozenset[str]
    listed: list[frozenset[str]]
    instances: list[str]


@dataclass
class History:
    """All observations of one application.

    Attributes:
        now_s: when the application last came to rest. `states`, `views` and `unfinished` are of that time.
        readings: states that were read at any time, and at any node.
        unfinished: the phase of each unit that `kept_calls` lists.
        dead_letters: the reason of each unit that has ever been listed as a dead letter.
        forced: the dead letters that the operator has retried with `force`.
        disruptions: the faults, restarts and releases.
        absences: when the host of the remote actors was away.
        waits: when handlers slept.
        failures: the failed requests of the operator and of the observer.
        is_complete: all work has had the time to finish, even if it was postponed.
    """

    runs: list[Run] = field(default_factory=list)
    attempts: list[Attempt] = field(default_factory=list)
    now_s: float = 0
    states: dict[str, frozenset[str]] = field(default_factory=dict)
    readings: list[Reading] = field(default_factory=list)
    unfinished: dict[Unit, str] = field(default_factory=dict)
    dead_letters: dict[Unit, str] = field(default_factory=dict)
    forced: set[Unit] = field(default_factory=set)
    disruptions: list[Period] = field(default_factory=list)
    absences: list[Period] = field(default_factory=list)
    waits: list[Period] = field(default_factory=list)
    failures: list[Failure] = field(default_factory=list)
    views: list[View] = field(default_factory=list)
    is_complete: bool = False

    def runs_of(self, unit: Unit) -> list[Run]:
        return [run for run in self.runs if run.unit == unit]

    def attempts_of(self, unit: Unit) -> list[Attempt]:
        return [attempt for attempt in self.attempts if attempt.unit == unit]

    def story(self) -> str:
        """Returns the history as text, in the order of time."""
        lines = [
            (each.started_s, f"* {each.kind} of {each.target}, until {each.ended_s:.3f} s")
            for each in (*self.disruptions, *self.absences)
        ]
        lines += [(each.started_s, f"{each.request} fails: {each.error} {each.message}") for each in self.failures]
        lines += [(run.started_s, f"{run.name} at {run.node}, id {run.operation_id!r}: {run.end}") for run in self.runs]
        for each in self.attempts:
            reply = f"{each.outcome} {each.error or each.result} {each.message}"
            lines.append((each.started_s, f"{each.caller or 'a client'} calls {each.unit}: {reply}"))
        story = [f"{at_s:9.3f} s  {text}" for at_s, text in sorted(lines)]
        story += [f"dead letter {unit}: {reason}" for unit, reason in self.dead_letters.items()]
        story += [f"state of {actor}: {sorted(writes)}" for actor, writes in self.states.items()]
        return "\n".join(story)
