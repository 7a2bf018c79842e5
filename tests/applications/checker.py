"""Judges a history. Each rule cites the page of the manual that promises it.

The checker shares no code with the product, and is called only when the application has come to rest.
"""

import math
from collections.abc import Iterator
from typing import NamedTuple

from tests.applications import causes
from tests.applications.facts import Facts, facts_of
from tests.applications.handlers import DELAY_S
from tests.applications.history import History, Reading, Unit
from tests.applications.order import overtakings
from tests.applications.program import (
    MESSAGES,
    NESTED,
    ONE_WAY,
    OWN_NODE,
    PER_NODE,
    REQUESTS,
    STATELESS,
    TASKS,
    Application,
    Delete,
    Read,
)
from tests.applications.views import disagreements

# A fault may end one attempt when it begins, and another when it is repaired.
_ATTEMPTS_PER_DISRUPTION = 2
# guides/durable-work.md, "Tasks that crash their host": this many crashes end a job, whatever its policy.
_CRASHES_MAX = 3
# A read of a single-writer actor may lag by this much.
_READ_LAG_S = 0.2
# A due task starts within this time, and a turn reaches its handler within it.
_START_S = 2
# A stored task reaches the other nodes within this time.
_SPREAD_S = 0.5


class Violation(NamedTuple):
    rule: str
    unit: Unit | None
    text: str

    def __str__(self) -> str:
        return f"{self.rule}: {self.unit or 'the cluster'} {self.text}"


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
        state = facts.history.states.get(facts.actor.name, ())
        if not any(run.name in state for run in facts.returned):
            yield f"has succeeded, but the state of {facts.actor.name} lacks its write"


def join_keeps_the_state(facts: Facts) -> Iterator[str]:
    """operations/voters.md, "Joining": an actor that asks no majority keeps the writes from before the join."""
    join = facts.application.join
    if join is None or not facts.is_lossy:
        return
    acknowledged = {each.result for each in facts.attempts if each.outcome == "ok" and each.ended_s < join.at_s - 0.5}
    for run in facts.returned:
        is_durable = run.name in facts.history.states.get(facts.actor.name, ())
        if run.name in acknowledged and not (is_durable or facts.may_have_ended_since(run)):
            yield f"succeeded before the join, but the state of {facts.actor.name} lacks its write"


