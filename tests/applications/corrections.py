"""The differences between releases that the changelog announces. Each rule quotes its line there.

A rule recognises one call at which the corrected behaviour shows. It also permits what follows from that: the calls of
a handler that ran differently and, if the correction changes a reply, the callers that wait for it.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple

from tests.applications.facts import Facts
from tests.applications.history import Unit
from tests.applications.program import EFFECTS, NESTED, ROUTES, STATELESS, Fail, Read

_Units = Mapping[Unit, Facts]


class Correction(NamedTuple):
    """A permitted difference.

    Attributes:
        shows_at: takes one call in the earlier and in the later release.
        line: words from the changelog.
    """

    shows_at: Callable[[Facts, Facts], bool]
    line: str
    changes_a_reply: bool = False


def permitted(rules: Iterable[Correction], before: _Units, after: _Units) -> set[Unit]:
    """Returns the calls that may differ. An action with `repeat_calls` must not make fewer calls in as many runs."""
    found = set()
    for rule in rules:
        for unit, old in before.items():
            if rule.shows_at(old, after[unit]):
                others = [each for each in before.values() if rule.changes_a_reply and each.origin is old.origin]
                found |= {unit, *[each.unit for each in others]}
    for unit, old in before.items():
        if old.parent is not None:
            new = after[unit]
            if _course(old.parent) != _course(new.parent):
                found |= {unit} if old.parent.unit in found else set()
            elif _skips_a_call(old, new):
                found.discard(unit)
    return found


def _skips_a_call(old: Facts, new: Facts) -> bool:
    """Whether stored work with `repeat_calls` has lost a call that it made in each attempt before."""
    served = {attempt.caller for attempt in new.attempts if attempt.outcome != "not_applied"}
    callers = served if new.attempts else new.parent.returned
    return old.is_repeated and old.origin.is_task and len(new.returned) < min(len(old.returned), len(callers))


def _course(facts: Facts) -> list[tuple[str, bool, float]]:
    """Returns how each run ended, whether it took effect, and in which hour it ran."""
    return [(run.end, run in facts.commits, run.started_s // 3_600) for run in facts.runs]


def _id_count(facts: Facts) -> int:
    return len({run.operation_id for run in facts.runs})


# --- 0.6.0


def late_retry_applied_again(old: Facts, new: Facts) -> bool:
    ran_late = len(old.runs) > 1 and old.returned and old.runs[-1].started_s - old.returned[0].started_s > 600
    return bool(ran_late) and old.origin.is_task and len(new.runs) < len(old.runs)


def stateless_retry_repeated_an_effect(old: Facts, new: Facts) -> bool:
    is_effect = old.call.by in EFFECTS and _follows_stateless_task(old)
    return is_effect and len(new.runs) <= len(old.runs) and _course(new) != _course(old)


def stateless_retry_repeated_its_route(old: Facts, new: Facts) -> bool:
    """The route itself, or a nested call of its stateless target, had a new id in each attempt."""
    route = old.parent if old.call.by in NESTED else old
    is_route = route.call.by in ROUTES and _follows_stateless_task(route)
    return is_route and len(new.runs) < len(old.runs)


def retry_got_no_result(old: Facts, new: Facts) -> bool:
    pairs = zip(old.attempts, new.attempts, strict=False)
    return any(
        after.result and not before.result and before.error in ("", "UnreadableAnswer") for before, after in pairs
    )


def raised_status_was_stored(old: Facts, new: Facts) -> bool:
    """The turn was committed with its id, so a retry did not run the handler."""
    is_contract = old.origin.call.by == "contract" and old in old.origin.chain
    raises_status = any(isinstance(step, Fail) and step.how == "status" for step in old.call.steps)
    return is_contract and raises_status and bool(old.runs) and len(new.runs) > len(old.runs)


def _follows_stateless_task(facts: Facts) -> bool:
    return facts.parent is not None and facts.parent.actor.kind in STATELESS and facts.parent.origin.is_task


# --- 0.7.0


def named_call_was_retried_with_a_new_id(old: Facts, new: Facts) -> bool:
    callers = [attempt.caller for attempt in old.attempts]
    return old.call.catch == "retry" and len(set(callers)) < len(callers)


def named_calls_retry_repeated_an_effect(old: Facts, new: Facts) -> bool:
    if old.call.by not in EFFECTS or old.parent is None or old.parent.actor.kind not in STATELESS:
        return False
    return named_call_was_retried_with_a_new_id(old.parent, new.parent) and 0 < len(new.runs) < len(old.runs)


def uncaught_unknown_was_not_applied(old: Facts, new: Facts) -> bool:
    has_changed = _became_unknown(old, new, "HandlerError") or _became_unknown(old, new, "Refused")
    return has_changed and any(run.raised_unknown for run in old.runs)


def status_behind_a_route_was_a_result(old: Facts, new: Facts) -> bool:
    return old.route is not None and _became_unknown(old, new, "status")


def event_changed_its_id(old: Facts, new: Facts) -> bool:
    return old.call.by == "event" and _id_count(new) < _id_count(old)


def repeat_calls_was_ignored(old: Facts, new: Facts) -> bool:
    """Version 0.6.0 skipped calls that 0.5.0 repeated. No other rule concerns `repeat_calls`, and none permits less."""
    if not old.is_repeated or not (old.parent.call.by in ROUTES or old.origin.unit in old.history.dead_letters):
        return False
    return _id_count(new) > _id_count(old)


def instance_expired_under_open_work(old: Facts, new: Facts) -> bool:
    has_expired = old.returned and old.history.now_s - old.returned[0].started_s > old.actor.ttl_s > 0
    was_refused = old.route is not None and "--force" in old.history.dead_letters.get(old.origin.unit, "")
    is_exact = old.actor.kind == "single" and old.origin.is_task
    return bool(has_expired) and is_exact and (was_refused or len(new.returned) < len(old.returned))


def route_behind_a_nested_call_had_no_id(old: Facts, new: Facts) -> bool:
    if old.call.by not in ROUTES or old.parent.call.by not in NESTED or len(old.runs) < 2:
        return False
    has_got_an_id = not old.runs[0].operation_id and any(run.operation_id for run in new.runs)
    return has_got_an_id and not _is_read(old)


def job_repeated_an_effect_behind_a_nested_call(old: Facts, new: Facts) -> bool:
    if not stateless_retry_repeated_an_effect(old, new) or old.parent.origin.call.by != "job":
        return False
    return old.parent not in old.parent.origin.chain


def _is_read(facts: Facts) -> bool:
    return any(isinstance(step, Read) for step in facts.chain[-1].call.steps)


def _became_unknown(old: Facts, new: Facts, error: str) -> bool:
    pairs = zip(old.attempts, new.attempts, strict=False)
    changes = [(before.error, before.outcome, after.outcome) for before, after in pairs]
    return (error, "not_applied", "unknown") in changes


# --- 0.8.0


def read_behind_a_route_was_recorded(old: Facts, new: Facts) -> bool:
    front = old
    while front.call.by in ROUTES and front.parent.actor.kind in STATELESS:
        front = front.parent
    is_routed = front is not old and front.call.by in NESTED
    return is_routed and not old.writes and len(new.returned) > len(old.returned) > 0


def schedule_of_an_instance_was_refused(old: Facts, new: Facts) -> bool:
    was_refused = any(attempt.error == "InvalidOperation" for attempt in old.attempts)
    return old.call.by == "schedule" and old.actor.is_template and was_refused and new.is_accepted


CORRECTIONS: Mapping[str, tuple[Correction, ...]] = {
    "f1ac072e": (
        Correction(late_retry_applied_again, "that ran again after ten minutes"),
        Correction(stateless_retry_repeated_an_effect, "could repeat its write, nested calls and effects"),
        Correction(stateless_retry_repeated_its_route, "stored work is applied once across attempts"),
        Correction(retry_got_no_result, "A retry gets the first result up to 8 KiB", changes_a_reply=True),
        Correction(raised_status_was_stored, "A first call that raises `StatusError`", changes_a_reply=True),
    ),
    "c226b9ce": (
        Correction(named_call_was_retried_with_a_new_id, "can retry a named nested call", changes_a_reply=True),
        Correction(named_calls_retry_repeated_an_effect, "are applied once, until one succeeds"),
        Correction(uncaught_unknown_was_not_applied, "`unknown` of a nested call", changes_a_reply=True),
        Correction(status_behind_a_route_was_a_result, "the target of a pipe or forward raises", changes_a_reply=True),
        Correction(event_changed_its_id, "the same `ctx.operation_id` in every attempt", changes_a_reply=True),
        Correction(repeat_calls_was_ignored, "`repeat_calls` works behind a pipe or forward", changes_a_reply=True),
        Correction(instance_expired_under_open_work, "applied that work again", changes_a_reply=True),
        Correction(route_behind_a_nested_call_had_no_id, "that a nested call reaches", changes_a_reply=True),
        Correction(job_repeated_an_effect_behind_a_nested_call, "behind a job's nested call"),
    ),
    "c086c4d5": (
        Correction(read_behind_a_route_was_recorded, "changes nothing and returns a value", changes_a_reply=True),
        Correction(schedule_of_an_instance_was_refused, "single-writer instances"),
    ),
    "6332d61c": (),
    "31a89ece": (),
}
"""For each release, the corrections of the release after it."""
