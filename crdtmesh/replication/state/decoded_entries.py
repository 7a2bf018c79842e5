"""The budget for decoded entries, which all shards of a replica share.

A small entry takes about four times as much memory decoded as *packed* (as its encoded row). Above the budget, the
entries that were not used recently are packed again. They are chosen by the second-chance (CLOCK) algorithm, which
costs an update only the setting of a flag.
"""

from collections.abc import Callable
from itertools import islice
from typing import Final

from crdtmesh.replication.state.entry import Entry

# `pack_cold` frees this part of the budget, so that it runs once for many entries: 256 by default, or a few ms.
_BATCH_PART: Final = 128


class DecodedEntries:
    """Tracks the decoded entries of a replica, and packs the cold entries.

    Attributes:
        queue: each decoded entry with the function that packs it, oldest first. `EntryTable` adds and removes entries.
        room: how many more entries may be added. Whoever adds an entry decrements it, and `pack_cold` recounts it.
    """

    __slots__ = ("_entries_max", "queue", "room")

    def __init__(self, entries_max: int) -> None:
        self._entries_max: Final = entries_max
        self.queue: Final[dict[Entry, Callable[[Entry], None]]] = {}
        self.room = entries_max

    def pack_cold(self) -> None:
        """Packs entries until the budget holds. Call it when `room` is negative. Complexity: O(1) per entry, amortised.

        Never call it during an update or a join, because a change to an `Entry` that was packed would be lost.
        """
        queue = self.queue
        batch = self._entries_max // _BATCH_PART
        visits_left = 2 * len(queue)  # by then, only the entries of running turns remain
        while visits_left > 0 and len(queue) > self._entries_max - batch:
            count = max(batch, len(queue) - self._entries_max)
            visits_left -= count
            for entry, pack in list(islice(queue.items(), count)):
                del queue[entry]
                if entry.is_used or entry.open_snapshot is not None:
                    entry.is_used = False
                    queue[entry] = pack
                else:
                    pack(entry)
        self.room = max(batch, self._entries_max - len(queue))
