"""The joins of a shard transfer that are computed ahead, in short steps; see `transfer.merge`."""

from typing import Any, Final

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.replication.state.dot_index import DotIndex


class PreparedJoins:
    """Results that no reader sees until `Shard.take_over` installs all of them together.

    Attributes:
        stores: the joined state of each entry, by number; None if the join changes nothing.
        changed: the numbers of the entries whose state or dots have changed since the merge began.
        dots: the dots of these entries that were unknown here and are above the sender's trim point.
        index: maps `dots` to their entries.
    """

    __slots__ = ("changed", "dots", "index", "stores")

    def __init__(self, table: ReplicaTable) -> None:
        self.stores: Final[dict[int, Any]] = {}
        self.changed: Final[set[int]] = set()
        self.dots: Final = CausalContext(table)
        self.index: Final = DotIndex()

    def discard(self, number: int) -> None:
        """Drops the result for an entry whose state or dots have changed."""
        self.stores.pop(number, None)
        self.changed.add(number)
