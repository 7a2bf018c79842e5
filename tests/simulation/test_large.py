"""The costs of a mesh for each node as the mesh grows, and a small variant of the largest simulated mesh."""

import pytest

from simulations.large.costs import call_cost, start_cost
from simulations.large.evening import run_evening


def test_start_costs_each_node_linearly_and_idle_non_voters_the_same() -> None:
    small, large = (start_cost(nodes, 3, expected_nodes=3) for nodes in (5, 10))
    assert [] == small.problems + large.problems
    # A node has 4 peers in the small mesh, and 9 in the large one.
    assert large.start.total() / 10 / 9 <= small.start.total() / 5 / 4
    assert {"READ", "DIGEST", "gossip"} >= large.idle.keys()
    assert small.idle["READ"] == large.idle["READ"]


def test_single_writer_call_waits_for_no_non_voter() -> None:
    assert call_cost(3, 3) == call_cost(6, 3)


@pytest.mark.long
def test_mesh_keeps_its_guarantees_while_most_nodes_are_switched_off() -> None:
    result = run_evening(7, 4, voters_max=3)
    assert [] == result.failures
    assert result.reports["job.submitted"] > 0
    assert result.reports["blackbox.requests"] > 0
