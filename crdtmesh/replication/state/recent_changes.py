"""Recent changes of entries: the values before and after each, for `crdtmesh explain`.

Values are worked out when they are asked for. Of a change its delta is kept, which is immutable, and of an entry one
copy of its store, as it was before the first of its deltas. Joining these again gives the values in between.

    copy of the store   {milk}
    deltas              add eggs, remove milk, add tea
    told                {milk} > {milk, eggs} > {eggs} > {eggs, tea}

All entries share one room. It has two halves: changes are noted in the younger one, and when that is full the older one
is forgotten whole. So no change pays for a search for the oldest. Memory only: a node begins anew at each start.
"""

from itertools import pairwise
from typing import Any, Final, NamedTuple

from crdtmesh.crdts.core.base import Delta
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import DOT_BITS, Dot
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.replication.agreement.registers import value_of
from crdtmesh.replication.options import CHANGES_BYTES_MAX, ENTRY_BYTES_SOFT, OFFLOAD_BYTES_MIN
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entry import Entry
from crdtmesh.replication.state.entry_sizes import length_of, measure
from crdtmesh.replication.state.events import AnyDelta, AnyType
from crdtmesh.replication.state.operation_ids import SEPARATOR

# Of one entry, before a copy is taken anew: the last 128 to 256 changes of a busy one are kept, and the room is not
# filled by it alone.
CHANGES_PER_COPY: Final = 128

# Beside its payload: a delta, its context and store, and the row that names them.
_CHANGE_BYTES: Final = 650

# A smaller store is copied without counting. Of larger ones so many bytes are copied in a millisecond, on average: less
# than a hundredth of the time, whatever is updated. Of others only writers and times are kept.
_COPIED_FREELY_BYTES: Final = 1_024
_COPIED_PER_MS: Final = 1_000
_CREDIT_MAX: Final = 1_000_000

# Values that are worked out for one answer: some 20 ms.
_READ_BYTES_MAX: Final = 2 * 1024 * 1024


class Reading(NamedTuple):
    """The value of an entry at some time."""

    value: PlainValue


class EntryChange(NamedTuple):
    """One change of an entry.

    Attributes:
        at_ms: when it came to this replica, in milliseconds since 1970.
        replica_ids: that made it; several where a repair brought missed events.
        cause: why this replica made it; None if it is not known, and for changes by others.
        is_known: whether `before` and `after` are known.
        before, after: None where there was no entry.
    """

    at_ms: int
    replica_ids: tuple[bytes, ...]
    cause: Any
    is_known: bool
    before: Reading | None
    after: Reading | None


class _Change(NamedTuple):
    at_ms: int
    first: Dot
    cause: Any
    version: int
    delta: AnyDelta


class _Log:
    """Changes of one entry behind a copy of its store.

    Attributes:
        store, context: of the copy to which the changes are joined, in turn; None when it could not be afforded.
        changes: in order: plain tuples with the fields of `_Change`.
        earlier: the log before this one in the same half, without another one behind it.
        size_bytes: its memory, about, without the earlier one.
        is_open: further changes are noted here.
    """

    __slots__ = ("changes", "context", "data_type", "earlier", "is_open", "size_bytes", "store")

    def __init__(self, data_type: AnyType, store: Any, context: CausalContext | None, earlier: "_Log | None") -> None:
        self.data_type = data_type
        self.store = store
        self.context = context
        self.earlier = earlier
        self.changes: list[tuple[int, Dot, object, int, AnyDelta]] = []
        self.size_bytes = _CHANGE_BYTES
        self.is_open = True

    @property
    def value_bytes(self) -> int:
        """The size of the longest value that the entry can have had, roughly."""
        return self.size_bytes - _CHANGE_BYTES * len(self.changes)


