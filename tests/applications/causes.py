"""Finds the cause of an error among what the seed drew: a failing step, a wait, a fault, a deletion or an expiry.

A cause explains only the errors that it can lead to, and only at its time.
"""

from collections.abc import Iterable

from tests.applications.facts import SMALL_LIMIT, Facts
from tests.applications.history import Attempt, Failure, History, Period, Run, Unit
from tests.applications.program import SINGLE_WRITERS, TASKS, Application

# After a repair, the nodes need this long to link again and to agree on the owners of the actors.
_AFTERMATH_S = 5
# A turn's result reaches the calls behind it within this time.
_COMMIT_S = 1

_OF_A_HOST = {"HostLost", "NoHost", "PeerLost", "CallTimeout"}
_OF_A_LINK = {"NoHost", "PeerLost", "CallTimeout", "Undone"}
_OF_A_CONNECTION = {"ConnectionLost", "NotConnected"}
_OF_A_NODE = _OF_A_HOST | _OF_A_LINK | _OF_A_CONNECTION | {"too late"}

_ERRORS = {
    "release": _OF_A_HOST,
    "crash host": _OF_A_HOST,
    "disconnect": _OF_A_HOST | _OF_A_CONNECTION,
    "partition": _OF_A_LINK,
    "join": _OF_A_LINK | {"NotConnected", "UnknownActor", "too late"},
    "freeze node": _OF_A_NODE,
    "crash node": _OF_A_NODE | {"UnknownActor"},
    "stop node": _OF_A_NODE | {"UnknownActor", "NodeDraining"},
}

# For each error that a handler raises, how its run ends.
_RAISED = {"HandlerError": ("error",), "status": ("error",), "Refused": ("refused", "postponed")}
# guides/durable-work.md, "Tasks that crash their host".
_CRASHES_UNTIL_SUSPECT = 2


def disruptions(history: History, started_s: float, ended_s: float) -> set[str]:
    """Returns the kinds of the disruptions that may have had an effect in this time."""
    return {each.kind for each in history.disruptions if each.overlaps(started_s - _AFTERMATH_S, ended_s)}


def crashes_against(facts: Facts) -> int:
    """Returns how many crashes of a host or node may count against a job.

    A crash must have interrupted the job or its route. If it interrupted another task too, the job must be a suspect.
    """
    own = {each.unit for each in facts.chain}
    tasks = {place.call.action for place in facts.application.places() if place.call.by in TASKS}
    crashes = [each for each in facts.history.disruptions if each.kind in ("crash host", "crash node")]
    interrupted = [_interrupted_by(facts.history, crash) for crash in crashes]
    were_shared = [any(unit.action in tasks for unit in units - own) for units in interrupted if units & own]
    return len(were_shared) - sum(were_shared[:_CRASHES_UNTIL_SUSPECT])


def _interrupted_by(history: History, crash: Period) -> set[Unit]:
    runs = [run for run in history.runs if run.end == "interrupted" and run.node == crash.target]
    return {run.unit for run in runs if run.started_s <= crash.started_s <= run.ended_s}


def _has_restarted_without_its_host(history: History, started_s: float, ended_s: float) -> bool:
    """Whether a node has restarted while its host was down, and so has not learned the actors by this time."""
    outages = [each for each in history.disruptions if each.kind == "crash host" and each.overlaps(started_s, ended_s)]
    restarts = [each for each in history.disruptions if each.kind in ("crash node", "stop node")]
    return any(
        restart.target == outage.target and restart.overlaps(outage.started_s, ended_s)
        for outage in outages
        for restart in restarts
    )


def explains(application: Application, history: History, failure: Failure) -> bool:
    """Whether a disruption, an absent host, a handler's wait or an expiry explains a failure."""
    request, actor, started_s, ended_s, error, message = failure
    if request == "retry_calls" and "has expired" in message:  # guides/durable-work.md: expired work needs `force`
        return any(0 < work.call.expires_s <= ended_s - work.at_s for work in application.works)
    if error == "UnknownActor" and actor and application.actor(actor).is_remote:  # only its own node remembers it
        error = "NoHost"
    if any(error in _ERRORS[kind] for kind in disruptions(history, started_s, ended_s)):
        return True
    if error == "UnknownActor" and _has_restarted_without_its_host(history, started_s, ended_s):
        return True
    if not actor:
        return False
    is_absent = any(each.overlaps(started_s - _COMMIT_S, ended_s) for each in history.absences)
    # An actor can wait only for those with later names.
    has_waited = any(each.target >= actor and each.overlaps(started_s, ended_s) for each in history.waits)
    if error == "CallTimeout":
        return is_absent or has_waited
    if error == "MailboxFull":  # operations/operating.md: a queue refuses the calls that would time out
        return has_waited
    return is_absent and application.actor(actor).is_remote and error in _OF_A_HOST


