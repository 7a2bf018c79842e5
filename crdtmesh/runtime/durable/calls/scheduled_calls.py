"""The stored format of durable and delayed calls, and the heap of their due times.

A call is one replicated entry whose key contains its due time. The calls that a turn requests are hidden entries next
to its actor's state (`runtime.state.durable_calls`), and clients' calls are in the system `_mesh`. Every node keeps the
due times of all calls in a heap, which is filled from the keys at startup and costs nothing until the first call is
due. Cron schedules, projections and retention have a second heap, because they queue one key for several times.
"""

from collections.abc import Callable, Iterable, Iterator
from functools import lru_cache
from heapq import heappop, heappush
from typing import Any, Final

from msgpack import ExtType, unpackb

from crdtmesh.common.call_metadata import CALL_ID_METADATA
from crdtmesh.common.entry_keys import SCHEDULE_PREFIX
from crdtmesh.common.keyed_heap import KeyedHeap
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.scalars import pack_header, unpack_scalars
from crdtmesh.crdts.core.values import PlainValue, decode, encode, plain
from crdtmesh.replication.hidden import mesh_kinds
from crdtmesh.replication.outputs import EntryKey, EventRun
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.state.entries.durable_calls import is_block, is_outbox_call
from crdtmesh.replication.state.entries.packed_entry import PackedEntry
from crdtmesh.replication.state.entries.packing import single_time_in, single_write_in
from crdtmesh.replication.update import Update
from crdtmesh.runtime.address import ActorAddress, address_in
from crdtmesh.runtime.definition import MESH_SYSTEM
from crdtmesh.runtime.durable.messages.source import DurableMessages
from crdtmesh.runtime.durable.tasks.finished_tasks import FinishedTasks
from crdtmesh.runtime.durable.tasks.task import TIME_MS_MAX, ScheduledCall, due_time_of, time_of
from crdtmesh.runtime.state.durable_calls import CallKind, decode_details, mark_if_immediate

__all__ = ["RECHECK_NS", "ScheduledCall", "ScheduledCalls", "is_client_call", "schedule_in"]

_TYPE: Final = mesh_kinds.CLIENT_CALL.type_name

RECHECK_NS: Final = 5_000_000_000
"""The default delay of `ScheduledCalls.schedule_after`.

It runs on the monotonic clock, so setting the wall clock back does not extend it.
"""

SLICE: Final = 1_000
"""The most keys that are taken from the heap of due times in one loop iteration. Each takes about 10 µs."""

CLEARED_BYTES_MAX: Final = 1 << 20
"""The most payload bytes of tasks that are removed in one replication event.

Messages are stored in ORSets, and the operation that removes a message repeats the whole message, so a large batch must
be split.
"""

# The number of fields that `durable_calls.stored_call` writes before the `CallDetails`.
_CALL_FIELDS: Final = 6

_CALL_ID: Final = CALL_ID_METADATA.encode()
_KIND_CALL: Final = encode(CallKind.CALL.value)


