"""The costs of a mesh for each node, as the mesh grows."""

from simulations.large.costs import call_cost, start_cost


def test_start_costs_each_node_linearly_and_idle_non_voters_the_same() -> None:
    small, large = (start_cost(nodes, 3, expected_nodes=3) for nodes in (5, 10))
    assert [] == small.problems + large.problems
    # A node has 4 peers in the small mesh, and 9 in the large one.
    assert large.start.total() / 10 / 9 <= small.start.total() / 5 / 4
    assert {"READ", "DIGEST", "gossip"} >= large.idle.keys()
    assert small.idle["READ"] == large.idle["READ"]


def test_single_writer_call_waits_for_no_non_voter() -> None:
    assert call_cost(3, 3) == call_cost(6, 3)
