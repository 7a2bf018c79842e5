"""Checkpoints: state rows that replace the older part of the log, so that a start is short.

    row key                              row
    "C"                                  bound of the hybrid clock
    "b" hash of an entry's key           the highest ballot that was promised for it
    "R"                                  peers: see `PeersRow`
    "c"                                  empty: states have calls that are kept in them, which older versions drop
    "e" shards system shard number       an entry: key, type, live store
    "p" shards system shard number dot   a large piece of an entry, see `large_pieces`
    "i" shards system shard count        index runs learnt between two checkpoints, and events of several keys
    "s" shards system shard              E, C and L of the shard

`shards` is the number of shards of a system. A checkpoint begins when the log is long enough:

1. It notes E, C and the length of the log.
2. It writes the entries that were changed until then, in slices, one slice a flush. The rows of long ones come later.
3. It writes the noted E and C and the new part of the index, and deletes the log up to the noted length.

An entry may be newer on disk than the E beside it. The log rows that made it newer are still there, and applying them
again changes nothing. After a crash half way the previous checkpoint and the whole log are there.

Entries that were dropped since the previous checkpoint keep their rows until the end, since rows of the index name
them. A dropped entry that is made again by then gets the same number, so it never has a second row. If it was made
again after the beginning, the end writes its row too: the old row may show elements whose removal stands in the deleted
log.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from crdtmesh.crdts.core.codec import Reader, Writer
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import DOT_BITS, N_MAX, Dot, n_of, replica_of
from crdtmesh.crdts.errors import CodecError, CrdtError
from crdtmesh.persistence.base import Loaded, Record, StateRecord, StateRows, TrimLog
from crdtmesh.persistence.errors import CorruptRecord
from crdtmesh.replication.agreement.promises import PROMISE_KIND
from crdtmesh.replication.errors import shown
from crdtmesh.replication.levels import MESH_SYSTEM
from crdtmesh.replication.options import MESSAGE_BYTES_MAX, ReplicationOptions
from crdtmesh.replication.state.durable_calls import JOB_PREFIX
from crdtmesh.replication.state.entry import Entry
from crdtmesh.replication.state.entry_table import EntryTable
from crdtmesh.replication.state.large_pieces import large_pieces
from crdtmesh.replication.state.offloaded_rows import OffloadedRow
from crdtmesh.replication.state.rows import name_in, write_row
from crdtmesh.replication.state.shard import Shard
from crdtmesh.replication.state.systems import Systems

CLOCK_KEY: Final = b"C"
PEERS_KEY: Final = b"R"
CALLS_KEY: Final = b"c"
ENTRY_KIND: Final = b"e"
PIECE_KIND: Final = b"p"
INDEX_KIND: Final = b"i"
SHARD_KIND: Final = b"s"

# The entries of a job go back to being rows once they are written, because most jobs wait or have ended and a row takes
# a quarter of the memory. Larger entries are left alone: they are mostly payload, and a thread may be working on them.
_REPACKED_BYTES_MAX: Final = 4_096

# Runs of one index row: about 6 bytes each, so a row stays near 400 kB.
_INDEX_ROW_RUNS: Final = 65_536


ShardName = tuple[str, int]
"""A system, and the number of one of its shards."""


class PeersRow(NamedTuple):
    """The row with names of peers, with zero bytes between them. Commit a01a7e5 knows the first one alone.

    Attributes:
        reconciled_node: the node that has reconciled with this disk since it was empty; empty for none.
        unlisted: peers that have had a link, and have not been seen on a voter list yet.
    """

    reconciled_node: str = ""
    unlisted: frozenset[str] = frozenset()

    def record(self) -> StateRecord:
        """The row."""
        return StateRecord(PEERS_KEY, "\0".join([self.reconciled_node, *sorted(self.unlisted)]).encode())

    @classmethod
    def of(cls, data: bytes) -> "PeersRow":
        """Reads the row."""
        node, *unlisted = data.decode().split("\0")
        return cls(node, frozenset(unlisted))


# The row of a larger entry is kept until its fingerprint is taken of it too: it takes long to write.
_KEPT_ROW_BYTES_MIN: Final = 64 * 1024

# The bytes that an event counts for in the length of the log, beyond an eighth of its own.
_EVENT_BYTES: Final = 128
_LENGTH_PART: Final = 8


class _Mark(NamedTuple):
    """A shard as it was when a checkpoint began."""

    shard: Shard
    applied: CausalContext
    known: CausalContext
    low: CausalContext
    spans: int
    trims: int


class _Covered(NamedTuple):
    """The state of a shard in its rows on disk: contexts, number of events of several keys, trims of the index."""

    applied: CausalContext
    known: CausalContext
    low: CausalContext
    spans: int
    trims: int


def counted_bytes(size_bytes: int, events: int) -> int:
    """The bytes that a log row counts for, by its time in a restart: an event's time grows little with its size.

    By its length alone a state of 1 KiB that is written often would be in a checkpoint once for every three writes.

    Args:
        events: in it; 0 if that is not known.
    """
    return max(min(size_bytes, events * _EVENT_BYTES), size_bytes // _LENGTH_PART) if events else size_bytes


class Checkpoints:
    """Writes checkpoints in slices. Driven at the end of each flush with the length of the log."""

    def __init__(self, options: ReplicationOptions) -> None:
        self._options = options
        self._log_rows = 0
        self._log_bytes = 0
        # While a checkpoint runs: the shards as noted, the entries still to write, the log length to cut.
        self._marks: list[_Mark] = []
        self._entries: deque[tuple[Shard, int]] = deque()
        self._awaited: deque[tuple[Shard, OffloadedRow]] = deque()
        self._mark_rows = 0
        # Per shard: the number of index rows on disk, and the state that the rows have.
        self._index_rows: dict[ShardName, int] = {}
        self._written: dict[ShardName, _Covered] = {}
        self._shards = options.shards

    def logged(self, size_bytes: int) -> None:
        """A row was added to the log, of so many `counted_bytes`."""
        self._log_rows += 1
        self._log_bytes += size_bytes

    @property
    def is_running(self) -> bool:
        """A checkpoint has slices to write yet."""
        return bool(self._marks)

    def records(self, shards: Iterable[Shard], new_rows: int, new_bytes: int) -> Iterator[Record]:
        """The part of a checkpoint that belongs into the group that is being closed.

        Args:
            shards: all of them.
            new_rows: log rows of this same group; they are not cut.
            new_bytes: of these rows.
        """
        if not self._marks:
            options = self._options
            if self._log_rows < options.checkpoint_log_rows and self._log_bytes < options.checkpoint_log_bytes:
                return
            self._begin(shards, new_rows, new_bytes)
        yield from self._slice()
        yield from self._come()
        if not self._entries and not self._awaited:
            yield from self._finish()

    def _begin(self, shards: Iterable[Shard], new_rows: int, new_bytes: int) -> None:
        self._mark_rows = self._log_rows - new_rows
        self._log_bytes = new_bytes
        for shard in shards:
            applied, known, low = shard.applied.copy(), shard.known.copy(), shard.low.copy()
            self._marks.append(_Mark(shard, applied, known, low, len(shard.spans), shard.trims))
            self._entries.extend((shard, number) for number in shard.dirty)
            shard.dirty = []

    def _slice(self) -> Iterator[Record]:
        size = encoded = 0
        options = self._options
        while self._entries and size < options.checkpoint_slice_bytes and encoded < options.checkpoint_slice_entries:
            shard, number = self._entries.popleft()
            row = _long_row(shard, number)
            if row is not None:
                self._awaited.append((shard, row))
                continue
            encoded += shard.entries.packed(number) is None
            # None if the entry was dropped since; its row is deleted at the end.
            for record in _dirty_records(shard, number, self._shards):
                size += len(record.data or b"")
                yield record

    def _come(self) -> Iterator[Record]:
        """The long rows that a thread has finished since the last flush, in the order in which they were asked for."""
        while self._awaited and self._awaited[0][1].is_done:
            shard, row = self._awaited.popleft()
            entry = row.entry
            if entry.number < 0:
                continue  # it was dropped since, and its row is deleted at the end
            if not row.data or entry.row is row.data:  # the thread failed, or the row is current
                yield from entry_records(shard, entry, self._shards)
            else:  # later changes of the entry are in the log
                yield StateRecord(_row_key(ENTRY_KIND, shard, self._shards, entry.number), row.data)

    def _finish(self) -> Iterator[Record]:
        for mark in self._marks:
            if self._is_covered(mark):
                yield from self._entry_records(mark.shard)
                continue
            yield from self._index_records(mark)
            yield from self._entry_records(mark.shard)
            yield shard_record(mark, self._shards)
        yield TrimLog(self._mark_rows)
        self._log_rows -= self._mark_rows
        self._marks = []

    def _is_covered(self, mark: _Mark) -> bool:
        """Whether the rows of a shard on disk are up to date: most shards rest between two checkpoints."""
        if mark.trims != mark.shard.trims:
            return False
        return self._written.get((mark.shard.system, mark.shard.number)) == mark[1:]

    def _entry_records(self, shard: Shard) -> Iterator[Record]:
        """The rows that the slices leave out: of entries that were dropped, and of those made again since."""
        for number in shard.entries.dropped:
            yield StateRecord(_row_key(ENTRY_KIND, shard, self._shards, number), None)
            yield from _piece_records(shard, number, {}, self._shards)
        for entry in shard.entries.returned:
            if entry.is_dirty or entry.is_bottom:
                yield from entry_records(shard, entry, self._shards)
        shard.entries.settle()

    def _index_records(self, mark: _Mark) -> Iterator[Record]:
        """The runs that the index got since the last checkpoint; all of it anew when it was trimmed since."""
        shard = mark.shard
        name = shard.system, shard.number
        rows = self._index_rows.get(name, 0)
        before = self._written.get(name)
        # Trimming numbers the events of several keys anew; some that the log has too do no harm.
        spans = mark.spans if mark.trims == shard.trims else len(shard.spans)
        if before is None or before.trims != shard.trims:
            new, new_spans, count = mark.known, shard.spans.between(0, spans), 0
        else:
            new, new_spans, count = mark.known.difference(before.known), shard.spans.between(before.spans, spans), rows
        runs = [run for first, last in new.intervals() for run in shard.owners_within(first, last)]
        for start in range(0, max(len(runs), 1), _INDEX_ROW_RUNS):
            part = runs[start : start + _INDEX_ROW_RUNS]
            if part or new_spans:
                yield index_record(shard, _row_key(INDEX_KIND, shard, self._shards, count), part, new_spans)
                count += 1
                new_spans = []
        for number in range(count, rows):
            yield StateRecord(_row_key(INDEX_KIND, shard, self._shards, number), None)
        self._index_rows[name] = count
        self._written[name] = _Covered(mark.applied, mark.known, mark.low, spans, shard.trims)

    def loaded(self, shards: Iterable[Shard], index_rows: dict[ShardName, int]) -> None:
        """Takes up the state of the disk, after its state rows and before its log."""
        self._index_rows = index_rows
        for shard in shards:
            shard.entries.restored()
            applied, known, low = shard.applied.copy(), shard.known.copy(), shard.low.copy()
            covered = _Covered(applied, known, low, len(shard.spans), shard.trims)
            self._written[shard.system, shard.number] = covered


# --- rows


def _row_key(kind: bytes, shard: Shard, shards: int, number: int | None = None) -> bytes:
    name = shard.system.encode()
    head = kind + bytes((shards - 1, len(name))) + name + bytes((shard.number,))
    return head if number is None else head + number.to_bytes(8, "big")


def clock_record(bound_ms: int) -> StateRecord:
    """The row that keeps the clock's bound, milliseconds since 1970."""
    return StateRecord(CLOCK_KEY, bound_ms.to_bytes(8, "big"))


