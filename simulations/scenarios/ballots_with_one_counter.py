"""Two nodes that cannot reach each other choose the same ballot counter.

A and B are both linked to C, and their clocks agree. A writes v1. B knows nothing of that, and proposes the same
counter. A version consists of the counter and the number of the write, so if C promised B's ballot, B's v2 would get
the version of v1, and two holders of a lock would have the same fencing token.
"""

from crdtmesh.runtime.messages import STATE_CHANGED
from simulations.blackbox.bare import BareMesh

SEED = 12  # draws equal clocks, and a replica id for B that is greater than that of A


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    mesh = BareMesh(SEED)
    mesh.part("a", "b")
    mesh.write("a", "v1", expected=None)
    mesh.write("b", "v2", expected="v1")
    violations = mesh.end()
    first, second = mesh.history
    if not first.outcome == second.outcome == STATE_CHANGED:
        violations.append(f"the writes ended as {first.outcome} and {second.outcome}")
    elif second.version <= first.version:
        violations.append(f"v2 has the version {second.version.hex()}, and v1 before it {first.version.hex()}")
    return violations
