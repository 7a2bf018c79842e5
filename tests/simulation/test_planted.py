"""Each planted bug is caught by a run that passes without the bug.

`python -m simulations mutations` plants all bugs. This file tests those that a scenario or a short history catches
quickly, plus one bug per file of `simulations/planted` that needs a whole run.
"""

import pytest

from simulations.planted.mutations import BUGS, SEEDS_MAX, catch, run_focused
from simulations.planted.patching import Patch
from simulations.planted.replication import Focus, Planted, forget_to_log_what_may_wait, many_brief

RUNS = [bug for bug in BUGS if not bug.scenario and bug.history is None]
QUICK = [bug for bug in BUGS if bug not in RUNS]
HISTORIES = {(bug.history, bug.first): bug for bug in BUGS if bug.history is not None}
FIRST = {bug.plant.__module__: bug for bug in reversed(RUNS)}
# The plans of the bugs in FIRST are omitted, because `catch` already runs them without their bug.
FOCUSES = {bug.focus.__name__: bug.focus for bug in RUNS if all(bug.focus is not each.focus for each in FIRST.values())}


def bug_name(planted: Planted) -> str:
    return planted.plant.__name__


@pytest.mark.sampled(7)
@pytest.mark.parametrize("planted", HISTORIES.values(), ids=bug_name)
def test_history_passes_without_the_bug(planted: Planted) -> None:
    assert [] == planted.history(planted.first)


@pytest.mark.long
@pytest.mark.parametrize("planted", [*QUICK, *FIRST.values()], ids=bug_name)
def test_planted_bug_is_caught(planted: Planted) -> None:
    count, failure = catch(planted)
    assert count is not None, f"not caught within {SEEDS_MAX} seeds"
    print(f"{planted.plant.__name__}: caught after {count} seeds by {failure}")


@pytest.mark.long
def test_only_the_loss_check_detects_unwritten_deferred_updates() -> None:
    # All nodes lose the same data, so their bytes, values and events still agree.
    patch = Patch()
    forget_to_log_what_may_wait(patch)
    try:
        failures = run_focused(1, many_brief).failures
    finally:
        patch.undo()
    assert {"no_lost_update"} == {failure.partition(":")[0] for failure in failures}


@pytest.mark.long
@pytest.mark.parametrize("focus", FOCUSES.values(), ids=FOCUSES)
def test_focused_plan_keeps_its_promises_without_the_bug(focus: Focus) -> None:
    assert [] == run_focused(1, focus).failures