def entry_records(shard: Shard, entry: Entry, shards: int) -> Iterator[StateRecord]:
    """The row of an entry, and those of its pieces that are new or gone. The entry is measured on the way."""
    large = large_pieces(entry)
    store = entry.data_type.restrict(entry.store, lambda dot: dot not in large) if large else entry.store
    data = entry.row or write_row(entry.name, entry.data_type, store, shard.table)
    entry.size_bytes = len(data) + sum(map(len, large.values()))
    entry.row = data if entry.is_unsummed and len(data) > _KEPT_ROW_BYTES_MIN and not large else b""
    entry.is_untouched = False
    yield StateRecord(_row_key(ENTRY_KIND, shard, shards, entry.number), data)
    yield from _piece_records(shard, entry.number, large, shards)
    if len(data) <= _REPACKED_BYTES_MAX and shard.system == MESH_SYSTEM and entry.name.key.startswith(JOB_PREFIX):
        shard.entries.repack(entry, data)


def _piece_records(shard: Shard, number: int, large: dict[Dot, bytes], shards: int) -> Iterator[StateRecord]:
    before = shard.entries.piece_rows.pop(number, set())
    if large:
        shard.entries.piece_rows[number] = set(large)
    head = _row_key(PIECE_KIND, shard, shards, number)
    for dot in sorted(before.symmetric_difference(large)):
        name = shard.table.id_of(replica_of(dot)) + n_of(dot).to_bytes(8, "big")
        yield StateRecord(head + name, large.get(dot))


