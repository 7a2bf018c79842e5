"""The replicated map of the nodes that may lack the state of a mesh which their own has met (`node.voting.merge`)."""

from collections.abc import Iterable
from typing import Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.hidden import mesh_kinds
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.update import Update
from crdtmesh.replication.updates import Updates

MERGING_KEY: Final[EntryKey] = mesh_kinds.MERGING.key()


class MergingNodes:
    """Reads and writes the map. A write raises `ReplicationError` if this node cannot write.

    Attributes:
        sources: for each listed node, the peer of the other mesh that was met.
    """

    def __init__(self, kernel: Kernel, updates: Updates) -> None:
        self._kernel = kernel
        self._updates = updates
        self.sources: dict[str, str] = {}

    def begin(self, members: Iterable[str], source: str, *, wall_ms: int) -> None:
        """Lists the members of this node's mesh. It never adds the source, so that it can serve the others."""
        names = sorted({self._kernel.node, *members} - {source})
        self._write([Operation("put", (name, source)) for name in names], wall_ms)

    def finish(self, *, wall_ms: int) -> None:
        """Removes this node."""
        self._write([Operation("remove", (self._kernel.node,))], wall_ms)

    def follow(self) -> None:
        """Reads the map again, and updates `Kernel.merging`."""
        entry = self._kernel.systems.entry(MERGING_KEY)
        value = None if entry is None else entry.value()
        self.sources = {str(name): str(source) for name, source in value.items()} if isinstance(value, dict) else {}
        self._kernel.merging = frozenset(self.sources if self._kernel.node in self.sources else ())

    def _write(self, operations: list[Operation], wall_ms: int) -> None:
        self._updates.apply(Update(MERGING_KEY, operations), ticket=None, wall_ms=wall_ms)
        self.follow()
