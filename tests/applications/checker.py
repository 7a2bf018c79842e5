"""Judges a history. Each rule cites the page of the manual that promises it.

The checker shares no code with the product, and is called only when the application has come to rest.
"""

import math
from collections.abc import Callable, Iterator
from typing import NamedTuple

from tests.applications.history import Attempt, History, Reading, Run, Unit
from tests.applications.program import (
    CRDTS,
    MESSAGES,
    NESTED,
    ONE_WAY,
    REQUESTS,
    ROUTES,
    SINGLE_WRITERS,
    STATELESS,
    TASKS,
    Application,
    Delete,
    Place,
    Write,
)

SMALL_LIMIT = 3
"""The size of the deduplication window and the most waiting routes, in an application with small limits."""

_WINDOW_S = 600
# A time that a handler records and the time that its node stores differ by less than this.
_MARGIN_S = 2
# A fault may end one attempt when it begins, and another when it is repaired.
_ATTEMPTS_PER_DISRUPTION = 2


class Violation(NamedTuple):
    rule: str
    unit: Unit | None
    text: str

    def __str__(self) -> str:
        return f"{self.rule}: {self.unit or 'the cluster'} {self.text}"


class Facts:
    """What a history proves about one copy of a call, and what its program permits.

    Attributes:
        commits: the runs whose write is known to have taken effect.
    """

    def __init__(self, application: Application, history: History, place: Place, copy: int, parent: "Facts | None"):
        self.application = application
        self.history = history
        self.call = place.call
        self.parent = parent
        self.actor = application.actor(self.call.actor)
        self.unit = Unit(self.call.action, copy)
        self.runs = history.runs_of(self.unit)
        self.returned = [run for run in self.runs if run.end == "returned"]
        self.attempts = history.attempts_of(self.unit)
        self.writes = Write() in self.call.steps
        self.route: Facts | None = None
        if self.call.by in ROUTES:
            parent.route = self
        actions = {each.call.action: each.call for each in application.places() if each.call.actor == self.actor.name}
        self._neighbours = [run for run in history.runs if run.unit.action in actions]
        self.deletions = [
            run for run in self._neighbours if run.end == "returned" and Delete() in actions[run.unit.action].steps
        ]
        proven = {attempt.result for attempt in history.attempts} | {run.cause for run in history.runs}
        proven |= history.states.get(self.actor.name, frozenset())
        for run in reversed(self._neighbours):  # a write takes effect only with the writes that it builds on
            if run.name in proven:
                proven |= run.saw
        self.commits = [run for run in self.runs if run.name in proven]

    # --- what kind of call it is

    @property
    def is_task(self) -> bool:
        """Whether it is stored, and can become a dead letter. So is the route of a projection."""
        return self.call.by in TASKS or (self.call.by in ROUTES and self.parent.call.by == "event")

    @property
    def origin(self) -> "Facts":
        """The call that this one continues by nested calls and routes, or else this call."""
        return self.parent.origin if self.call.by in (*NESTED, *ROUTES) and not self.is_task else self

    @property
    def chain(self) -> list["Facts"]:
        """This call, its route, the route of that, and so on."""
        return [self, *(self.route.chain if self.route else ())]

    @property
    def is_repeated(self) -> bool:
        """Whether its caller's `repeat_calls` applies to it."""
        if self.parent is None or not self.parent.call.repeats_calls:
            return False
        return self.call.by in NESTED or (self.call.by in ROUTES and self.parent.actor.kind in STATELESS)

    @property
    def is_exact(self) -> bool:
        """Whether its actor applies an id once. A CRDT state does that only for the attempts at one node."""
        return self.actor.kind in SINGLE_WRITERS or (self.actor.kind in CRDTS and self.application.nodes == 1)

    @property
    def is_lossy(self) -> bool:
        """guides/actors.md, "Trading consistency for availability": an acknowledged turn may be lost."""
        return self.actor.kind in ("local", "available") and (self.application.nodes > 1 or self.history.disruptions)

    # --- how often it may be applied

    @property
    def operations(self) -> int:
        """How many different operations its caller may have requested. All attempts with one id are one operation."""
        parent = self.parent
        if parent is None:
            return 1
        if self.call.by not in (*NESTED, *ROUTES) or self.is_task:
            is_once = parent.is_exact and parent.writes
            return min(len(parent.returned), parent.permitted) if is_once else len(parent.returned)
        return len(parent.runs) if self.is_repeated else min(len(parent.runs), parent.permitted)

    @property
    def permitted(self) -> int:
        """How often it may be applied."""
        return max(self.operations, len(self.runs)) if self._may_have_lost_its_id() else self.operations

    def _may_have_lost_its_id(self) -> bool:
        """guides/errors.md, "Idempotent retries", and reference/instance-expiry.md, "What can create it again"."""
        if len(self.runs) < 2:
            return False
        first_s, last_s = self.runs[0].started_s, self.runs[-1].started_s
        if self.origin.unit in self.history.forced:
            return True
        if any(run.unit != self.unit and first_s <= run.ended_s <= last_s for run in self.deletions):
            return True
        expires = self.actor.ttl_s and last_s - first_s > self.actor.ttl_s - _MARGIN_S
        if self.call.by == "event" or self.origin.is_task:
            return bool(expires) and self.actor.kind not in SINGLE_WRITERS
        others = [run for run in self._neighbours if run.unit != self.unit and first_s <= run.ended_s <= last_s]
        is_displaced = self.application.has_small_limits and len(others) >= SMALL_LIMIT
        return bool(expires) or is_displaced or last_s - first_s > _WINDOW_S - _MARGIN_S

    # --- what must have happened

    @property
    def is_accepted(self) -> bool:
        """Whether stored work is known to exist."""
        if self.parent is None:
            return any(attempt.outcome == "ok" for attempt in self.attempts)
        return bool(self.parent.commits or self.parent.has_succeeded) and not self.parent.is_lossy

    @property
    def has_succeeded(self) -> bool:
        """Whether its success was reported: by a reply, or by accepted work that is no longer listed."""
        if self.is_task or self.call.by == "event":
            listed = Unit(self.unit.action, 0) if self.call.by == "event" else self.unit
            return self.is_accepted and listed not in self.history.unfinished
        if self.call.by in ROUTES:
            return self.parent.has_succeeded
        return self.call.by in (*REQUESTS, *NESTED) and any(attempt.outcome == "ok" for attempt in self.attempts)

    def may_have_ended_since(self, run: Run) -> bool:
        """Whether the state may have expired or been deleted since a run."""
        has_expired = self.actor.ttl_s and self.history.now_s - run.started_s > self.actor.ttl_s - _MARGIN_S
        return bool(has_expired) or any(each.ended_s >= run.started_s for each in self.deletions)

    def runs_before(self, matches: Callable[[Attempt], bool]) -> list[Run]:
        """Returns the runs that started before the first attempt that matches, so that other attempts caused them."""
        until_s = next((attempt.started_s for attempt in self.attempts if matches(attempt)), math.inf)
        return [run for run in self.runs if self.attempts and run.started_s < until_s]

    def is_idle_at(self, at_s: float) -> bool:
        return not any(run.started_s < at_s and run.ended_s > at_s - 10 for run in self._neighbours)


