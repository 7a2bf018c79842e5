"""Stock can be sold in a large, slow mesh. `test_planted.py` has the other runs with stock."""

import pytest

from simulations.runs.run import RunOptions, simulate


@pytest.mark.long
def test_one_sale_collects_the_shares_of_seven_nodes_that_push_once_a_second() -> None:
    assert [] == simulate(302181, RunOptions(actors=True, size="mixed")).failures
