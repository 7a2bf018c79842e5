"""A node that has seen a write with a higher ballot keeps writing under its own lower ballot.

The ballots are in the order a, c, b. C writes v3 in a partition, unconfirmed. B writes v4, which A confirms. A then
replaces v4 with v5 under the lowest ballot. After the partition heals, v3 outranks v5, and the acknowledged v4 is lost.
So A must take a new ballot first.
"""

from simulations.blackbox.bare import BareMesh


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    mesh = BareMesh(1)
    mesh.write("a", "v1", expected=None)
    mesh.write("c", "v2", expected="v1")
    mesh.part("c", "ab")
    mesh.write("c", "v3", expected="v2")
    mesh.write("b", "v4", expected="v2")
    mesh.write("a", "v5", expected="v4")
    return mesh.end()
