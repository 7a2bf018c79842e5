"""Counts stay exact, and counters and session tokens stay small, over hundreds of restarts."""

from simulations.restarts.histories import history


def test_history_with_hundreds_of_restarts_has_no_violation() -> None:
    assert [] == history(1)
