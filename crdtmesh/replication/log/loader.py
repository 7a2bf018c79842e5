"""Loads a replica from its store at startup: restores the rows of the last checkpoint, then replays the log.

`checkpoint` describes the rows.
"""

from collections.abc import Callable, Iterable, Sequence

from crdtmesh.crdts.core.codec import Reader
from crdtmesh.crdts.core.dots import DOT_BITS, N_MAX, Dot
from crdtmesh.crdts.errors import CodecError, CrdtError
from crdtmesh.persistence.base import Loaded, StateRecord, StateRows
from crdtmesh.persistence.errors import CorruptRecord
from crdtmesh.replication.agreement.promises import PROMISE_KIND
from crdtmesh.replication.errors import shown
from crdtmesh.replication.log.checkpoint import (
    CALLS_KEY,
    CLOCK_KEY,
    ENTRY_KIND,
    INDEX_KIND,
    PEERS_KEY,
    PIECE_KIND,
    SHARD_KIND,
    STEP_KIND,
    Checkpoints,
    ShardName,
    StoredPeers,
)
from crdtmesh.replication.options import MESSAGE_BYTES_MAX
from crdtmesh.replication.state.entries.packing import name_in
from crdtmesh.replication.state.shards.shard import Shard
from crdtmesh.replication.state.shards.shard_entries import ShardEntries
from crdtmesh.replication.state.shards.systems import Systems


def load_rows(
    loaded: Iterable[Loaded], systems: Systems, checkpoints: Checkpoints, replay: Callable[[bytes], None]
) -> EntryLoader:
    """Loads the records of a store: first the state rows, then the log.

    Args:
        systems: receives the loaded shards.
        checkpoints: is initialized with the state on disk.
        replay: applies one message of the log.

    Raises:
        CorruptRecord: a record is not valid for this version.
    """
    loader = EntryLoader(systems)
    is_state_loaded = False
    for record in loaded:
        if isinstance(record, StateRows):
            if not loader.load_next(record):
                for row in record.records():
                    loader.load(row)
            continue
        if not is_state_loaded:
            loader.finish()
            checkpoints.loaded(systems, loader.index_rows)
            is_state_loaded = True
        replay(record.data)
        checkpoints.logged(len(record.data))
    if not is_state_loaded:
        loader.finish()
        checkpoints.loaded(systems, loader.index_rows)
    for system in systems.all():
        system.rebase()
    return loader


def _read_run(reader: Reader) -> tuple[Dot, Dot]:
    replica = reader.replica()
    first = reader.integer(N_MAX, least=1)
    last = reader.integer(N_MAX, least=first)
    return replica << DOT_BITS | first, replica << DOT_BITS | last


def _begins_well(data: bytes) -> bool:
    try:
        name_in(data)
    except CrdtError:
        return False
    return True


