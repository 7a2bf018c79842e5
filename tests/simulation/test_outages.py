"""Work moves away from a hanging disk. `test_planted.py` runs the other stories of `simulations.outages.stories`."""

from simulations.outages import stories


def test_single_writer_actor_leaves_a_hanging_disk_and_returns() -> None:
    assert [] == stories.single_writer_moves_and_returns(1)