class ScheduledCalls:
    """Reads and writes the durable and delayed calls in this node's replica, and keeps a heap of their due times.

    Args:
        run: identifies this lifetime of the node's process, which makes the keys of new calls unique.
        messages: lets `find` return durable messages too. If a retried message names an action that was renamed, `find`
            then also substitutes the new name.
    """

    def __init__(self, replica: Replica, run: str, messages: DurableMessages | None = None) -> None:
        self._messages = messages
        self._replica = replica
        self._run = run
        self._last = 0
        self._again: list[tuple[int, EntryKey]] = []
        self._due: list[tuple[int, EntryKey]] = []
        self._calls: KeyedHeap[EntryKey] = KeyedHeap()
        for key in self.stored():
            self.schedule_call(due_time_of(key), key)

    def stored(self) -> list[EntryKey]:
        """Returns the keys of all calls and jobs, without decoding them. Complexity: O(keys of the replica)."""
        return [*self._replica.keys(MESH_SYSTEM, SCHEDULE_PREFIX, _TYPE), *self._replica.outbox_calls()]

    def add(
        self, at_ms: int, call: PlainValue, *, wall_ms: int, now_ms: int, suffix: str = ""
    ) -> tuple[EntryKey, EventRun | None]:
        """Stores a call in the internal system `_mesh`. Returns its key, and the replication event that wrote it.

        Args:
            suffix: the call's ancestry, if it has one.
            at_ms: the due time, in Unix milliseconds.
            call: the value that `durable_calls.stored_call` returns.
            now_ms: the median of the voters' clocks.

        Raises:
            InvalidOperation: the call is larger than an entry may be; nothing was stored.
            ReplicationError: nothing was stored.
        """
        self._last += 1
        # The number is padded, because the calls of one millisecond run in the order of their keys.
        name = mark_if_immediate(f"{self._run}{self._last:08x}{suffix}", at_ms, now_ms=now_ms)
        key = EntryKey(MESH_SYSTEM, f"{SCHEDULE_PREFIX}{min(at_ms, TIME_MS_MAX):016x}\x1f{name}", _TYPE)
        result = self._replica.update(key, [Operation("set", (call,))], ticket=None, wall_ms=wall_ms)
        return key, result.event

    def schedule_call(self, at_ms: int, key: EntryKey) -> None:
        """Sets the one time at which `due` yields a call's key, by the median of the voters' clocks; 0 for at once."""
        # Calls without a delay get negative ranks, so that they are always due, and a backlog is yielded oldest first.
        self._calls.put(key, at_ms or min(0, time_of(key) - TIME_MS_MAX))

    def unschedule_call(self, key: EntryKey) -> None:
        """Drops the due time of a call that has run, or was cancelled or replaced."""
        self._calls.remove(key)

    def schedule_at(self, at_ms: int, key: EntryKey) -> None:
        """Schedules a key: `due` yields it once the median of the voters' clocks reaches `at_ms`."""
        heappush(self._due, (at_ms, key))

    def schedule_after(self, key: EntryKey, *, now_ns: int, after_ns: int = RECHECK_NS) -> None:
        """Schedules a key: `due` yields it after a pause on the monotonic clock."""
        heappush(self._again, (now_ns + after_ns, key))

    def recheck_times(self) -> dict[EntryKey, int]:
        """Returns, for each key that was passed to `schedule_after`, when it becomes due by the monotonic clock."""
        return {key: at_ns for at_ns, key in self._again}

    def due(self, *, now_ns: int, now_ms: int) -> Iterator[EntryKey]:
        """Removes and yields up to `SLICE` keys that are due, and the outbox calls of the last one's millisecond.

        A key that is also scheduled for later is yielded again then.
        """
        left = SLICE
        while left:
            calls = self._calls.pop_due(min(now_ms, self._due[0][0]) if self._due else now_ms, left)
            left -= len(calls) or 1
            if calls:
                yield from calls
                yield from self._pop_simultaneous(calls[-1])
                continue
            if self._due and self._due[0][0] <= now_ms:
                heap, now = self._due, now_ms
            elif self._again and self._again[0][0] <= now_ns:
                heap, now = self._again, now_ns
            else:
                return
            key = heappop(heap)[1]
            while heap and heap[0][1] == key and heap[0][0] <= now:
                heappop(heap)
            yield key

    def _pop_simultaneous(self, last: EntryKey) -> Iterator[EntryKey]:
        """Removes and yields the outbox calls that were requested in the same millisecond as `last`.

        Their keys do not show their order, so `CallQueue` needs them all before it hands out the first. Their number is
        bounded, because the calls of a millisecond were also written together, which took far longer.
        """
        if not is_outbox_call(last) or due_time_of(last):
            return
        rank = time_of(last) - TIME_MS_MAX
        while self._calls.next_due() == rank:
            yield from self._calls.pop_due(rank, SLICE)

    def next_ms(self) -> int | None:
        """Returns the earliest due time in Unix milliseconds, or None if nothing is scheduled."""
        rank = self._calls.next_due()
        call_ms = None if rank is None else max(0, rank)
        if not self._due:
            return call_ms
        other_ms, _ = self._due[0]
        return other_ms if call_ms is None else min(call_ms, other_ms)

    def next_ns(self) -> int | None:
        """Returns the earliest monotonic time that was set with `schedule_after`; None if there is none."""
        return self._again[0][0] if self._again else None

    def next_ns_except(self, is_left_out: Callable[[EntryKey], bool]) -> int | None:
        """Like `next_ns`, without some keys. Complexity: O(keys that were passed to `schedule_after`)."""
        return min([at_ns for at_ns, key in self._again if not is_left_out(key)], default=None)

    def find(self, key: EntryKey) -> ScheduledCall | None:
        """Returns the task under a key, or None if it was removed."""
        if is_block(key):
            return None if self._messages is None else self._messages.find(key)
        view = self._replica.peek(key)
        call = None if view is None else schedule_in(key, view.value())
        return call if call is None or self._messages is None else self._messages.redirected(call)

    def find_target(self, key: EntryKey) -> ScheduledCall | None:
        """Like `find`, but may leave out all of a call except its target, kind and call id.

        After a start, this is all that is needed of a backlog, and it takes a third of the time.
        """
        view = self._replica.peek(key)
        if not isinstance(view, PackedEntry) or is_block(key) or _CALL_ID in view.row:
            return self.find(key)
        written = single_write_in(view.row)
        fields = [] if written is None else _shallow_items(written[0])
        if len(fields) < _CALL_FIELDS:
            return self.find(key)
        actor, action, _, _, _, _, *details = fields
        is_plain = isinstance(action, str) and (not details or _is_of_kind_call(details[0]))
        target = _target_in(actor) if is_plain else None
        return self.find(key) if target is None else ScheduledCall(key, target, action, "", b"", {}, None)

    def write_time_of(self, key: EntryKey) -> int:
        """Returns the packed hybrid time at which an outbox call was first stored; 0 for any other call.

        That time increases with each write of a node, across shards and restarts.
        """
        view = self._replica.peek(key) if is_outbox_call(key) else None
        if view is None:
            return 0
        if isinstance(view, PackedEntry) and (packed := single_time_in(view.row)) is not None:
            return packed
        time, _, _ = min(view.store.values())
        return int(time)

    def clear(self, key: EntryKey, *, wall_ms: int) -> None:
        """Removes a task, if it is still stored.

        Raises:
            ReplicationError: nothing was changed.
        """
        if (task := self.find(key)) is not None:
            self.end([task], wall_ms=wall_ms)

    def end(
        self, tasks: Iterable[ScheduledCall], *, wall_ms: int, finished: FinishedTasks | None = None
    ) -> list[tuple[EntryKey, EventRun | None, list[ScheduledCall]]]:
        """Removes tasks in batches by shard. Returns (a key in the shard, replication event, tasks) for each batch.

        With `finished`, the tasks have succeeded, and the same events record that.

        Raises:
            ReplicationError: some of the tasks are still stored.
        """
        groups: dict[tuple[str, int, int], list[ScheduledCall]] = {}
        part = size_bytes = 0
        for task in tasks:
            size_bytes += len(task.payload)
            if size_bytes > CLEARED_BYTES_MAX:
                part, size_bytes = part + 1, len(task.payload)
            groups.setdefault((task.key.system, self._replica.shard_of(task.key), part), []).append(task)
        written: list[tuple[EntryKey, EventRun | None, list[ScheduledCall]]] = []
        for group in groups.values():
            parts: dict[EntryKey, list[Operation]] = {}
            for key, operations in [task.ending for task in group]:
                parts.setdefault(key, []).extend(operations)
            (key, first), *others = parts.items()
            records = [] if finished is None else finished.recording(group)
            result = self._replica.apply(Update(key, first, companions=[*others, *records]), wall_ms=wall_ms)
            written.append((key, result.event, group))
            if finished is not None and records:
                finished.read(records[0][0])  # a copy may be next, before the replica reports the change
        return written