def state_is_whole(facts: Facts) -> Iterator[str]:
    """guides/instances.md, "How an instance ends": a turn stores no fragment of the state that it saw.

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
    """guides/durable-calls.md, "Retries", and guides/jobs.md, "Retries". A task's policy covers its routes too.

    A turn whose state expires meanwhile uses an attempt, as in a crash (guides/instances.md).
    """
    if (reason := facts.history.dead_letters.get(facts.unit)) is None:
        return
    call = facts.call
    if call.expires_s and "expired" in reason:
        return
    ends = [run.end for each in facts.chain for run in each.runs]
    is_message = call.by in MESSAGES
    if "refused" in ends and (call.policy or not is_message):
        return
    if call.by == "job" and reason.startswith("host_lost") and causes.crashes_against(facts) >= _CRASHES_MAX:
        return
    raised = ends.count("error") + ends.count("refused")
    attempts = call.policy.attempts if call.policy else 9 if is_message else 1
    if not raised and call.by != "job":  # interruptions alone
        attempts = max(attempts, 9)
    expired = sum(
        run.end == "returned" and each.may_have_expired_in(run.started_s, run.ended_s)
        for each in facts.chain
        for run in each.runs[:-1]
    )
    if raised + expired + _ATTEMPTS_PER_DISRUPTION * len(facts.history.disruptions) < attempts:
        yield f"died after {raised} exceptions, with {attempts} attempts: {reason}"


def calls_are_repeated(facts: Facts) -> Iterator[str]:
    """guides/errors.md, "Nested calls in a retry": with `repeat_calls`, the attempt after an exception calls again.

    A restart may forget the failed attempts, so this holds only without disruptions. A turn whose state expires
    meanwhile fails as `peer_lost`, as in a crash, so its exception does not count (guides/instances.md).
    """
    parent = facts.parent
    if facts.call.by not in NESTED or not facts.is_repeated or facts.history.disruptions:
        return
    if facts.writes and parent.origin.is_task and parent in parent.origin.chain and parent.operations == 1:
        callers = {attempt.caller for attempt in facts.attempts if attempt.outcome == "ok"}
        runs = [run for run in parent.runs if run.name in callers]
        ends = [run.end for run in runs[:-1] if not parent.may_have_expired_in(run.started_s, run.ended_s)]
        expected = 1 + sum(end in ("error", "refused") for end in ends) if runs else 0
        if len(facts.returned) < expected:
            yield f"was applied {len(facts.returned)} times; {expected} expected, because its caller repeats its calls"


def absence_delays_no_other_work(facts: Facts) -> Iterator[str]:
    """guides/durable-work.md, "Pipes and forwards": only an ordered subscriber waits behind a waiting route."""
    application, history = facts.application, facts.history
    if history.disruptions or any(operation.kind == "pause" for operation in application.operations):
        return
    if facts.parent or facts.call.by not in TASKS or facts.call.by == "ordered message" or facts.actor.is_remote:
        return
    if facts.is_accepted and (facts.actor.kind in STATELESS or not application.has_small_limits):
        if facts.call.expires_s and not facts.runs and not facts.is_idle_at(_due_s(facts) + facts.call.expires_s):
            return  # guides/durable-work.md, "Work that expires": its time ended while its actor was busy
        for at_s in [absence.ended_s for absence in history.absences]:
            has_started = facts.runs and facts.runs[0].started_s < at_s
            if facts.attempts[0].started_s < at_s - 20 and not has_started and facts.is_idle_at(at_s):
                yield "did not start until the host of another actor was back"


def error_has_a_cause(facts: Facts) -> Iterator[str]:
    """reference/grpc.md, "Error codes": a valid request succeeds, unless the application drew a reason to fail."""
    for attempt in facts.attempts:
        if attempt.error and not causes.explains_attempt(facts, attempt):
            yield f"failed at {attempt.ended_s:.3f} s with {attempt.error}: {attempt.message}"
    for run in facts.runs:
        if run.surprise:
            yield f"got {run.surprise} in {run.name}"
        elif run.end == "interrupted" and not causes.explains_interruption(facts, run):
            yield f"was interrupted in {run.name}"


def every_call_runs(facts: Facts) -> Iterator[str]:
    """guides/errors.md, "Nested calls in a retry": equal calls and effects of one turn are separate operations."""
    if facts.required > 1:
        is_provable = facts.writes and facts.is_exact and facts.runs and not facts.may_have_ended_since(facts.runs[0])
        applied = facts.commits if is_provable else facts.returned
        if len(applied) < facts.required:
            yield f"was applied {len(applied)} times; at least {facts.required} expected"


def one_way_call_arrives(facts: Facts) -> Iterator[str]:
    """concepts/guarantees.md, "Delivery and retries". Nobody gets its error, so its loss needs a cause instead."""
    is_lost = facts.call.by in ONE_WAY and facts.is_accepted and len(facts.runs) < facts.call.times
    if is_lost and not causes.explains_loss(facts):
        yield f"ran {len(facts.runs)} times; {facts.call.times} expected"


def deleted_state_is_unseen(facts: Facts) -> Iterator[str]:
    """guides/instances.md, "Deleting from a handler". After a fault, a former owner may still have it."""
    proven = facts.returned if facts.has_succeeded and len(facts.returned) == 1 else facts.commits
    for deletion in proven if Delete() in facts.call.steps else ():
        for run in facts.neighbours[facts.neighbours.index(deletion) + 1 :]:
            stale = run.saw & {deletion.name, *deletion.saw}
            if stale and not causes.disruptions(facts.history, deletion.started_s, run.started_s):
                yield f"has deleted {sorted(stale)} in {deletion.name}, but {run.name} saw that"


def read_runs_again(facts: Facts) -> Iterator[str]:
    """guides/errors.md, "Nested calls in a retry": a call without changes runs again, also behind stateless actors."""
    *fronts, target = facts.chain
    if all(front.actor.kind in STATELESS for front in fronts):
        for step in target.call.steps:
            writes = facts.history.attempts_of(Unit(step.action, facts.unit.copy)) if isinstance(step, Read) else []
            written_s = min((each.ended_s for each in writes if each.outcome == "ok"), default=math.inf)
            for attempt in facts.attempts:
                if attempt.answer is False and attempt.started_s > written_s + _READ_LAG_S:
                    yield f"gave {attempt.caller} the answer from before the write of {step.action}"


def _due_s(facts: Facts) -> float:
    """Returns the latest time at which a client's task can have come due."""
    return facts.attempts[-1].ended_s + (DELAY_S if facts.call.by == "delayed" else 0)


