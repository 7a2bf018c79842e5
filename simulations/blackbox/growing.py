"""Random histories of one linearizable register (see `bare`), in which nodes also join and a disk is lost.

New nodes are called as soon as they start, before they know the voter list. They must not undo a confirmed write, and
every history must finish despite ballot contention.
"""

from typing import Any, Final

from crdtmesh.node.voting.voters import Voters
from crdtmesh.replication.levels import MESH_SYSTEM
from crdtmesh.replication.outputs import CaughtUp, Changed, Reconciled
from crdtmesh.testing.cluster.world.store_image import StoreImage
from simulations.blackbox.bare import BareMesh, BareNode

JOINING: Final = "de"


class ListedNode(BareNode):
    """A node that puts itself on the voter lists, as production does."""

    def __init__(self, name: str, mesh: BareMesh, disk: StoreImage) -> None:
        super().__init__(name, mesh, disk)
        self._voters = Voters(name, self.replica, wall_ms=lambda: mesh.wall_ms)

    def _take(self, event: Any) -> None:
        super()._take(event)
        if isinstance(event, Changed):
            self._voters.entry_changed(event.key)
        elif isinstance(event, CaughtUp):
            self._voters.caught_up(event.system)
        elif isinstance(event, Reconciled):
            self._voters.caught_up(MESH_SYSTEM)


class GrowingMesh(BareMesh):
    """Three voters, up to two that join, and at most one disk that is lost."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self._joining = list(JOINING)
        self._has_lost = False

    def _start(self, name: str, disk: StoreImage) -> BareNode:
        return ListedNode(name, self, disk)

    def _steps(self) -> Any:
        return {**super()._steps(), self._grow: 3, self._lose: 1}

    def _grow(self) -> None:
        """Starts a new node and links it to some of the others."""
        if not self._joining:
            return
        name, others = self._joining.pop(0), list(self.nodes)
        self._cut |= {frozenset((name, other)) for other in others}
        self.nodes[name] = self._start(name, StoreImage())
        for peer in self.rng.sample(others, self.rng.randint(1, len(others))):
            self._join(peer, name)

    def _lose(self) -> None:
        """Restarts a node with an empty disk."""
        if not self._has_lost:
            self._has_lost = True
            self._restart(self.rng.choice(list(self.nodes)), StoreImage())
