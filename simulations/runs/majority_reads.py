"""Majority reads of one entry, for the scenarios about voter lists."""

from typing import Final

from crdtmesh.engine.ports import LevelUnreached
from crdtmesh.replication.levels import MAJORITY
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.testing.cluster.world.scheduler import SECOND_NS
from simulations.runs.run import Run

KEY: Final = EntryKey("shop", "list", "ORSet")


def read(mesh: Run, name: str) -> object:
    """Returns the result of a node's majority read, or "nothing" if too few voters respond."""
    node = mesh.cluster.nodes[name]
    reading = node.loop.create_task(node.engine.requests.read_at(KEY, MAJORITY, timeout_ns=2 * SECOND_NS))
    mesh.advance(3)
    try:
        view = reading.result().view
    except LevelUnreached:
        return "nothing"
    return None if view is None else view.value()
