"""Drops the empty entries that were created for an actor's turn or a large update, and were then never written."""

from typing import Final

from crdtmesh.replication.state.entries.entry import Entry
from crdtmesh.replication.state.shards.systems import Systems

# An actor's turn on a missing key creates an empty entry (700 bytes), even if it only reads. After this many such
# entries, those that were never written are dropped.
UNTOUCHED_MAX: Final = 1_024


class UntouchedEntries:
    """Tracks entries that were created empty, ahead of a write that may never come.

    Attributes:
        entries: the tracked entries, to which the creator appends. Some may have been written since.
    """

    def __init__(self, systems: Systems) -> None:
        self._systems: Final = systems
        self.entries: list[Entry] = []
        self._entries_max = UNTOUCHED_MAX

    def sweep_if_full(self) -> None:
        """Drops the unwritten entries that no turn is using, once enough entries are tracked. O(1), amortised.

        Their systems stay, even if they are now empty; see `Systems.drop_unused`.
        """
        if len(self.entries) < self._entries_max:
            return
        staying: list[Entry] = []
        for entry in self.entries:
            shard = self._systems.find_for(entry.key) if entry.is_untouched else None
            if shard is None:
                continue
            if entry.open_snapshot is None:
                shard.entries.drop_unused(entry)
            else:
                staying.append(entry)
        self.entries = staying
        self._entries_max = 2 * len(staying) + UNTOUCHED_MAX