class EntryLoader:
    """Restores shards from state rows. Rows usually arrive in key order, which allows a fast path."""

    def __init__(self, systems: Systems) -> None:
        self._systems = systems
        self.clock_bound_ms = 0
        self.peers = StoredPeers()
        self.index_rows: dict[ShardName, int] = {}
        self.promises: list[tuple[bytes, bytes]] = []
        # The key prefix and the shard's `ShardEntries` of the entry that was loaded last. The next row usually belongs
        # to the same shard.
        self._entry_head = b""
        self._entries: ShardEntries | None = None
        # The rows of the shards' contexts name bases, so they wait for the rows of all steps.
        self._steps: dict[str, list[tuple[bytes, bytes]]] = {}
        self._contexts: list[tuple[Shard, bytes, bytes]] = []

    def finish(self) -> None:
        """Loads the bases and the shards' contexts, after all state rows. Raises `CorruptRecord` for an invalid row."""
        key = STEP_KIND
        try:
            for name, rows in self._steps.items():
                bases = self._systems.restore(name).bases
                bases.add([data for _, data in sorted(rows)])
                bases.shared = bases.tip
            while self._contexts:
                shard, key, data = self._contexts.pop()
                reader = Reader(data, shard.table, size_bytes_max=64 * MESSAGE_BYTES_MAX)
                for context in (shard.applied, shard.known, shard.low):
                    context.update(reader.shard_context())
                reader.finish()
        except CrdtError as error:
            raise CorruptRecord(f"state row {shown(key)} can't be read: {error}; restore a backup") from error

    def load_next(self, rows: StateRows) -> bool:
        """Loads rows in bulk if all are promises, or entries in the shard of the previous entry.

        Returns False if it loads none.

        Raises:
            CorruptRecord: a row does not start like an entry, or two rows have the same name.
        """
        keys, contents = rows
        if keys[0][:1] == PROMISE_KIND and min(keys)[:1] == max(keys)[:1]:
            self.promises.extend(zip([key[1:] for key in keys], contents, strict=True))
            return True
        head = keys[0][:-8]
        if self._entries is None or head != self._entry_head or keys[-1][:-8] != head:
            return False
        # If the keys are sorted, all rows in between belong to this shard too. A damaged page may break the order.
        if sorted(keys) != list(keys):
            return False
        first, last = (int.from_bytes(key[-8:], "big") for key in (keys[0], keys[-1]))
        numbers: Sequence[int] = range(first, last + 1)
        if len(numbers) != len(keys):
            numbers = [int.from_bytes(key[-8:], "big") for key in keys]
        try:
            return self._entries.restore_rows(numbers, contents)
        except CrdtError as error:
            which = next(key for key, data in zip(keys, contents, strict=True) if not _begins_well(data))
            raise CorruptRecord(f"state row {shown(which)} can't be read: {error}; restore a backup") from error
        except ValueError as doubled:
            raise CorruptRecord(f"state rows from {shown(keys[0])} on: {doubled}; restore a backup") from doubled

    def load(self, record: StateRecord) -> None:
        """Loads one row.

        Raises:
            CorruptRecord: the row is not valid for this version, or the data has a different number of shards.
        """
        key, data = record.key, record.data
        try:
            if data is None:
                raise CodecError("the row has no data")
            if key == PEERS_KEY:
                self.peers = StoredPeers.of(data)
                return
            if key == CALLS_KEY:
                return
            if key == CLOCK_KEY:
                self.clock_bound_ms = int.from_bytes(data, "big")
                return
            if key[:1] == PROMISE_KIND:
                self.promises.append((key[1:], data))
                return
            self._load_shard_row(key, data)
        except (CrdtError, IndexError, ValueError) as error:
            raise CorruptRecord(f"state row {shown(key)} can't be read: {error}; restore a backup") from error

    def _load_shard_row(self, key: bytes, data: bytes) -> None:
        kind, shards = key[:1], key[1] + 1
        if shards != self._systems.shards:
            raise CorruptRecord(f"shards={self._systems.shards}, but the data has {shards}; set shards={shards}")
        end = 3 + key[2]
        if kind == STEP_KIND:
            self._steps.setdefault(key[3:end].decode(), []).append((key, data))
            return
        shard = self._systems.restore(key[3:end].decode()).shard(key[end])
        if kind == PIECE_KIND:
            dot = shard.table.intern(key[end + 9 : -8]) << DOT_BITS | int.from_bytes(key[-8:], "big")
            shard.entries.restore_piece(int.from_bytes(key[end + 1 : end + 9], "big"), dot, data)
            return
        number = int.from_bytes(key[end + 1 :], "big")
        if kind == ENTRY_KIND:
            shard.entries.restore_row(number, data)
            self._entry_head, self._entries = key[:-8], shard.entries
            return
        if kind == INDEX_KIND:
            reader = Reader(data, shard.table, size_bytes_max=64 * MESSAGE_BYTES_MAX)
            self._load_index(shard, number, reader)
            reader.finish()
        elif kind == SHARD_KIND:
            self._contexts.append((shard, key, data))
        else:
            raise CodecError("unknown kind of row")

    def _load_index(self, shard: Shard, count: int, reader: Reader) -> None:
        for _ in range(reader.count()):
            first, last = _read_run(reader)
            shard.index.add(first >> DOT_BITS, first & N_MAX, last & N_MAX, reader.integer((1 << 32) - 1))
        for _ in range(reader.count()):
            shard.spans.add(*_read_run(reader))
        name = shard.system, shard.number
        self.index_rows[name] = max(self.index_rows.get(name, 0), count + 1)
