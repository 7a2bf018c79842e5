"""The rules that no planted bug exercises, on histories that are written by hand; the generator and the shrinker."""

from dataclasses import replace

import pytest

from tests.applications import program
from tests.applications.checker import violations
from tests.applications.facts import SMALL_LIMIT
from tests.applications.features import FEATURES, pairs_of
from tests.applications.generator import draw
from tests.applications.history import Attempt, Failure, History, Period, Run, Unit, View
from tests.applications.program import (
    Actor,
    Application,
    Call,
    Fail,
    Operation,
    Policy,
    Work,
    Write,
    is_valid,
    source,
)
from tests.applications.shrinker import shrink

UNIT = Unit("a1", 0)


def run_of(number, end="returned", *, at_s=0.0, saw=(), unit=UNIT):
    return Run(unit, f"{unit}#{number}", "n1", "id", "", frozenset(saw), at_s, at_s, end)


def violated(by, *runs, state=(), outcome="ok", policy=None, ttl_s=0, expires_s=0, **observed):
    """Returns the rules that a history violates, in which a client has called an action that writes."""
    actor = Actor("a", is_template=True, ttl_s=ttl_s)
    application = Application((actor,), (Work(Call(by, "a", "a1", (Write(),), policy, expires_s=expires_s)),))
    history = History(list(runs), [Attempt(UNIT, "", 0, outcome)], 100, {"a": frozenset(state)}, is_complete=True)
    return [violation.rule for violation in violations(application, replace(history, **observed))]


def test_acknowledged_write_may_be_missing_only_after_its_ttl():
    assert [] == violated("client", run_of(1), state=["a1.0#1"])
    assert ["success_is_kept"] == violated("client", run_of(1))
    assert ["success_is_kept"] == violated("client", run_of(1), ttl_s=1_800)
    assert [] == violated("client", run_of(1), ttl_s=5)


def test_accepted_task_must_run_or_be_a_dead_letter():
    assert ["success_is_kept"] == violated("durable")
    assert ["work_finishes"] == violated("durable", unfinished={UNIT: "waiting"})
    assert [] == violated("durable", outcome="unknown")


@pytest.mark.parametrize(("by", "expected"), [("client with id", []), ("durable", ["applied_once"])])
def test_only_a_client_may_be_applied_again_after_the_window(by, expected):
    assert expected == violated(by, run_of(1), run_of(2, at_s=700), state=["a1.0#1", "a1.0#2"])


@pytest.mark.parametrize(
    ("has_small_limits", "operation", "is_violated"),
    [
        (True, Operation("retry", 10), False),
        (False, Operation("retry", 10), True),
        (True, Operation("retry", 30), True),
        (True, Operation("force", 10), True),
    ],
)
def test_route_of_a_retried_dead_letter_is_refused_only_beyond_a_limit(has_small_limits, operation, is_violated):
    nested = Call("nested", "b", "b2", (Call("forward", "z", "z3"),))
    work = Work(Call("job", "a", "a1", (nested,))), Work(Call("client", "z", "z4"), copies=SMALL_LIMIT)
    actors = Actor("a", kind="stateless"), Actor("b", kind="stateless"), Actor("z")
    application = Application(actors, work, operations=(operation,), has_small_limits=has_small_limits)
    runs = [run_of(1, unit=Unit("z4", copy)) for copy in range(SMALL_LIMIT)]
    runs += run_of(1, "error", at_s=20), run_of(1, at_s=20, unit=Unit("b2", 0))
    refused = Attempt(Unit("b2", 0), "a1.0#1", 20, "unknown", ended_s=20, error="InvalidRequest")
    history = History(runs, [refused], 100, dead_letters={UNIT: "handler_error"})

    assert is_violated == ("error_has_a_cause" in [each.rule for each in violations(application, history)])


def test_write_that_was_not_applied_must_be_absent():
    assert ["not_applied_is_true"] == violated("client", run_of(1), state=["a1.0#1"], outcome="not_applied")
    assert [] == violated("client", run_of(1), outcome="not_applied")


def test_state_must_have_what_its_writes_saw():
    assert ["state_is_whole"] == violated("client", run_of(1, saw=["a2.0#1"]), state=["a1.0#1"])


