"""Records that a task has succeeded, so that its other copies (`state.ancestry`) are discarded.

The record is written in the replication event that removes the task. A failure is not recorded, so a copy is never
discarded for work that must still run, and a record that is dropped too early can only repeat work. The cancellation of
a task is recorded too, under a pin of its own (`ScheduledCall.cancelled`). A record stays:

1. for a minute, and until each linked member has it;
2. while a copy or the task's parent can run;
3. until each parting (`absences`) has ended that lies between the start of the task's chain and the end of rules 1
   and 2, but at most `AGE_MS_MAX`.

Beyond `RECORDS_MAX`, the oldest records are dropped although they are needed.

    key      ANCHOR finished RUN NUMBER node          hidden; ANCHOR selects the shard of the tasks
    ORSet    TIME ANCESTRY ANCESTRY ..., ...          one *batch* for each replication event
"""

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import count
from typing import Final, NamedTuple

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import decode
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.hidden import companion_kinds
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.update import Part
from crdtmesh.runtime.durable.tasks.absences import AGE_MS_MAX, MARGIN_MS, Absences
from crdtmesh.runtime.durable.tasks.task import TIME_MS_MAX, ScheduledCall
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.model.phases import TimedTask
from crdtmesh.runtime.state.ancestry import PIN_BYTES, SIZE_BYTES, TIME_BYTES, Ancestry, ancestry_in, decoded
from crdtmesh.runtime.turns.deduplication.task_pins import pin_of

RECORDS_MAX: Final = 500_000
"""The most records of a mesh. That is a minute of 8,000 tasks per second, which rule 1 keeps."""

SLICE: Final = 1_000
"""The records that are swept, or indexed, in one loop iteration. Each takes up to 20 µs."""

_MARK: Final = companion_kinds.FINISHED_TASKS.mark
_TYPE: Final = companion_kinds.FINISHED_TASKS.type_name

# An entry gets no further batch once it has this many records, because its whole row is rewritten after a change.
_ENTRY_RECORDS: Final = 128

_SWEEP_NS: Final = 60_000_000_000
_SOON_NS: Final = 250_000_000
_REPORTED_NS: Final = 7 * 24 * 3_600_000_000_000


class Batch(NamedTuple):
    """The tasks whose success one replication event has recorded: when, and their encoded ancestries."""

    at_ms: int
    tasks: list[bytes]

    @property
    def born_ms(self) -> int:
        """The time of the oldest chain."""
        return int.from_bytes(min([each[-TIME_BYTES:] for each in self.tasks], default=b""), "big")


def batch_in(element: bytes) -> Batch:
    """Decodes an element of an entry. A malformed element has no tasks."""
    data = decode(element)
    if not isinstance(data, bytes) or len(data) % SIZE_BYTES != TIME_BYTES:
        return Batch(0, [])
    tasks = [data[start : start + SIZE_BYTES] for start in range(TIME_BYTES, len(data), SIZE_BYTES)]
    return Batch(int.from_bytes(data[:TIME_BYTES], "big"), tasks)


@dataclass(slots=True)
class _Entry:
    """The indexed batches of an entry. The two times are bounds, which a removal does not tighten."""

    elements: set[bytes] = field(default_factory=set)
    records: int = 0
    first_ms: int = TIME_MS_MAX
    last_born_ms: int = 0
    opened: dict[bytes, int] = field(default_factory=dict)
    """For the batches that only rule 3 keeps, the value of `Absences.opened` when that began."""


