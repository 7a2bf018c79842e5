"""An actor's node archives events from the state's tail, and dies permanently after that write.

When archiving took two commits, the state without the events reached a majority and the events were lost.
"""

from simulations.blackbox.bare_events import LedgerMesh


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    mesh = LedgerMesh(1)
    mesh.emit("a", 16)
    mesh.emit("a", 1)
    mesh.die("a")
    return mesh.end()