def _long_row(shard: Shard, number: int) -> OffloadedRow | None:
    """The row of a long dirty entry, which is written in a thread; None for all others."""
    entry = None if shard.entries.packed(number) is not None else shard.entries.numbered(number)
    row = None if entry is None else shard.long_rows.ask(entry, shard.table)
    if row is not None:
        row.entry.is_dirty = row.entry.is_untouched = False
    return row


def _dirty_records(shard: Shard, number: int, shards: int) -> Iterator[StateRecord]:
    """The rows of an entry that has changed since it was written; none if it was dropped."""
    row = shard.entries.packed(number)
    if row is not None:
        yield StateRecord(_row_key(ENTRY_KIND, shard, shards, number), row)
        return
    entry = shard.entries.numbered(number)
    if entry is not None:
        entry.is_dirty = False
        yield from entry_records(shard, entry, shards)


def shard_record(mark: _Mark, shards: int) -> StateRecord:
    """The row of a shard's E, C and L."""
    writer = Writer(mark.shard.table)
    writer.context(mark.applied)
    writer.context(mark.known)
    writer.context(mark.low)
    return StateRecord(_row_key(SHARD_KIND, mark.shard, shards), writer.finish())


def index_record(
    shard: Shard, key: bytes, runs: list[tuple[Dot, Dot, int]], spans: list[tuple[Dot, Dot]]
) -> StateRecord:
    """A row of the index: runs of dots with their entry's number, then the events of several keys."""
    writer = Writer(shard.table)
    place = writer.place
    # As many runs as there were updates since the last checkpoint, all in one turn of the loop: packed in one call.
    numbers = [len(runs)]
    for first, last, number in runs:
        numbers += (place(first >> DOT_BITS), first & N_MAX, last & N_MAX, number)
    numbers.append(len(spans))
    for first, last in spans:
        numbers += (place(first >> DOT_BITS), first & N_MAX, last & N_MAX)
    writer.integers(numbers)
    return StateRecord(key, writer.finish())


