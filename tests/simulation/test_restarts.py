"""Counts stay exact, and counters and session tokens stay small, over hundreds of restarts."""

import pytest

from simulations.restarts.histories import history


@pytest.mark.long
def test_history_with_hundreds_of_restarts_has_no_violation() -> None:
    assert [] == history(1)
