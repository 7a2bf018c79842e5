"""A write that was preempted in a partition has the latest timestamp.

A writes v1 and is partitioned. B writes v2, which C confirms. Then A writes v3 under its old ballot and times out.
After the partition heals, all reads show v2. When watches and `explain` went by timestamp, they showed v3 until the
next write.
"""

from simulations.blackbox.bare import BareMesh


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    mesh = BareMesh(1)
    mesh.write("a", "v1", expected=None)
    mesh.part("a", "bc")
    mesh.write("b", "v2", expected="v1")
    mesh.write("a", "v3", expected="v1")
    mesh.settle()
    return mesh.end()
