"""Reads the rows of tables for queries. A packed entry stays packed, and no keys are sorted."""

from collections.abc import Iterator
from typing import Any, Final

from crdtmesh.crdts.maps.row import ROW_TYPE
from crdtmesh.crdts.maps.row_reader import RowReader
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.expiry.expiry import Expiry
from crdtmesh.replication.state.shards.shard import Shard
from crdtmesh.replication.state.shards.shard_entries import ShardEntries
from crdtmesh.replication.state.shards.systems import Systems

STEP_ROWS: Final = 100
STEP_BYTES: Final = 64 * 1024
"""A step of the event loop ends after this many rows or stored bytes, which take about two milliseconds.

Another request needs several loop iterations, and waits for a step in each.
"""

# Checking this many keys for a prefix takes as long as reading `STEP_ROWS` rows.
_STEP_KEYS: Final = 5_000


class TableRows:
    """The rows of one replica. An absent or expired row has no fields."""

    def __init__(self, systems: Systems, expiry: Expiry) -> None:
        self._systems = systems
        self._expiry = expiry
        self._reader = RowReader()
        self._step_rows = 0

    def read(self, system: str, key: str) -> dict[str, Any]:
        """Returns the fields of the row with this stored key."""
        shard = self._systems.find_for(EntryKey(system, key, ROW_TYPE))
        if shard is None:
            self._step_rows += 1
            return {}
        return self._read(system, shard.entries, key.encode())

    def shards(self, system: str) -> list[Shard]:
        """Returns the shards that may have rows of a system."""
        return list(self._systems.get(system) or ())

    def ends_step(self) -> bool:
        """Whether the caller should pause, because a step's worth of rows has been read since the last True."""
        if self._step_rows < STEP_ROWS and self._reader.read_bytes < STEP_BYTES:
            return False
        self._step_rows = self._reader.read_bytes = 0
        return True

    def scan(self, system: str, prefix: str) -> Iterator[list[tuple[str, dict[str, Any]]]]:
        """Yields, step by step, each row below a prefix with the rest of its key. Rows may change between steps."""
        start = prefix.encode()
        for shard in self.shards(system):
            keys = list(shard.entries.keys_of(ROW_TYPE))
            step: list[tuple[str, dict[str, Any]]] = []
            for number, key in enumerate(keys, 1):
                is_full = False
                if key.startswith(start):
                    step.append((key[len(start) :].decode(), self._read(system, shard.entries, key)))
                    is_full = self.ends_step()
                if is_full or number % _STEP_KEYS == 0:
                    yield step
                    step = []
            yield step

    def _read(self, system: str, entries: ShardEntries, key: bytes) -> dict[str, Any]:
        self._step_rows += 1
        if self._expiry.is_behind:
            self._expiry.catch_up(EntryKey(system, key.decode(), ROW_TYPE))
        number = entries.keys_of(ROW_TYPE).get(key)
        if number is None:
            return {}
        packed = entries.packed(number)  # a hidden entry is never packed
        if packed is not None and (row := self._reader.of_packed(packed)) is not None:
            return row
        entry = entries.peek(number)
        return {} if entry is None or entry.is_hidden else self._reader.of_store(entry.store)
