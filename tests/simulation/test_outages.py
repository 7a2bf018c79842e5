"""Work moves away from a hanging disk. `test_planted.py` runs the other stories of `simulations.outages.stories`."""

import pytest

from simulations.outages import stories
from simulations.runs.run import RunOptions, simulate


def test_single_writer_actor_leaves_a_hanging_disk_and_returns() -> None:
    assert [] == stories.single_writer_moves_and_returns(1)


@pytest.mark.long
def test_every_peer_learns_of_a_hanging_disk_just_after_other_nodes_have_stopped() -> None:
    assert [] == simulate(302021, RunOptions(actors=True, size="mixed")).failures
