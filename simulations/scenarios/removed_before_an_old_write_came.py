"""A linearizable register is removed, and then an older write arrives.

C writes v3 in a partition, unconfirmed. Meanwhile B removes the value, which is acknowledged. When the partition heals,
v3 reaches the other nodes. Without a tombstone, nothing would outrank v3.
"""

from simulations.blackbox.bare import BareMesh


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    mesh = BareMesh(1)
    mesh.write("a", "v1", expected=None)
    mesh.write("c", "v2", expected="v1")
    mesh.part("c", "ab")
    mesh.write("c", "v3", expected="v2")
    mesh.write("b", None, expected="v2")
    return mesh.end()
