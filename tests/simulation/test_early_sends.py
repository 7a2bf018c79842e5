"""A writer loses a write that it has sent. `test_planted.py` runs the stories with three voters and a crash."""

import pytest

from simulations.outages import early_sends
from simulations.runs.run import RunOptions, execute, plan_of

STORIES = (early_sends.writer_loses_what_it_has_sent, early_sends.increment_shares_a_lost_commit)
MESHES = [(1, "crash"), (2, "crash"), (1, "disk_failure"), (2, "disk_failure"), (3, "disk_failure")]


@pytest.mark.sampled(3)
@pytest.mark.parametrize(("voters", "fault"), MESHES)
@pytest.mark.parametrize("story", STORIES, ids=lambda story: story.__name__)
def test_retry_of_a_lost_write_takes_effect_once(story, voters, fault) -> None:
    assert [] == story(1, voters=voters, fault=fault)


@pytest.mark.long
def test_random_run_keeps_its_promises_while_early_sends_are_lost() -> None:
    plans = (plan_of(seed, RunOptions(actors=True, size="small")) for seed in range(1, 100))
    results = (execute(early_sends.with_lost_sends(plan)) for plan in plans if plan.blackbox is not None)
    result = next(each for each in results if each.failures or each.faults["crash_before_sync"])
    assert [] == result.failures