def load_rows(
    loaded: Iterable[Loaded], systems: Systems, checkpoints: Checkpoints, replay: Callable[[bytes], None]
) -> "RowLoader":
    """Loads the records of a disk: first the state rows, then the log.

    Args:
        systems: take the shards.
        checkpoints: told of the state of the disk.
        replay: applies a message of the log again.

    Raises:
        CorruptRecord: a record is none that this version writes.
    """
    loader = RowLoader(systems)
    is_state_loaded = False
    for record in loaded:
        if isinstance(record, StateRows):
            if not loader.load_next(record):
                for row in record.records():
                    loader.load(row)
            continue
        if not is_state_loaded:
            checkpoints.loaded(systems, loader.index_rows)
            is_state_loaded = True
        replay(record.data)
        checkpoints.logged(len(record.data))
    if not is_state_loaded:
        checkpoints.loaded(systems, loader.index_rows)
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


class RowLoader:
    """Puts state rows back into shards. Rows come in order of their keys, but need not."""

    def __init__(self, systems: Systems) -> None:
        self._systems = systems
        self.clock_bound_ms = 0
        self.peers = PeersRow()
        self.index_rows: dict[ShardName, int] = {}
        self.promises: list[tuple[bytes, bytes]] = []
        # Rows come in order of their keys: one of an entry mostly belongs to the shard of the one before.
        self._entry_head = b""
        self._entries: EntryTable | None = None

    def load_next(self, rows: StateRows) -> bool:
        """Takes rows if all of them are further entries of the same shard as the last one; most are.

        Raises:
            CorruptRecord: one does not begin like an entry, or they name one twice.
        """
        keys, contents = rows
        head = keys[0][:-8]
        if self._entries is None or head != self._entry_head or keys[-1][:-8] != head:
            return False
        # Then those between them are of this shard too, unless a damaged page has brought others.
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
        """Takes one row.

        Raises:
            CorruptRecord: this version writes no such row, or the data has another number of shards.
        """
        key, data = record.key, record.data
        try:
            if data is None:
                raise CodecError("a deleted row")
            if key == PEERS_KEY:
                self.peers = PeersRow.of(data)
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
        shard = self._systems.make(key[3:end].decode()).shard(key[end])
        if kind == PIECE_KIND:
            dot = shard.table.intern(key[end + 9 : -8]) << DOT_BITS | int.from_bytes(key[-8:], "big")
            shard.entries.restore_piece(int.from_bytes(key[end + 1 : end + 9], "big"), dot, data)
            return
        number = int.from_bytes(key[end + 1 :], "big")
        if kind == ENTRY_KIND:
            shard.entries.restore_row(number, data)
            self._entry_head, self._entries = key[:-8], shard.entries
            return
        reader = Reader(data, shard.table, size_bytes_max=64 * MESSAGE_BYTES_MAX)
        if kind == INDEX_KIND:
            self._load_index(shard, number, reader)
        elif kind == SHARD_KIND:
            shard.applied.update(reader.context())
            shard.known.update(reader.context())
            shard.low.update(reader.context())
        else:
            raise CodecError("unknown kind of row")
        reader.finish()

    def _load_index(self, shard: Shard, count: int, reader: Reader) -> None:
        for _ in range(reader.count()):
            first, last = _read_run(reader)
            shard.index.add(first >> DOT_BITS, first & N_MAX, last & N_MAX, reader.integer((1 << 32) - 1))
        for _ in range(reader.count()):
            shard.spans.add(*_read_run(reader))
        name = shard.system, shard.number
        self.index_rows[name] = max(self.index_rows.get(name, 0), count + 1)
