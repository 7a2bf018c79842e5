"""The cores of three voters, without the rest of a node, produce linearizable histories."""

import pytest

from simulations.blackbox.bare import BareMesh
from simulations.blackbox.growing import GrowingMesh


@pytest.mark.long
def test_register_writes_have_one_order_under_partitions_and_crashes() -> None:
    assert {} == {seed: wrong for seed in range(1, 41) if (wrong := BareMesh(seed).run())}


def test_register_writes_have_one_order_while_nodes_join_and_a_disk_is_lost() -> None:
    assert {} == {seed: wrong for seed in range(1, 13) if (wrong := GrowingMesh(seed).run())}
