"""The joins of a shard transfer that are computed ahead, in short steps; see `transfer.merge`."""

from typing import Any, Final

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.shards.dot_index import DotIndex

ExpiryTimes = dict[int, tuple[EntryKey, int | None]]
"""For hidden entries that store an expiry time, by number: the key of the entry that expires, and the time."""


class PreparedJoins:
    """Results that no reader sees until `Shard.take_over` installs all of them together.

    Attributes:
        stores: the joined state of each entry, by number; None if the join changes nothing. After the commit, the
            replaced states, which are freed in steps.
        expiry_times: the decoded times in `stores`, because decoding them in the commit would triple its length.
        changed: the numbers of the entries whose state or dots have changed since the merge began.
        dots: the dots of these entries that were unknown here and are above the sender's trim point.
        index: maps `dots` to their entries.
        routine: the numbers of the entries whose change needs nothing but a later announcement, each with `versions` or
            `calls`. The shard records the new version there, instead of returning the change.
        versions, calls: the new versions of the entries that are announced later. Outbox calls are in `calls`.
        growth_bytes: what the size estimate of each routine entry grows by.
    """

    __slots__ = ("calls", "changed", "dots", "expiry_times", "growth_bytes", "index", "routine", "stores", "versions")

    def __init__(self, table: ReplicaTable) -> None:
        self.stores: Final[dict[int, Any]] = {}
        self.expiry_times: Final[ExpiryTimes] = {}
        self.changed: Final[set[int]] = set()
        self.dots: Final = CausalContext(table)
        self.index: Final = DotIndex()
        self.routine: Final[dict[int, dict[EntryKey, int]]] = {}
        self.versions: Final[dict[EntryKey, int]] = {}
        self.calls: Final[dict[EntryKey, int]] = {}
        self.growth_bytes = 0

    def discard(self, number: int) -> None:
        """Drops the result for an entry whose state or dots have changed."""
        self.stores.pop(number, None)
        self.expiry_times.pop(number, None)
        self.changed.add(number)
