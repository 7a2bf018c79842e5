"""An index of the records of instances by template, so that listing one template does not read the others.

A record is a register in the system `_mesh`. Its key has the instance's name, and its value is the template. A shard
gets an index only when a listing first asks for a template, so other nodes spend neither memory nor time on it.
"""

from collections.abc import Collection, Iterator
from heapq import merge
from typing import Final

from crdtmesh.common.entry_keys import NAMESAKE_PREFIX, SPAWNED_PREFIX
from crdtmesh.replication.hidden import mesh_kinds
from crdtmesh.replication.hidden.kind import SEPARATOR
from crdtmesh.replication.state.entries.entry import Entry
from crdtmesh.replication.state.entries.named_entries import PackedBatch
from crdtmesh.replication.state.shards.shard_entries import ShardEntries
from crdtmesh.replication.state.shards.sorted_keys import SortedKeys

RECORD_PREFIXES: Final = (SPAWNED_PREFIX, NAMESAKE_PREFIX)

_PREFIX_BYTES: Final = tuple(prefix.encode() for prefix in RECORD_PREFIXES)

_TYPE: Final = mesh_kinds.INSTANCE.type_name

# Records that one step decodes, which takes a few milliseconds.
_RECORDS_PER_STEP: Final = 256


def all_but_records(batch: PackedBatch) -> list[bytes]:
    """Returns the keys in a batch of `_mesh` that are not records of instances."""
    return [key for key in batch.rows if batch.type_name != _TYPE or not key.startswith(_PREFIX_BYTES)]


class InstanceRecords:
    """The records in one shard. The shard reports each change, and discards the index when it adds rows in bulk."""

    __slots__ = ("_by_template", "_entries", "_templates", "_unread")

    def __init__(self, entries: ShardEntries) -> None:
        self._entries: Final = entries
        self._unread = [key for prefix in RECORD_PREFIXES for key in entries.keys_below(prefix, _TYPE)]
        self._templates: dict[bytes, str] = {}
        self._by_template: dict[str, SortedKeys] = {}

    def read_some(self) -> bool:
        """Indexes some of the records that are older than the index. Returns False if none was left."""
        keys = self._unread[-_RECORDS_PER_STEP:]
        del self._unread[-_RECORDS_PER_STEP:]
        for key in keys:
            if (entry := self._peek(key)) is not None:
                self.changed(entry)
        return bool(keys)

    def changed(self, entry: Entry) -> None:
        """Indexes an entry under its current value, if it is a record."""
        name = entry.name
        if name.type_name != _TYPE or not name.key.startswith(RECORD_PREFIXES) or SEPARATOR in name.key:
            return
        key = name.key.encode()
        if (before := self._templates.pop(key, None)) is not None:
            self._by_template[before].remove(key)
        template = None if entry.is_bottom else entry.value()
        if isinstance(template, str):
            self._templates[key] = template
            if template not in self._by_template:
                self._by_template[template] = SortedKeys(())
            self._by_template[template].add(key)

    def sorted(self, templates: Collection[str], prefix: str, after: tuple[str, str]) -> Iterator[Entry]:
        """Like `ShardEntries.sorted`, for the records of these templates."""
        while self.read_some():
            pass
        first, wanted = max(prefix, after[0]).encode(), prefix.encode()
        orders = [self._by_template[each] for each in dict.fromkeys(templates) if each in self._by_template]
        for key in merge(*[order.starting_at(first) for order in orders]):
            if not key.startswith(wanted):
                return
            entry = self._peek(key)
            if entry is not None and entry.name > after and not entry.is_bottom:
                yield entry

    def _peek(self, key: bytes) -> Entry | None:
        number = self._entries.keys_of(_TYPE).get(key)
        return None if number is None else self._entries.peek(number)