def expired_work_does_not_start(facts: Facts) -> Iterator[str]:
    """guides/durable-calls.md, "Work that expires". A frozen node may have checked the time before it froze."""
    is_frozen = any(each.kind == "freeze node" for each in facts.history.disruptions)
    if facts.call.expires_s and facts.attempts and facts.unit not in facts.history.forced and not is_frozen:
        for run in facts.runs:
            if run.started_s > _due_s(facts) + facts.call.expires_s + _START_S:
                yield f"started {run.name} at {run.started_s:.3f} s, after its expiry"


def per_node_work_stays(facts: Facts) -> Iterator[str]:
    """guides/per-node-actors.md, "Guarantees": there is no failover."""
    if facts.actor.kind == PER_NODE:
        yield from (f"ran at {run.node}" for run in facts.runs if run.node != OWN_NODE)


def per_node_work_needs_no_majority(facts: Facts) -> Iterator[str]:
    """guides/per-node-actors.md, "Guarantees": work that has reached the node runs in a partition."""
    application, history = facts.application, facts.history
    if facts.actor.kind != PER_NODE or facts.parent or not (facts.is_task and facts.is_accepted):
        return
    work = next(each for each in application.works if each.call == facts.call)
    is_paused = any(each.kind == "pause" and each.target == facts.actor.name for each in application.operations)
    is_stopped = any(each.kind != "partition" for each in history.disruptions)
    is_slow = any(each.target == facts.actor.name for each in history.waits)
    is_late = not facts.runs or facts.runs[0].started_s > _due_s(facts) + _START_S
    if is_late and not (is_paused or is_stopped or is_slow) and _has_arrived(facts, work.node):
        yield f"did not start by {_due_s(facts) + _START_S:.3f} s"


def _has_arrived(facts: Facts, sender: str) -> bool:
    """Whether a client's task was stored at `OWN_NODE`, or had the time to get there before any disruption."""
    sent_s = facts.attempts[-1].ended_s
    return sender == OWN_NODE or all(each.started_s > sent_s + _SPREAD_S for each in facts.history.disruptions)


RULES = (
    error_has_a_cause,
    id_is_stable,
    applied_once,
    not_applied_is_true,
    unknown_stays_unknown,
    success_is_kept,
    join_keeps_the_state,
    state_is_whole,
    runs_at_most_once,
    work_finishes,
    dies_by_its_policy,
    calls_are_repeated,
    absence_delays_no_other_work,
    every_call_runs,
    one_way_call_arrives,
    deleted_state_is_unseen,
    read_runs_again,
    expired_work_does_not_start,
    per_node_work_stays,
    per_node_work_needs_no_majority,
)


def violations(application: Application, history: History) -> list[Violation]:
    units = facts_of(application, history).values()
    found = [
        Violation(error_has_a_cause.__name__, None, f"failed {each.request} with {each.error}: {each.message}")
        for each in history.failures
        if not causes.explains(application, history, each)
    ]
    found += [Violation(rule.__name__, each.unit, text) for rule in RULES for each in units for text in rule(each)]
    found += [Violation("calls_start_in_order", unit, text) for unit, text in overtakings(list(units))]
    return found + [Violation("views_agree", None, text) for text in disagreements(application, history)]
