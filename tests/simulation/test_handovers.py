"""No data is missing after shard transfers are interrupted at any chunk, or after a node loses entries."""

from simulations.handovers.histories import history


def test_no_element_is_lost_and_no_removed_one_comes_back() -> None:
    assert {} == {seed: wrong for seed in range(1, 21) if (wrong := history(seed))}
