"""Counts the rows of a system's tables by their keys, and finds each table's key field in a sample of its rows."""

from collections.abc import Iterator
from typing import Any, Final

from crdtmesh.common.entry_keys import INSTANCE_SEPARATOR
from crdtmesh.crdts.maps.row import ROW_TYPE, WHOLE_KEY
from crdtmesh.replication.state.shards.shard_entries import ShardEntries
from crdtmesh.replication.state.tables.table_rows import TableRows

# Counting this many keys takes about two milliseconds.
_STEP_KEYS: Final = 2_000
_SAMPLE_ROWS: Final = 100
_SEPARATOR: Final = INSTANCE_SEPARATOR.encode()


class TableSize:
    """What is known of one table after a scan."""

    def __init__(self) -> None:
        self.rows = 0
        self._key_fields: set[str] | None = None

    def sample(self, key: str, row: dict[str, Any]) -> None:
        """Rules out the fields that do not hold this row's key."""
        if row:
            found = {name for name, value in row.items() if type(value) in (str, int) and str(value) == key}
            self._key_fields = found if self._key_fields is None else self._key_fields & found

    def key_field(self) -> str:
        """Returns the field that holds the keys, or an empty string. Of several, the SDKs' default wins."""
        fields = sorted(self._key_fields or set())
        return "id" if "id" in fields else fields[0] if fields else ""


def counting(rows: TableRows, system: str, sizes: dict[str, TableSize]) -> Iterator[None]:
    """Fills `sizes` by table name, in steps between which the caller may pause and rows may change."""
    for shard in rows.shards(system):
        for number, key in enumerate(list(shard.entries.keys_of(ROW_TYPE)), 1):
            table, _, name = key.partition(_SEPARATOR)
            if table and name and _has_row(shard.entries, key):
                size = sizes.get(table.decode()) or sizes.setdefault(table.decode(), TableSize())
                size.rows += 1
                if size.rows <= _SAMPLE_ROWS:
                    size.sample(name.decode(), rows.read(system, key.decode()))
                    if rows.ends_step():
                        yield
            if number % _STEP_KEYS == 0:
                yield
        yield


def _has_row(entries: ShardEntries, key: bytes) -> bool:
    """Whether an entry has a row. A packed one is taken to have one, because decoding it costs twenty times as much."""
    number = entries.keys_of(ROW_TYPE).get(key)
    if number is None:
        return False
    if entries.packed(number) is not None:
        return True
    entry = entries.peek(number)
    return entry is not None and not entry.is_hidden and WHOLE_KEY in entry.store.keys
