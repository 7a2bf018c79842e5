"""The joins of a shard transfer that are computed ahead, in short steps; see `transfer.merge`."""

from typing import Any, Final

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.dot_index import DotIndex

ExpiryTimes = dict[int, tuple[EntryKey, int | None]]
"""For hidden entries that store an expiry time, by number: the key of the entry that expires, and the time."""


class PreparedJoins:
    """Results that no reader sees until `Shard.take_over` installs all of them together.

    Attributes:
        stores: the joined state of each entry, by number; None if the join changes nothing.
        expiry_times: the decoded times in `stores`, because decoding them in the commit would triple its length.
        changed: the numbers of the entries whose state or dots have changed since the merge began.
        dots: the dots of these entries that were unknown here and are above the sender's trim point.
        index: maps `dots` to their entries.
    """

    __slots__ = ("changed", "dots", "expiry_times", "index", "stores")

    def __init__(self, table: ReplicaTable) -> None:
        self.stores: Final[dict[int, Any]] = {}
        self.expiry_times: Final[ExpiryTimes] = {}
        self.changed: Final[set[int]] = set()
        self.dots: Final = CausalContext(table)
        self.index: Final = DotIndex()

    def discard(self, number: int) -> None:
        """Drops the result for an entry whose state or dots have changed."""
        self.stores.pop(number, None)
        self.expiry_times.pop(number, None)
        self.changed.add(number)
