"""A writer loses a write that it has sent. `test_planted.py` runs the stories with three voters and a crash."""

import pytest

from simulations.outages import early_sends

STORIES = (early_sends.writer_loses_what_it_has_sent, early_sends.increment_shares_a_lost_commit)
MESHES = [(1, "crash"), (2, "crash"), (1, "disk_failure"), (2, "disk_failure"), (3, "disk_failure")]


@pytest.mark.parametrize(("voters", "fault"), MESHES)
@pytest.mark.parametrize("story", STORIES, ids=lambda story: story.__name__)
def test_retry_of_a_lost_write_takes_effect_once(story, voters, fault) -> None:
    assert [] == story(1, voters=voters, fault=fault)
