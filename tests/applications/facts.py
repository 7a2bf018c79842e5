"""What a history proves about each call, for the checker and for the comparison of releases."""

import math
from collections import Counter
from collections.abc import Callable

from tests.applications.history import Attempt, History, Run, Unit
from tests.applications.program import (
    CRDTS,
    NESTED,
    PER_NODE,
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


class Facts:
    """What a history proves about one copy of a call, and what its program permits.

    Attributes:
        commits: the runs whose write is known to have taken effect.
        neighbours: the runs of all actions of its actor.
    """

    def __init__(self, application: Application, history: History, place: Place, copy: int, parent: Facts | None):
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
        self.neighbours = [run for run in history.runs if run.unit.action in actions]
        self.deletions = [
            run for run in self.neighbours if run.end == "returned" and Delete() in actions[run.unit.action].steps
        ]
        proven = {attempt.result for attempt in history.attempts} | {run.cause for run in history.runs}
        proven |= history.states.get(self.actor.name, frozenset())
        for run in reversed(self.neighbours):  # a write takes effect only with the writes that it builds on
            if run.name in proven:
                proven |= run.saw
        self.commits = [run for run in self.runs if run.name in proven]

    # --- what kind of call it is

    @property
    def is_task(self) -> bool:
        """Whether it is stored, and can become a dead letter. So is the route of a projection."""
        return self.call.by in TASKS or (self.call.by in ROUTES and self.parent.call.by == "event")

    @property
    def origin(self) -> Facts:
        """The call that this one continues by nested calls and routes, or else this call."""
        return self.parent.origin if self.call.by in (*NESTED, *ROUTES) and not self.is_task else self

    @property
    def chain(self) -> list[Facts]:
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
    def requests_equal_tasks(self) -> bool:
        """concepts/guarantees.md: whether it is part of a task, and passes the same argument in each run."""
        return self.origin.is_task and self.actor.kind in (*STATELESS, *CRDTS) and not self.writes

    @property
    def is_lossy(self) -> bool:
        """guides/actors.md, "Trading consistency for availability": an acknowledged turn may be lost."""
        is_weak = self.actor.kind in ("local", "available", PER_NODE)
        return is_weak and (self.application.nodes > 1 or self.history.disruptions)

    # --- how often it may be applied

    @property
    def operations(self) -> int:
        """How many different operations its caller may have requested. All attempts with one id are one operation."""
        return self.call.times * self._requesting_turns()

    def _requesting_turns(self) -> int:
        parent = self.parent
        if parent is None:
            return 1
        if self.call.by not in (*NESTED, *ROUTES) or self.is_task:
            is_once = (parent.is_exact and parent.writes) or (self.call.by in TASKS and parent.requests_equal_tasks)
            return min(len(parent.returned), parent.permitted) if is_once else len(parent.returned)
        return len(parent.runs) if self.is_repeated else min(len(parent.runs), parent.permitted)

    @property
    def permitted(self) -> int:
        """How often it may be applied."""
        return max(self.operations, len(self.runs)) if self._may_have_lost_its_id() else self.operations

    @property
    def has_run_beyond_the_window(self) -> bool:
        """Whether the deduplication window may have ended between its first and its last run."""
        return bool(self.runs) and self.runs[-1].started_s - self.runs[0].started_s > _WINDOW_S - _MARGIN_S

    def _may_have_lost_its_id(self) -> bool:
        """guides/errors.md, "Idempotent retries", and guides/instances.md, "What can create it again"."""
        if len(self.runs) < 2:
            return False
        first_s, last_s = self.runs[0].started_s, self.runs[-1].started_s
        if self.origin.unit in self.history.forced:
            return True
        is_deleted = any(run.unit != self.unit and first_s <= run.ended_s <= last_s for run in self.deletions)
        if is_deleted and self.has_run_beyond_the_window:
            return True
        expires = self.actor.ttl_s and last_s - first_s > self.actor.ttl_s - _MARGIN_S
        if self.origin.call.by == "event" or self.origin.is_task:
            return bool(expires) and self.actor.kind not in SINGLE_WRITERS
        others = [run for run in self.neighbours if run.unit != self.unit and first_s <= run.ended_s <= last_s]
        other_ids = len(others) + self.call.times - 1  # each equal call of a turn has an id of its own
        is_displaced = self.application.has_small_limits and other_ids >= SMALL_LIMIT
        return bool(expires) or is_displaced or self.has_run_beyond_the_window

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

    @property
    def required(self) -> int:
        """How many different operations are known to have succeeded."""
        parent = self.parent
        if parent is None or not self.has_succeeded:
            return int(self.has_succeeded)
        if self.call.by not in NESTED:
            return self.call.times * max(parent.required, 1)
        in_one_turn = max(Counter(each.caller for each in self.attempts if each.outcome == "ok").values())
        is_needed = self.call in parent.call.steps and self.call.catch != "ignore"
        return max(in_one_turn, self.call.times * parent.required if is_needed else 0)

    def may_have_ended_since(self, run: Run) -> bool:
        """Whether the state may have expired or been deleted since a run."""
        has_expired = self.actor.ttl_s and self.history.now_s - run.started_s > self.actor.ttl_s - _MARGIN_S
        return bool(has_expired) or any(each.ended_s >= run.started_s for each in self.deletions)

    def may_have_expired_in(self, started_s: float, ended_s: float) -> bool:
        """Whether an expired state may have been removed while a turn of this time was running."""
        ttl_s = self.actor.ttl_s
        is_old = any(run.end == "returned" and run.started_s + ttl_s <= ended_s for run in self.neighbours)
        is_busy = any(run.started_s <= ended_s and started_s <= run.ended_s for run in self.neighbours)
        return bool(ttl_s) and is_old and is_busy

    def runs_before(self, matches: Callable[[Attempt], bool]) -> list[Run]:
        """Returns the runs that started before the first attempt that matches, so that other attempts caused them."""
        until_s = next((attempt.started_s for attempt in self.attempts if matches(attempt)), math.inf)
        return [run for run in self.runs if self.attempts and run.started_s < until_s]

    def is_idle_at(self, at_s: float) -> bool:
        return not any(run.started_s < at_s and run.ended_s > at_s - 10 for run in self.neighbours)


def facts_of(application: Application, history: History) -> dict[Unit, Facts]:
    found: dict[Unit, Facts] = {}
    for place in application.places():
        for copy in range(place.work.copies):
            parent = None if place.parent is None else found[Unit(place.parent.call.action, copy)]
            found[Unit(place.call.action, copy)] = Facts(application, history, place, copy, parent)
    return found