class RecentChanges:
    """The last changes of all entries of a replica.

    Args:
        bytes_max: the memory that they may take, about.

    Attributes:
        is_on: whether changes are noted; not while the log of a start is applied again.
        at_ms: wall clock of the change under way.
        size_bytes: of each of its deltas, about.
        cause: of the change, in any form that the replica's holder understands. The code that sets it resets it.
    """

    def __init__(self, bytes_max: int = CHANGES_BYTES_MAX) -> None:
        self.is_on = True
        self.at_ms = 0
        self.size_bytes = 0
        self.cause: object = None
        self._half_bytes_max = bytes_max // 2
        self._younger: dict[EntryKey, _Log] = {}
        self._older: dict[EntryKey, _Log] = {}
        self._younger_bytes = 0
        self._credit = _CREDIT_MAX
        self._credited_ms = 0

    def note(self, entry: Entry, known: CausalContext, first: Dot, delta: AnyDelta) -> None:
        """A delta is about to be joined with an entry. Complexity: O(1), amortised.

        Args:
            entry: as it is before.
            known: the context that it is joined under.
            first: the first dot of the event; 0 when the delta is of a repair.
            delta: stays as it is.
        """
        log: _Log | None = entry.changes
        if log is None or not log.is_open:
            if not self.is_on or SEPARATOR in entry.name.key:
                return
            log = self._begin(entry, known)
        changes, size_bytes = log.changes, _CHANGE_BYTES
        if log.context is None:  # the value can't be told, and to free a long delta takes long
            delta = Delta(None, delta.context)
        else:
            size_bytes += self.size_bytes
        changes.append((self.at_ms, first, self.cause, entry.version, delta))
        log.size_bytes += size_bytes
        self._younger_bytes += size_bytes
        if len(changes) == CHANGES_PER_COPY:
            log.is_open = False
        if self._younger_bytes > self._half_bytes_max:
            self._turn_over()

    def forget(self, key: EntryKey) -> None:
        """The entry was replaced by a state that no delta led to."""
        self._older.pop(key, None)
        log = self._younger.pop(key, None)
        if log is not None:
            log.is_open = False
            self._younger_bytes -= log.size_bytes + (log.earlier.size_bytes if log.earlier is not None else 0)

    def _turn_over(self) -> None:
        for log in self._younger.values():
            log.is_open = False
        self._older, self._younger, self._younger_bytes = self._younger, {}, 0

    def _begin(self, entry: Entry, known: CausalContext) -> _Log:
        before = self._younger.get(entry.key)
        if before is not None and before.earlier is not None:
            self._younger_bytes -= before.earlier.size_bytes
            before.earlier = None
        if self._is_affordable(entry, known):
            log = _Log(entry.data_type, entry.data_type.copy(entry.store), known.copy(), before)
            log.size_bytes += entry.size_bytes
        else:
            log = _Log(entry.data_type, None, None, before)
        self._younger_bytes += log.size_bytes
        self._younger[entry.key] = entry.changes = log
        return log

    def _is_affordable(self, entry: Entry, known: CausalContext) -> bool:
        if self.size_bytes > ENTRY_BYTES_SOFT:
            return False
        if entry.size_bytes <= _COPIED_FREELY_BYTES:
            return True
        self._credit = min(_CREDIT_MAX, self._credit + max(0, self.at_ms - self._credited_ms) * _COPIED_PER_MS)
        self._credited_ms = self.at_ms
        if self._credit <= 0 or entry.size_bytes > ENTRY_BYTES_SOFT:
            return False
        if length_of(entry) > OFFLOAD_BYTES_MIN:  # to measure it takes longer than to copy it
            self._credit -= entry.size_bytes
            return True
        # The known size is a sum of estimates, that of the update under way included.
        self._credit -= measure(entry, known.table)
        entry.size_bytes += self.size_bytes
        return True

    # --- questions

    def of(self, key: EntryKey, version: int, count: int) -> list[EntryChange]:
        """The last changes of an entry, oldest first.

        Args:
            version: of the entry, as it is.
            count: at most so many; fewer of a large one.

        Complexity: O(entry) for each.
        """
        logs = [
            log
            for latest in (self._older.get(key), self._younger.get(key))
            if latest is not None
            for log in (latest.earlier, latest)
            if log is not None
        ]
        if not logs:
            return []
        versions = [change[3] for log in logs for change in log.changes] + [version]
        # Changes that left the value as it was are joined, and not told.
        are_told = [before != after for before, after in pairwise(versions)]
        count = min(count, _READ_BYTES_MAX // max(log.value_bytes for log in logs) or 1, sum(are_told))
        skipped = sum(are_told) - count
        found: list[EntryChange] = []
        at = 0
        for log in logs:
            replay = _Replay(log)
            for row in log.changes:
                if are_told[at] and skipped:
                    skipped -= 1
                    replay.join(row[4])
                elif are_told[at]:
                    found.append(replay.tell(_Change(*row)))
                else:
                    replay.join(row[4])
                at += 1
        return found


class _Replay:
    """Joins the deltas of a log again."""

    def __init__(self, log: _Log) -> None:
        self._type = log.data_type
        self._is_known = log.context is not None
        self._store = None if log.context is None else log.data_type.copy(log.store)
        self._context = None if log.context is None else log.context.copy()

    def join(self, delta: AnyDelta) -> None:
        """Joins a change that is not told."""
        if self._context is not None:
            self._store, _ = self._type.absorb(self._store, self._context, delta)
            self._context.update(delta.context)

    def tell(self, change: _Change) -> EntryChange:
        """Joins a change, and tells it with the values before and after."""
        before, dots = self._reading(), self._dots()
        self.join(change.delta)
        table = change.delta.context.table
        writers = {change.first >> DOT_BITS} if change.first else {dot >> DOT_BITS for dot in self._dots() - dots}
        ids = tuple(sorted(table.id_of(writer) for writer in writers))
        return EntryChange(change.at_ms, ids, change.cause, self._is_known, before, self._reading())

    def _reading(self) -> Reading | None:
        is_there = self._is_known and not self._type.is_bottom(self._store)
        return Reading(value_of(self._type, self._store)) if is_there else None

    def _dots(self) -> set[Dot]:
        return set(self._type.dots(self._store)) if self._is_known else set()