def explains_attempt(facts: Facts, attempt: Attempt) -> bool:
    """Whether the error of a request has a cause, at its actor or behind its route."""
    if attempt.error == "InvalidRequest":
        return attempt.outcome == "unknown" and (_is_unsafe_retry(facts, attempt) or _needs_force(facts, attempt))
    if attempt.error == "CallTimeout" and _is_late_attempt(facts, attempt):
        return True
    if attempt.error == "status" and _is_unsafe_retry(facts, attempt):  # guides/contracts.md: it is repeated
        return any(run.end == "error" for each in facts.chain for run in each.runs)
    return any(_explains_at(each, attempt.error, attempt.started_s, attempt.ended_s) for each in facts.chain)


def explains_interruption(facts: Facts, run: Run) -> bool:
    """Whether a handler was cancelled because its host ended, or because its caller's time had run out."""
    return any(_explains_at(facts, error, run.started_s, run.ended_s) for error in ("HostLost", "CallTimeout"))


def explains_loss(facts: Facts) -> bool:
    """Whether a one-way call may have failed before its handler ran."""
    senders = facts.attempts if facts.parent is None else facts.parent.returned
    for sender in senders:
        until_s = sender.ended_s + _COMMIT_S
        for run in facts.neighbours:  # it may be queued for as long as its actor is busy
            if run.started_s <= until_s:
                until_s = max(until_s, run.ended_s + _COMMIT_S)
        if any(_explains_at(facts, error, sender.started_s, until_s) for error in ("NoHost", "PeerLost", "Undone")):
            return True
    return False


def _is_unsafe_retry(facts: Facts, attempt: Attempt) -> bool:
    """guides/errors.md: another attempt has left a route in doubt, and its target might apply it again."""
    others = [each for each in facts.attempts if each is not attempt and each.started_s <= attempt.ended_s]
    targets = [each.route for each in facts.chain if each.route and each.returned]
    return any(each.outcome == "unknown" for each in others) and any(map(_may_lack_ids, targets))


def _needs_force(facts: Facts, attempt: Attempt) -> bool:
    """guides/durable-work.md, "Beyond a limit": a dead letter was retried, and its route's target has lost ids."""
    retries = [each for each in facts.application.operations if each.kind == "retry"]
    is_retried = facts.origin.unit in facts.history.dead_letters and any(
        each.at_s <= attempt.started_s for each in retries
    )
    return is_retried and any(_is_crowded(each.route) for each in facts.chain if each.route and each.returned)


def _may_lack_ids(facts: Facts) -> bool:
    return _is_crowded(facts) or facts.actor.kind not in SINGLE_WRITERS


def _is_crowded(facts: Facts) -> bool:
    return facts.application.has_small_limits and len(facts.neighbours) >= SMALL_LIMIT


def _is_late_attempt(facts: Facts, attempt: Attempt) -> bool:
    """guides/durable-work.md, "Late retries": a fault has let another node finish the work of a running handler."""
    origin = facts.origin
    if not origin.is_task or len({run.node for run in origin.runs}) < 2:
        return False
    return bool(disruptions(facts.history, origin.runs[0].started_s, attempt.ended_s))


def _explains_at(facts: Facts, error: str, started_s: float, ended_s: float) -> bool:
    def during(runs: Iterable[Run]) -> list[Run]:
        return [run for run in runs if started_s - _COMMIT_S <= run.ended_s <= ended_s]

    if error in _RAISED:
        return any(run.end in _RAISED[error] for run in during(facts.runs))
    if error == "Undone" and during(facts.deletions):
        return True
    if error in ("Undone", "PeerLost") and facts.may_have_expired_in(started_s, ended_s):
        return True
    if error == "Undone" and facts.actor.kind in SINGLE_WRITERS and facts.application.nodes > 1:
        error = "PeerLost"  # when an actor moves, its running turn is lost, and the turns after that are undone
    failure = Failure(str(facts.unit), facts.actor.name, started_s, ended_s, error, "")
    return explains(facts.application, facts.history, failure)