@pytest.mark.parametrize(
    ("by", "order", "is_violated"),
    [
        ("durable", "z1.0 z2.0 z1.1 z2.1", False),
        ("durable", "z2.0 z1.0 z1.1 z2.1", True),
        ("durable", "z1.0 z1.1 z2.0 z2.1", True),
        ("one-way", "z1.0 z1.1 z2.0 z2.1", False),
        ("one-way", "z2.0 z1.0 z1.1 z2.1", True),
        ("delayed", "z2.0 z1.0 z1.1 z2.1", False),
    ],
)
def test_durable_calls_keep_their_order_across_turns_and_plain_effects_within_a_turn(by, order, is_violated):
    call = Call("client", "a", "a1", (Call(by, "z", "z1"), Call(by, "z", "z2")))
    application = Application((Actor("a"), Actor("z")), (Work(call, copies=2),))
    names = [name.split(".") for name in f"a1.0 a1.1 {order}".split()]
    runs = [run_of(1, unit=Unit(action, int(copy))) for action, copy in names]
    history = History([replace(run, return_number=number) for number, run in enumerate(runs, 1)])

    assert is_violated == ("calls_start_in_order" in {each.rule for each in violations(application, history)})


@pytest.mark.parametrize(("copies", "is_violated"), [((1, 0), False), ((0, 1), True)])
def test_durable_calls_of_overlapping_jobs_follow_the_order_of_their_ends(copies, is_violated):
    call = Call("job", "a", "a1", (Call("durable", "z", "z1"),))
    application = Application((Actor("a", "stateless"), Actor("z")), (Work(call, copies=2),))
    slow = replace(run_of(1, unit=Unit("a1", 0)), return_number=2)
    quick = replace(run_of(1, unit=Unit("a1", 1)), return_number=1)
    history = History([slow, quick, *(run_of(1, unit=Unit("z1", copy)) for copy in copies)])

    assert is_violated == ("calls_start_in_order" in {each.rule for each in violations(application, history)})


def test_one_way_call_must_not_run_twice():
    assert ["runs_at_most_once"] == violated("one-way", run_of(1, "error"), run_of(2, "error"))


@pytest.mark.parametrize(
    ("ends", "expected"),
    [(["error"] * 3, []), (["refused"], []), (["error", "postponed", "error"], ["dies_by_its_policy"])],
)
def test_task_dies_only_after_its_attempts_or_a_refusal(ends, expected):
    runs = [run_of(number, end) for number, end in enumerate(ends, 1)]
    listed = {"unfinished": {UNIT: "given up"}, "dead_letters": {UNIT: "handler_error"}}

    assert expected == violated("durable", *runs, policy=Policy(attempts=3), **listed)


@pytest.mark.parametrize(
    ("ttl_s", "attempts", "is_violated"), [(5, 2, False), (5, 3, True), (1_800, 2, True), (0, 2, True)]
)
def test_turn_that_outlasts_its_state_uses_one_attempt(ttl_s, attempts, is_violated):
    runs = [replace(run_of(1), ended_s=9), run_of(2, "error", at_s=10)]
    listed = {"unfinished": {UNIT: "given up"}, "dead_letters": {UNIT: "handler_error"}}

    rules = violated("durable", *runs, policy=Policy(attempts=attempts), ttl_s=ttl_s, **listed)

    assert is_violated == ("dies_by_its_policy" in rules)


@pytest.mark.parametrize(
    ("third", "expected"),
    [
        (Period("crash node", "n1", 30, 31), []),
        (Period("stop node", "n1", 30, 31), ["dies_by_its_policy"]),
        (Period("crash node", "n2", 30, 31), ["dies_by_its_policy"]),
        (Period("crash node", "n1", 40, 41), ["dies_by_its_policy"]),
    ],
)
def test_job_with_attempts_left_dies_only_of_three_crashes_that_interrupt_it(third, expected):
    runs = [run_of(number, "interrupted", at_s=10 * number) for number in (1, 2, 3)]
    crashes = [Period("crash host", "n1", 10, 11), Period("crash host", "n1", 20, 21), third]
    listed = {"unfinished": {UNIT: "given up"}, "dead_letters": {UNIT: "host_lost"}}

    rules = violated("job", *runs, policy=Policy(attempts=30), disruptions=crashes, **listed)

    assert expected == [rule for rule in rules if rule != "error_has_a_cause"]


@pytest.mark.parametrize(("count", "is_violated"), [(3, True), (4, True), (5, False)])
def test_crash_that_interrupts_two_jobs_counts_only_against_a_suspect(count, is_violated):
    numbers = range(1, count + 1)
    runs = [run_of(number, "interrupted", at_s=10 * number) for number in numbers]
    others = [run_of(1, "interrupted", at_s=10 * number, unit=Unit("a1", number)) for number in numbers]
    crashes = [Period("crash host", "n1", 10 * number, 10 * number + 1) for number in numbers]
    listed = {"unfinished": {UNIT: "given up"}, "dead_letters": {UNIT: "host_lost"}}

    rules = violated("job", *runs, *others, policy=Policy(attempts=30), disruptions=crashes, **listed)

    assert is_violated == ("dies_by_its_policy" in rules)


@pytest.mark.parametrize(("by", "expected"), [("message", ["absence_delays_no_other_work"]), ("ordered message", [])])
def test_only_ordered_work_may_wait_for_an_absent_host(by, expected):
    assert expected == violated(by, run_of(1, at_s=41), state=["a1.0#1"], absences=[Period("absence", "remote", 0, 40)])


