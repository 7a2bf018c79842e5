"""Counts stay exact, and counters and session tokens stay small, over hundreds of restarts."""

import pytest

from simulations.restarts.histories import history
from simulations.runs.run import RunOptions, simulate


@pytest.mark.long
def test_history_with_hundreds_of_restarts_has_no_violation() -> None:
    assert [] == history(1)


@pytest.mark.long
def test_mesh_that_an_old_disk_has_split_recovers_when_the_old_side_is_emptied() -> None:
    kinds = set()

    result = simulate(309213, RunOptions(actors=True, size="mixed"), observer=lambda note: kinds.add(note.kind))

    assert "empty_side" in kinds, "the test needs a seed that splits the mesh"
    assert not result.failures
