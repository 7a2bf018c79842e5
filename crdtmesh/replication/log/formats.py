"""Detects entries that earlier versions would misread, and raises the store's format so that they refuse to open it.

A store keeps the oldest format that describes its data, so a node can be rolled back until it first stores something
new. `EventWriter` passes every changed entry to the `FormatTracker`, whether the change is local or came from a peer.
The tracker adds a `RequireFormat` record to the commit that holds the change.

To declare a new kind of entry, add a line to one of the three tables. They match the structure of an entry, never the
text of a user's value. For data that no table describes, call `Replica.require_format` together with the write.
"""

from collections.abc import Callable, Mapping
from typing import Any, Final

from crdtmesh.common.register_format import LINEARIZABLE_URL
from crdtmesh.persistence.base import FORMAT_FIRST, Record, RequireFormat
from crdtmesh.replication.agreement.registers import EVENTS_TAG, PINS_TAG, PLACES_TAG, REGISTER_TYPE, ROWS_TAG, decoded
from crdtmesh.replication.state.events import EntryName
from crdtmesh.replication.state.named_rows import NamedRows
from crdtmesh.replication.state.operation_ids import SEPARATOR
from crdtmesh.replication.state.shard import Shard

KEY_MARKS: Final[Mapping[str, int]] = {
    f"{SEPARATOR}cron{SEPARATOR}": 5,
    f"{SEPARATOR}part{SEPARATOR}": 6,
}
"""Maps a marker in a key to the store format that the key needs. Users' keys lack `SEPARATOR` and never match."""

STATE_TAGS: Final[Mapping[str, int]] = {
    EVENTS_TAG: 5,
    PLACES_TAG: 5,
    ROWS_TAG: 6,
    PINS_TAG: 6,
}
"""Maps a tag (the name of extra data embedded in an actor's state) to the store format that such a state needs."""

STATE_URLS: Final[Mapping[str, int]] = {
    LINEARIZABLE_URL: 3,
}
"""Maps the type URL of a register's value to the store format that such a value needs."""

# Small rows are searched together, because starting a search takes longer than searching one row.
_ROWS_PER_SEARCH: Final = 64


class FormatTracker:
    """Raises the store's format version when an entry needs a newer format, once per version and process.

    Args:
        add_record: adds a record to the next disk write.
    """

    def __init__(self, add_record: Callable[[Record], None]) -> None:
        self._add_record: Final = add_record
        self._required = FORMAT_FIRST
        # The encoded tags and type URLs that would raise the format further. To save time, a value is decoded and
        # checked only if its bytes contain one of them.
        self._candidates = _names_above(FORMAT_FIRST)

    def require(self, version: int) -> None:
        """Raises the store's format to `version`, as part of the next disk write."""
        if version > self._required:
            self._required = version
            self._candidates = _names_above(version)
            self._add_record(RequireFormat(version))

    def check(self, name: EntryName, store: Any) -> None:
        """Upgrades the format on disk if an entry needs that. `store` is the CRDT state of the entry or of a delta."""
        self._check_key(name.key)
        if name.type_name == REGISTER_TYPE and self._candidates:
            for cell in store.values():
                if self._is_candidate(cell[2]):
                    self.require(_format_of_value(decoded(cell)))

    def check_rows(self, shard: Shard, rows: NamedRows) -> None:
        """Upgrades the format on disk if needed, for the rows of a shard transfer, which are never companions."""
        registers = rows.by_type.get(REGISTER_TYPE, {})
        keys, encoded = list(registers), list(registers.values())
        for start in range(0, len(keys), _ROWS_PER_SEARCH):
            stop = start + _ROWS_PER_SEARCH
            if not self._is_candidate(b"".join(encoded[start:stop])):
                continue
            for key in keys[start:stop]:
                name = EntryName(key.decode(), REGISTER_TYPE)
                if self._is_candidate(registers[key]) and (entry := shard.entries.find(name)) is not None:
                    self.check(name, entry.store)

    def _check_key(self, key: str) -> None:
        if SEPARATOR in key:
            for mark, version in KEY_MARKS.items():
                if mark in key:
                    self.require(version)

    def _is_candidate(self, data: bytes) -> bool:
        for name in self._candidates:  # noqa: SIM110 - mypyc would build a list for `any`
            if name in data:
                return True
        return False


def _names_above(version: int) -> list[bytes]:
    return [name.encode() for table in (STATE_TAGS, STATE_URLS) for name, first in table.items() if first > version]


def _format_of_value(value: Any) -> int:
    match value:
        case [str(type_url), bytes(), Mapping() as tags]:
            by_tags = [version for tag, version in STATE_TAGS.items() if tag in tags]
            return max([STATE_URLS.get(type_url, FORMAT_FIRST), *by_tags])
    return FORMAT_FIRST