@pytest.mark.parametrize(("expires_s", "is_busy", "is_violated"), [(1, True, False), (1, False, True), (0, True, True)])
def test_work_may_never_start_beside_an_absent_host_only_if_it_expired_behind_a_turn(expires_s, is_busy, is_violated):
    others = [run_of(1, at_s=0.5, unit=Unit("a1", 1))] if is_busy else []
    observed = {"attempts": [Attempt(UNIT, "", 0, "ok", ended_s=0)], "absences": [Period("absence", "remote", 0, 40)]}

    rules = violated("durable", *others, expires_s=expires_s, **observed)

    assert is_violated == ("absence_delays_no_other_work" in rules)


@pytest.mark.parametrize(
    ("error", "at_s", "expected"),
    [
        ("PeerLost", 12, []),
        ("PeerLost", 5, ["error_has_a_cause"]),
        ("PeerLost", 60, ["error_has_a_cause"]),
        ("InvalidOperation", 12, ["error_has_a_cause"]),
    ],
)
def test_fault_explains_only_its_own_errors_at_its_time(error, at_s, expected):
    partition = [Period("partition", "n1", 10, 14)]
    of_a_client = Attempt(UNIT, "", at_s, error=error, ended_s=at_s)
    of_the_operator = Failure("kept_calls", "", at_s, at_s, error, "")

    assert expected == violated("client", attempts=[of_a_client], disruptions=partition)
    assert expected == violated("client", attempts=[], failures=[of_the_operator], disruptions=partition)


@pytest.mark.parametrize(
    ("periods", "expected"),
    [
        ({"waits": [Period("wait", "a", 10, 14)]}, []),
        ({"waits": [Period("wait", "a", 0, 4)]}, ["error_has_a_cause"]),
        ({"disruptions": [Period("partition", "n1", 10, 14)]}, ["error_has_a_cause"]),
    ],
)
def test_only_a_slow_handler_explains_an_overload(periods, expected):
    refused = Attempt(UNIT, "", 11, outcome="not_applied", error="MailboxFull", ended_s=12)

    assert expected == violated("client", attempts=[refused], **periods)


def test_one_way_call_may_be_lost_only_in_a_fault():
    assert ["one_way_call_arrives"] == violated("one-way")
    assert [] == violated("one-way", disruptions=[Period("crash host", "n1", 0, 1)])


@pytest.mark.parametrize("wrong", [{"got": set()}, {"listed": []}, {"listed": [{"x"}, {"x"}]}, {"instances": []}])
def test_each_view_must_show_what_handlers_see(wrong):
    view = View("a", "n1", {"x"}, {"x"}, [{"x"}], ["a-instance"])

    assert [] == violated("client", attempts=[], views=[view])
    assert ["views_agree"] == violated("client", attempts=[], views=[view._replace(**wrong)])


@pytest.mark.parametrize(("count", "expected"), [(1, ["every_call_runs"]), (2, []), (3, ["applied_once"])])
def test_two_equal_effects_are_applied_exactly_twice(count, expected):
    effect = Call("durable", "a", "a2", (Write(),), times=2)
    application = Application((Actor("a"),), (Work(Call("client", "a", "a1", (effect,))),))
    runs = [run_of(number, unit=Unit("a2", 0)) for number in range(count)]
    history = History([run_of(1), *runs], [Attempt(UNIT, "", 0, "ok")], 100, {"a": {run.name for run in runs}})

    assert expected == [violation.rule for violation in violations(application, history)]


def test_a_fifth_of_the_seeds_have_a_partition():
    kinds = [operation.kind for seed in range(500) for operation in draw(seed).operations]

    assert 80 <= kinds.count("partition") <= 120


def test_seeds_draw_right_programs_with_every_feature():
    applications = [draw(seed) for seed in range(100)]
    pairs = [pairs_of(each, {place.call.action for place in each.places()}) for each in applications]

    assert all(map(is_valid, applications))
    assert FEATURES == {feature for found in pairs for pair in found for feature in pair}
    assert applications[0] == program.from_source(source(applications[0]))


def test_shrinker_keeps_only_what_the_failure_needs():
    def has_failing_route(application):
        calls = [place.call for place in application.places()]
        return any(call.by in program.ROUTES and any(isinstance(step, Fail) for step in call.steps) for call in calls)

    shrunk = shrink(next(filter(has_failing_route, map(draw, range(40)))), has_failing_route)

    assert 2 == len(shrunk.actors)
    assert () == shrunk.operations
    (work,) = shrunk.works
    (route,) = work.call.steps
    assert ("pipe", (Fail(),)) == (route.by, route.steps)
