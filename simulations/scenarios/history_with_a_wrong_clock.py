"""The clock of the node that runs an actor is wrong by a year for a few seconds. The actor keeps events for a day.

While the clock was ahead, the node took all events for expired and truncated the history on every node. While it was
behind, the node gave new events timestamps for which the next node truncated them.
"""

from typing import Final

from crdtmesh.testing.cluster.world.scheduler import SECOND_NS
from simulations.blackbox.bare_events import LedgerMesh

YEAR_NS: Final = 365 * 86_400 * SECOND_NS


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    return [*_with_clock(YEAR_NS, before=20), *_with_clock(-YEAR_NS, before=0)]


def _with_clock(ahead_ns: int, *, before: int) -> list[str]:
    mesh = LedgerMesh(1)
    for node in mesh.nodes.values():
        node.be_ahead(0)
    mesh.settle()
    if before:
        mesh.emit("b", before)
    mesh.nodes["a"].be_ahead(ahead_ns)
    for _ in range(3):
        mesh.emit("a", 1)
    mesh.nodes["a"].be_ahead(0)
    for _ in range(3):
        mesh.emit("c", 1)
    return [f"clock {'ahead' if ahead_ns > 0 else 'behind'}: {failure}" for failure in mesh.end()]