def applied_once(facts: Facts) -> Iterator[str]:
    """guides/errors.md, "Idempotent retries" and "Nested calls in a retry"."""
    if facts.is_exact and len(facts.commits) > facts.permitted:
        yield f"was applied by {[run.name for run in facts.commits]}; at most {facts.permitted} expected"


def not_applied_is_true(facts: Facts) -> Iterator[str]:
    """guides/errors.md: `not_applied` means that the attempt did not take effect, and never will."""
    for run in facts.runs_before(lambda attempt: attempt.outcome != "not_applied"):
        if facts.call.by not in (*REQUESTS, *NESTED):
            yield "has run, but its submission ended as not_applied"
        elif run in facts.commits and not facts.is_lossy:
            yield f"was applied by {run.name}, whose attempt ended as not_applied"


def unknown_stays_unknown(facts: Facts) -> Iterator[str]:
    """concepts/guarantees.md, "Errors": a write that may have been applied is never reported as a failure."""
    errors = ("HandlerError", "Refused")
    for run in facts.runs_before(lambda each: each.outcome != "not_applied" or each.error not in errors):
        if run.raised_unknown:
            yield f"ended as not_applied, but {run.name} did not catch the outcome unknown"


def success_is_kept(facts: Facts) -> Iterator[str]:
    """concepts/guarantees.md, "Durability"; guides/actors.md: a nested write remains if its caller fails."""
    if not facts.has_succeeded:
        return
    if not facts.returned:
        yield "counts as done, but no run of its handler has returned"
    elif facts.writes and not facts.is_lossy and not facts.may_have_ended_since(facts.returned[0]):
        state = facts.history.states[facts.actor.name]
        if not any(run.name in state for run in facts.returned):
            yield f"has succeeded, but the state of {facts.actor.name} lacks its write"


def state_is_whole(facts: Facts) -> Iterator[str]:
    """reference/instance-expiry.md, "How an instance ends": a turn stores no fragment of the state that it saw.

    With several nodes, a change of a CRDT state may be concurrent with its removal, and then survives alone.
    """
    if facts.is_exact:
        history = facts.history
        for reading in (*history.readings, *map(Reading._make, history.states.items())):
            for run in facts.runs:
                if run.name in reading.writes and not run.saw <= reading.writes:
                    yield f"is stored without {sorted(run.saw - reading.writes)}, which {run.name} saw"