@lru_cache(maxsize=64)
def _target_in(actor: Any) -> ActorAddress | None:
    return address_in(plain(actor))


def _is_of_kind_call(details: object) -> bool:
    """Whether undecoded `CallDetails` have the kind `CallKind.CALL`."""
    return isinstance(details, ExtType) and details.data.startswith(_KIND_CALL)


def _shallow_items(item: object) -> list[Any]:
    """Returns the items of an undecoded list, without decoding those that are containers; [] for a scalar."""
    if not isinstance(item, ExtType):
        return []
    try:  # a third of the time of `unpack_scalars`, for a call without details
        return list(unpackb(pack_header(_CALL_FIELDS) + item.data))
    except ValueError:
        return unpack_scalars(item.data)


def is_client_call(key: EntryKey) -> bool:
    """Whether an entry of the system `_mesh` is a call that `ScheduledCalls.add` has stored."""
    return key.type_name == _TYPE and key.key.startswith(SCHEDULE_PREFIX)


def schedule_in(key: EntryKey, value: Any) -> ScheduledCall | None:
    """Returns the call in an entry's value, or None if the value is not a call."""
    if isinstance(value, bytes):  # cron calls are stored encoded, because they are copied more often than read
        value = decode(value)
    if not isinstance(value, tuple | list):
        return None
    # The optional last field (`CallDetails`) is read separately, because with a starred name in the pattern, mypyc's
    # code would match only lists and not tuples.
    about = decode_details(value[_CALL_FIELDS] if len(value) > _CALL_FIELDS else None)
    match value[:_CALL_FIELDS]:
        case (
            (str(system), str(name), str(parent)),
            str(action),
            str(type_url),
            bytes(payload),
            dict(metadata),
            caller,
        ):
            texts = {str(label): str(text) for label, text in metadata.items()}
            actor = ActorAddress(system, name, parent)
            return ScheduledCall(key, actor, action, type_url, payload, texts, address_in(caller), about)
    return None
