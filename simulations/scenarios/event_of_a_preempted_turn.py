"""An actor's node runs a turn while partitioned and with its clock ahead. The other nodes take over the actor.

The turn's value loses, and its event must lose too. When the event was archived at once, its later timestamp beat the
majority's event with the same sequence number, and the history showed a refused call.
"""

from crdtmesh.testing.cluster.world.scheduler import SECOND_NS
from simulations.blackbox.bare_events import LedgerMesh


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    mesh = LedgerMesh(1)
    mesh.nodes["a"].be_ahead(3_600 * SECOND_NS)
    mesh.emit("a", 15)
    mesh.part("a", "bc")
    mesh.emit("a", 1)
    for _ in range(4):
        mesh.emit("b", 1)
    return mesh.end()
