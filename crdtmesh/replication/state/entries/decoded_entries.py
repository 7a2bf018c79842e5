"""The budget for decoded entries, which all shards of a replica share.

A small entry takes about four times as much memory decoded as *packed* (as its encoded row). Above the budget, the
entries that were not used recently are packed again. They are chosen by the second-chance (CLOCK) algorithm, which
costs an update only the setting of a flag.

The budget follows the working set. It grows by one for each entry that is decoded again soon after it was packed, and
shrinks while other entries arrive. Entries that are written or read once therefore never raise it.
"""

from collections.abc import Callable
from itertools import islice
from typing import Final

from crdtmesh.replication.options import DECODED_ENTRIES_MIN
from crdtmesh.replication.state.entries.entry import Entry

# `pack_cold` frees this part of the largest budget, so that it runs once for many entries: 256 by default, or a few ms.
_BATCH_PART: Final = 128

# The budget shrinks by one for this many packed entries, so it settles where at most a quarter of them return.
_PACKED_PER_SHRINK: Final = 4


class DecodedEntries:
    """Tracks the decoded entries of a replica, and packs the cold entries.

    Attributes:
        queue: each decoded entry with the function that packs it, oldest first. `ShardEntries` adds and removes them.
        room: how many more entries may be added. Whoever adds an entry decrements it, and `pack_cold` recounts it.
        packed_count: how many entries have been packed. It is the clock by which "soon" is measured.
    """

    __slots__ = ("_budget", "_entries_max", "_entries_min", "packed_count", "queue", "room")

    def __init__(self, entries_max: int) -> None:
        self._entries_max: Final = entries_max
        self.queue: Final[dict[Entry, Callable[[Entry], None]]] = {}
        self._entries_min: Final = min(entries_max, DECODED_ENTRIES_MIN)
        self._budget = self.room = self._entries_min
        self.packed_count = 0

    def unpacked(self, packed_at: int) -> None:
        """Records that an entry was decoded again. `packed_at` is `packed_count` at the time when it was packed."""
        if self.packed_count - packed_at <= self._entries_max and self._budget < self._entries_max:
            self._budget += 1
            self.room += 1

    def shrink(self) -> None:
        """Lowers the budget because memory is short. It falls in steps, so that packing does not stall the node."""
        self._budget = max(self._entries_min, self._budget - self._entries_min)
        self.room = self._budget - len(self.queue)

    def pack_cold(self) -> None:
        """Packs entries until the budget holds. Call it when `room` is negative. Complexity: O(1) per entry, amortised.

        Never call it during an update or a join, because a change to an `Entry` that was packed would be lost.
        """
        queue, packed_before = self.queue, self.packed_count
        batch = self._entries_max // _BATCH_PART
        visits_left = 2 * len(queue)  # by then, only the entries of running turns remain
        while visits_left > 0 and len(queue) > self._budget - batch:
            count = max(batch, len(queue) - self._budget)
            visits_left -= count
            for entry, pack in list(islice(queue.items(), count)):
                del queue[entry]
                if entry.is_used or entry.open_snapshot is not None:
                    entry.is_used = False
                    queue[entry] = pack
                else:
                    self.packed_count += 1
                    pack(entry)
        shrunk = self._budget - (self.packed_count - packed_before) // _PACKED_PER_SHRINK
        self._budget = max(shrunk, self._entries_min)
        self.room = max(batch, self._budget - len(queue))