def id_is_stable(facts: Facts) -> Iterator[str]:
    """concepts/guarantees.md, "Durable work": every attempt of a task or an event has the same operation id."""
    if facts.call.by in (*TASKS, "event"):
        ids = {run.operation_id for run in facts.runs}
        if "" in ids or len(ids) > facts.operations:
            yield f"ran under the operation ids {sorted(ids)}; {facts.operations} expected"


def runs_at_most_once(facts: Facts) -> Iterator[str]:
    """concepts/guarantees.md, "Delivery and retries": calls without an id, one-way calls and plain messages."""
    if facts.call.by in (*ONE_WAY, "client") and len(facts.runs) > facts.operations:
        yield f"ran {len(facts.runs)} times; at most {facts.operations} expected"


def work_finishes(facts: Facts) -> Iterator[str]:
    """concepts/guarantees.md, "Durable work": with a connected majority, tasks run, and events until they succeed."""
    phase = facts.history.unfinished.get(facts.unit)
    if facts.history.is_complete and phase is not None and (phase != "given up" or not facts.is_task):
        yield f"is still listed as {phase!r}"


def dies_by_its_policy(facts: Facts) -> Iterator[str]:
    """guides/durable-calls.md, "Retries", and guides/jobs.md, "Retries". A task's policy covers its routes too."""
    if (reason := facts.history.dead_letters.get(facts.unit)) is None:
        return
    call = facts.call
    ends = [run.end for each in facts.chain for run in each.runs]
    is_message = call.by in MESSAGES
    if "refused" in ends and (call.policy or not is_message):
        return
    raised = ends.count("error") + ends.count("refused")
    attempts = call.policy.attempts if call.policy else 9 if is_message else 1
    if not raised and call.by != "job":  # interruptions alone
        attempts = max(attempts, 9)
    if raised + _ATTEMPTS_PER_DISRUPTION * len(facts.history.disruptions) < attempts:
        yield f"died after {raised} exceptions, with {attempts} attempts: {reason}"


def calls_are_repeated(facts: Facts) -> Iterator[str]:
    """reference/retries.md, "Nested calls": with `repeat_calls`, the attempt after an exception calls again.

    A restart may forget the failed attempts, so this holds only without disruptions.
    """
    parent = facts.parent
    if facts.call.by not in NESTED or not facts.is_repeated or facts.history.disruptions:
        return
    if facts.writes and parent.origin.is_task and parent in parent.origin.chain and parent.operations == 1:
        callers = {attempt.caller for attempt in facts.attempts if attempt.outcome == "ok"}
        ends = [run.end for run in parent.runs if run.name in callers]
        expected = 1 + sum(end in ("error", "refused") for end in ends[:-1]) if ends else 0
        if len(facts.returned) < expected:
            yield f"was applied {len(facts.returned)} times; {expected} expected, because its caller repeats its calls"


def absence_delays_no_other_work(facts: Facts) -> Iterator[str]:
    """reference/durable-work.md, "Pipes and forwards": only an ordered subscriber waits behind a waiting route."""
    application, history = facts.application, facts.history
    if history.disruptions or any(operation.kind == "pause" for operation in application.operations):
        return
    if facts.parent or facts.call.by not in TASKS or facts.call.by == "ordered message" or facts.actor.is_remote:
        return
    if facts.is_accepted and (facts.actor.kind in STATELESS or not application.has_small_limits):
        for at_s in history.absences_s:
            has_started = facts.runs and facts.runs[0].started_s < at_s
            if facts.attempts[0].started_s < at_s - 20 and not has_started and facts.is_idle_at(at_s):
                yield "did not start until the host of another actor was back"


RULES = (
    id_is_stable,
    applied_once,
    not_applied_is_true,
    unknown_stays_unknown,
    success_is_kept,
    state_is_whole,
    runs_at_most_once,
    work_finishes,
    dies_by_its_policy,
    calls_are_repeated,
    absence_delays_no_other_work,
)


def facts_of(application: Application, history: History) -> dict[Unit, Facts]:
    found: dict[Unit, Facts] = {}
    for place in application.places():
        for copy in range(place.work.copies):
            parent = None if place.parent is None else found[Unit(place.parent.call.action, copy)]
            found[Unit(place.call.action, copy)] = Facts(application, history, place, copy, parent)
    return found


def violations(application: Application, history: History) -> list[Violation]:
    units = facts_of(application, history).values()
    return [Violation(rule.__name__, each.unit, text) for rule in RULES for each in units for text in rule(each)]