class FinishedTasks:
    """The records of all nodes. Each node sweeps those that it has written.

    Args:
        can_run: returns whether the work with a pin is stored, or may be.
    """

    def __init__(self, kernel: Kernel, can_run: Callable[[bytes], bool]) -> None:
        self._kernel = kernel
        self._replica = kernel.replica
        self._can_run = can_run
        self.absences = Absences(kernel)
        self._pins: Counter[bytes] = Counter()
        self._entries: dict[EntryKey, _Entry] = {}
        # The entry that this node is filling, by system and shard.
        self._open: dict[tuple[str, int], EntryKey] = {}
        self._numbers = count()
        # The changed entries that wait for `read_some`, and the records that the iteration at `_read_ns` has indexed.
        self._unread: dict[EntryKey, None] = {}
        self._read = 0
        self._read_ns = 0
        self._sweep: Iterator[int] | None = None
        self._dropped = 0
        self._dropped_ns = 0
        for key in kernel.replica.marked(_TYPE, _MARK):
            self.read(key)

    def __contains__(self, pin: bytes) -> bool:
        """Whether a copy of the task with this pin is known to have succeeded."""
        return pin in self._pins

    def __len__(self) -> int:
        """Returns the number of recorded tasks."""
        return len(self._pins)

    def recently_dropped(self) -> int:
        """Returns how many needed records a limit has made this node drop; 0 if it has dropped none for a week."""
        return self._dropped if self._kernel.now_ns < self._dropped_ns + _REPORTED_NS else 0

    def recording(self, tasks: Sequence[ScheduledCall]) -> list[Part]:
        """Returns the change that records the success of these tasks, which are in one shard."""
        left_ms = self.absences.left_ms()
        records = []
        for task in tasks:
            if (ancestry := task.ancestry) is not None:
                records.append(ancestry.encoded())
            if left_ms and ancestry_in(task.key.key) is None and 0 < (born_ms := task.born_ms(self._kernel)) <= left_ms:
                # The absent member may have made a dead letter of this task, before it noticed the partition.
                pin = pin_of(task.key)
                records.append(Ancestry(pin, pin, born_ms).encoded())
        return [self._adding(tasks[0].key, records)] if records else []

    def record_cancelled(self, tasks: Sequence[ScheduledCall]) -> None:
        """Records that the tasks with an ancestry among these are about to be cancelled or dropped.

        It is not for dead letters, which an operator may drop because their other copy is to run.

        Raises:
            ReplicationError: the node is read-only.
        """
        if records := [each.encoded() for task in tasks if (each := task.cancelled) is not None]:
            key, operations = self._adding(tasks[0].key, records)
            self._replica.update(key, operations, ticket=None, wall_ms=self._kernel.wall_ms)
            self.read(key)

    def _adding(self, task: EntryKey, records: list[bytes]) -> Part:
        batch = self._kernel.agreed_ms.to_bytes(TIME_BYTES, "big") + b"".join(records)
        return self._entry_beside(task), [Operation("add", (batch,))]

    def _entry_beside(self, task: EntryKey) -> EntryKey:
        replica, shard = self._replica, self._replica.shard_of(task)
        key = self._open.get((task.system, shard))
        if key not in self._entries or self._entries[key].records >= _ENTRY_RECORDS:
            anchor = next(name for name in map(str, count()) if replica.shard_of(EntryKey("", name, "")) == shard)
            name = f"{replica.replica_id.hex()}{next(self._numbers)} {self._kernel.placement.node}"
            key = self._open[task.system, shard] = EntryKey(task.system, f"{anchor}{_MARK}{name}", _TYPE)
        return key

    def changed(self, key: EntryKey) -> None:
        """Handles a change of an entry of records."""
        if self._read_ns != self._kernel.now_ns:
            self._read, self._read_ns = 0, self._kernel.now_ns
        if self._read < SLICE:
            self.read(key)
        else:  # a shard transfer reports all its hidden entries at once
            self._unread[key] = None

    @property
    def has_unread(self) -> bool:
        """Whether records wait for `read_some`. Until then, any task with copies may have succeeded."""
        return bool(self._unread)

    def read_some(self) -> None:
        """Indexes a slice of the waiting records."""
        self._read = 0
        while self._unread and self._read < SLICE:
            self.read(self._unread.popitem()[0])

    def read(self, key: EntryKey) -> None:
        """Brings the index of an entry up to date."""
        view = self._replica.read(key)
        elements = set() if view is None else set(view.store.keys)
        entry = self._entries.pop(key, None) or _Entry()
        for element in elements - entry.elements:
            self._index(entry, batch_in(element))
        for element in entry.elements - elements:
            self._unindex(entry, batch_in(element))
            entry.opened.pop(element, None)
        if elements:
            entry.elements = elements
            self._entries[key] = entry
            self._kernel.timers.arm_by(TimedTask.FINISHED, self._kernel.now_ns + _SWEEP_NS)

    def _index(self, entry: _Entry, batch: Batch) -> None:
        self._read += len(batch.tasks)
        entry.records += len(batch.tasks)
        entry.first_ms = min(entry.first_ms, batch.at_ms)
        entry.last_born_ms = max(entry.last_born_ms, batch.born_ms)
        self._pins.update([each[:PIN_BYTES] for each in batch.tasks])

    def _unindex(self, entry: _Entry, batch: Batch) -> None:
        self._read += len(batch.tasks)
        entry.records -= len(batch.tasks)
        for each in batch.tasks:
            pin = each[:PIN_BYTES]
            if others := self._pins.pop(pin) - 1:
                self._pins[pin] = others

    # --- the sweep

    def tick(self, *, now_ns: int) -> None:
        """Begins or continues a sweep."""
        self.absences.exchange()
        if self._sweep is None:
            if not self._entries:
                return
            self._sweep = self._swept()
        if not self._kernel.lease.may_run_own_work:  # all work would count as open
            return
        budget = SLICE
        for cost in self._sweep:
            budget -= cost
            if budget <= 0:
                return
        self._sweep = None

    def next_ns(self) -> int | None:
        """Returns when to call `tick` next, or None."""
        now_ns = self._kernel.now_ns
        if self._sweep is None:
            return now_ns + _SWEEP_NS if self._entries else None
        return now_ns if self._kernel.lease.may_run_own_work else now_ns + _SOON_NS

    def _swept(self) -> Iterator[int]:
        """Drops the records that are no longer needed, and then any beyond the limit. Yields costs, in records."""
        self.absences.advance()
        others, is_full = self.absences.other_members(), len(self) > RECORDS_MAX
        for key, entry in list(self._entries.items()):
            # The limits must hold even if the writer is absent.
            if is_full or self._is_too_old(entry.first_ms) or key.key.partition(" ")[2] not in others:
                yield self._drop_unneeded(key, entry)
        if len(self) <= RECORDS_MAX:
            return
        for _, key in sorted([(entry.first_ms, key) for key, entry in self._entries.items()]):
            if len(self) > RECORDS_MAX and key in self._entries:
                records = self._entries[key].records
                self._drop(key, [Operation("clear")], needed=records)
                yield records

    def _drop_unneeded(self, key: EntryKey, entry: _Entry) -> int:
        """Applies the three rules to an entry. Returns the cost."""
        absences, now_ms = self.absences, self._kernel.agreed_ms
        is_waiting = len(entry.opened) == len(entry.elements) and not self._is_too_old(entry.first_ms)
        if is_waiting and entry.last_born_ms <= absences.parted_ms(min(entry.opened.values(), default=0)):
            return 1
        cost, needed = entry.records, 0
        removals = []
        is_shared = self._replica.is_set_at(key, absences.linked_writers())
        for element in sorted(entry.elements):
            batch = batch_in(element)
            if now_ms < batch.at_ms + MARGIN_MS or not (is_shared or self._is_too_old(batch.at_ms)):
                continue
            if any(self._can_run(each.pin) or self._can_run(each.parent) for each in map(decoded, batch.tasks)):
                entry.opened.pop(element, None)
                continue
            is_awaited = batch.born_ms <= absences.parted_ms(entry.opened.setdefault(element, absences.opened))
            if not is_awaited or self._is_too_old(batch.at_ms):
                removals.append(Operation("remove", (decode(element),)))
                needed += len(batch.tasks) if is_awaited else 0
        if removals:
            self._drop(key, removals, needed=needed)
        return cost

    def _is_too_old(self, at_ms: int) -> bool:
        return at_ms + AGE_MS_MAX <= self._kernel.removal_ms

    def _drop(self, key: EntryKey, removals: list[Operation], *, needed: int) -> None:
        with suppress(ReplicationError):  # the node is read-only, and the next sweep tries again
            self._replica.update(key, removals, ticket=None, wall_ms=self._kernel.wall_ms)
            self.read(key)
            if needed:
                self._dropped = self.recently_dropped() + needed
                self._dropped_ns = self._kernel.now_ns
