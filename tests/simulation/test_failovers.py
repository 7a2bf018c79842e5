"""Failover times in virtual time. `test_planted.py` runs the other stories of `simulations.tasks.failovers`."""

import pytest

from simulations.tasks import failovers

STORIES = (
    failovers.actor_moves_after_a_crash,
    failovers.job_restarts_after_a_crash,
    failovers.last_linked_peer_follows_the_majority,
    failovers.owner_pauses_for_a_second,
)


@pytest.mark.parametrize("story", STORIES, ids=lambda story: story.__name__)
def test_work_moves_in_time_and_only_after_a_failure(story) -> None:
    assert [] == story(1)
