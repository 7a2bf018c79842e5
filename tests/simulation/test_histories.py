"""Simulated cores with an event-sourced actor: no event is lost or duplicated."""

from simulations.blackbox.bare_events import ledger_history


def test_a_history_has_the_events_of_its_state_under_partitions_and_crashes() -> None:
    assert {} == {seed: wrong for seed in range(1, 21) if (wrong := ledger_history(seed))}
