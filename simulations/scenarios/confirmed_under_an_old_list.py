"""Two of three voters confirm a write after two more voters have joined.

D and E catch up from B and C and then count toward quorum, so a majority is three of five. A does not know of them and
asks B to confirm v2. If B did, A would have two of three, while C, D and E would have three of five and continue
without v2. So B answers A only once both have the same voter list.
"""

from simulations.blackbox.bare import BareMesh


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    mesh = BareMesh(1)
    mesh.write("a", "v1", expected=None)
    mesh.add("d", peers="bc")
    mesh.add("e", peers="bcd")
    mesh.part("a", "c")
    mesh.write("a", "v2", expected="v1")
    mesh.part("b", "cde")
    mesh.write("c", "v3", expected="v1")
    return mesh.end()
