"""A node accepts an ordinary write to a register that the other nodes have made linearizable.

A is partitioned when B writes v1, the first value with a ballot. A acknowledges v2 as an ordinary write, without a
majority. After the partition heals, v1 outranks v2, which has no ballot, so v2 would be lost. It is therefore
reproposed under a ballot, and follows v1.
"""

from simulations.blackbox.bare import BareMesh


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    mesh = BareMesh(1)
    mesh.part("a", "bc")
    mesh.write("b", "v1", expected=None)
    mesh.write("a", "v2", expected="v1", is_plain=True)
    return mesh.end()
