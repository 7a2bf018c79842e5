"""Failover times in virtual time. `test_planted.py` runs the other stories of `simulations.tasks.failovers`."""

import pytest

from simulations.tasks import failovers

STORIES = (
    failovers.actor_moves_after_a_crash,
    failovers.actor_moves_in_a_silent_partition,
    failovers.calls_pass_a_missing_link,
    failovers.distant_owner_pauses,
    failovers.job_restarts_after_a_crash,
    failovers.last_linked_peer_follows_the_majority,
    failovers.network_drops_out,
    failovers.owner_pauses_for_a_second,
    failovers.task_awaits_the_lease_in_a_silent_partition,
)


@pytest.mark.sampled(4)
@pytest.mark.parametrize("story", STORIES, ids=lambda story: story.__name__)
def test_work_moves_in_time_and_only_after_a_failure(story) -> None:
    assert [] == story(1)
