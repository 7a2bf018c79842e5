"""Scheduled calls: replicated state, so that a call for later outlives its node and a restart of all nodes.

A schedule is one entry, whose name begins with its time. The schedules of a turn lie beside the state that it left
(`runtime.state.durable_calls`). Those of clients, and of actors without a state, lie in the system `_mesh`. Every node
keeps the times of all in a heap, which is filled from the state at the start and costs nothing until the first is due.
Then the owner of the actor makes the call, by the same rendezvous hash that places actors, and clears the entry when
the call has ended; so it is made once while the nodes' views agree, and at least once otherwise. Where nobody offers
the actor it stays, and is looked at again.
"""

from collections.abc import Iterable, Iterator
from heapq import heapify, heappop, heappush
from typing import Any, Final, NamedTuple

from crdtmesh.crdts.core.clock import DRIFT_MS_MAX
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue, decode
from crdtmesh.crdts.registers.register_lww import LWW_REGISTER
from crdtmesh.replication.outputs import EntryKey, EventRun
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.state.durable_calls import CALLS_MARK, is_block
from crdtmesh.replication.update import Part, Update
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import MESH_SYSTEM
from crdtmesh.runtime.durable.durable_messages import DurableMessages, PendingMessage
from crdtmesh.runtime.state.durable_calls import ANSWERS, ASKED_NOTE, NOTHING, CallDetails, CallKind, about_in, plain

PREFIX: Final = "schedule\x1f"
_TYPE: Final = "LWWRegister"

# A call that is due so soon after it was written was asked for at once: the two are read from the clock one by one.
_AT_ONCE_MS: Final = 1_000

# Times above this can't be written with 16 hexadecimal digits; it is half a billion years away.
TIME_MS_MAX: Final = (1 << 63) - 1

# How often one that is overdue is looked at again by nodes that are not to make it: its owner may have died with it. By
# the monotonic clock: a wall clock that was an hour ahead, and is put right, must not put this off by an hour.
RECHECK_NS: Final = 5_000_000_000

# Of messages there may be hundreds of thousands, and the oldest show what is wrong.
LISTED_MAX: Final = 1_000

# Looked at in one loop turn. One costs about 10 µs (a read and a few hashes), so a slice takes 10 ms.
SLICE: Final = 1_000

# Of the calls that one event clears: a message is taken away by naming all of it.
CLEARED_BYTES_MAX: Final = 1 << 20

# The fields that `kept_calls.plain` writes before the `CallDetails` of a call.
_CALL_FIELDS: Final = 6


class ScheduledCall(NamedTuple):
    """A call to be made."""

    key: EntryKey
    actor: ActorAddress
    action: str
    type_url: str
    payload: bytes
    metadata: dict[str, str]
    caller: ActorAddress | None
    about: CallDetails = NOTHING
    removal: Part | None = None

    @property
    def ending(self) -> Part:
        """The change that takes it out of the waiting calls; of a message, which has no entry, the `removal`."""
        return (self.key, [Operation("clear")]) if self.removal is None else self.removal

    @property
    def at_ms(self) -> int:
        """When it is due, in Unix milliseconds."""
        return _time_of(self.key)

    @property
    def asked_ms(self) -> int:
        """The same for people, also of one that is due by every clock."""
        asked_ms = self.about.notes.get(ASKED_NOTE)
        return asked_ms if isinstance(asked_ms, int) else self.at_ms

    @property
    def value(self) -> PlainValue:
        """The value of its entry."""
        return plain(self.actor, self.action, self.type_url, self.payload, self.metadata, self.caller, self.about)


class ScheduledCalls:
    """All schedules that this node knows.

    Args of the constructor:
        replica: where they are kept.
        run: names this run of this node; no other has it.
        messages: that are kept.

    Attributes:
        found: those that were on disk at the start.
    """

    def __init__(self, replica: Replica, run: str, messages: DurableMessages | None = None) -> None:
        self._messages = messages
        self._replica = replica
        self._run = run
        self._last = 0
        self._again: list[tuple[int, EntryKey]] = []
        own = (key for key in replica.keys(MESH_SYSTEM, PREFIX) if key.type_name == _TYPE)
        self._due = [(_time_of(key), key) for key in (*own, *replica.kept_calls())]
        heapify(self._due)
        self.found = {key for _, key in self._due}

    def add(self, at_ms: int, call: PlainValue, *, wall_ms: int) -> tuple[EntryKey, EventRun | None]:
        """Keeps a call for later.

        Args:
            at_ms: when it is due, in Unix milliseconds.
            call: the value that `kept_calls.plain` makes of the call and its `CallDetails`.

        Returns:
            Its entry, and the event that made it; acknowledge it behind that.

        Raises:
            InvalidOperation: it is larger than an entry may be; nothing was kept.
            ReplicationError: nothing was kept.
        """
        self._last += 1
        key = EntryKey(MESH_SYSTEM, f"{PREFIX}{min(at_ms, TIME_MS_MAX):016x}\x1f{self._run}{self._last:x}", _TYPE)
        result = self._replica.update(key, [Operation("set", (call,))], ticket=None, wall_ms=wall_ms)
        return key, result.event

    def changed(self, key: EntryKey, *, wall_ms: int) -> None:
        """An entry of the system `_mesh` changed; a new schedule is noted."""
        if key.type_name == _TYPE and key.key.startswith(PREFIX):
            self.kept(key, wall_ms=wall_ms)

    def kept(self, key: EntryKey, *, wall_ms: int) -> bool:
        """A schedule is new, or was cleared; whether it is due before all others.

        One that was due when it was written is due now, also where the clock of its writer is minutes ahead.
        """
        if self._replica.peek(key) is None:
            return False  # cleared: nobody has to look at it again
        at_ms = _time_of(key)
        if at_ms > wall_ms + DRIFT_MS_MAX:
            view = self._replica.read(key)
            stamp = None if view is None else LWW_REGISTER.stamp(view.store)
            if stamp is not None and at_ms <= stamp.physical_ms + _AT_ONCE_MS:
                at_ms = wall_ms
        self.note(at_ms, key)
        return self._due[0][1] == key

    def note(self, at_ms: int, key: EntryKey) -> None:
        """Something under a key is due at a time."""
        heappush(self._due, (at_ms, key))

    def clear(self, key: EntryKey, *, wall_ms: int) -> None:
        """Nobody is to make a call.

        Raises:
            ReplicationError: it will be made.
        """
        if (schedule := self.find(key)) is not None:
            self.end([schedule], wall_ms=wall_ms)

    def end(self, made: Iterable[ScheduledCall], *, wall_ms: int) -> None:
        """These calls were made: those that lie in one shard are cleared by one event.

        Raises:
            ReplicationError: the rest of them will be made again.
        """
        some: list[ScheduledCall] = []
        size_bytes = 0
        for each in made:
            if some and size_bytes + len(each.payload) > CLEARED_BYTES_MAX:
                self._end(some, wall_ms)
                some, size_bytes = [], 0
            some.append(each)
            size_bytes += len(each.payload)
        self._end(some, wall_ms)

    def _end(self, made: Iterable[ScheduledCall], wall_ms: int) -> None:
        shards: dict[tuple[str, int], dict[EntryKey, list[Operation]]] = {}
        for key, operations in (schedule.ending for schedule in made):
            shard = shards.setdefault((key.system, self._replica.shard_of(key)), {})
            shard.setdefault(key, []).extend(operations)
        for parts in shards.values():
            (key, operations), *others = parts.items()
            self._replica.apply(Update(key, operations, beside=others), wall_ms=wall_ms)

    def again(self, key: EntryKey, *, now_ns: int, after_ns: int = RECHECK_NS) -> None:
        """The call is not for this node now, or could not be made: it is looked at again later."""
        heappush(self._again, (now_ns + after_ns, key))

    def hurry(self, keys: set[EntryKey], *, now_ns: int) -> None:
        """These calls, which were put off, are looked at now. Complexity: O(calls that were put off)."""
        self._again = [(min(at_ns, now_ns) if key in keys else at_ns, key) for at_ns, key in self._again]
        heapify(self._again)

    def tried_again(self) -> dict[EntryKey, int]:
        """When each of those is looked at again, by the monotonic clock."""
        return {key: at_ns for at_ns, key in self._again}

    def due(self, most: int, *, now_ns: int, wall_ms: int) -> Iterator[EntryKey]:
        """The keys of the schedules that are due, `most` at most and no more than a slice; each leaves its heap."""
        for _ in range(min(SLICE, most)):
            if self._due and self._due[0][0] <= wall_ms:
                heap = self._due
            elif self._again and self._again[0][0] <= now_ns:
                heap = self._again
            else:
                return
            key = heappop(heap)[1]
            while heap and heap[0][1] == key:
                heappop(heap)
            yield key

    def all(self) -> list[tuple[int, EntryKey]]:
        """All that are kept, each with its time; of messages the oldest. Complexity: O(calls)."""
        own = (key for key in self._replica.keys(MESH_SYSTEM, PREFIX) if key.type_name == _TYPE)
        kept = (key for key in (*own, *self._replica.kept_calls()) if self._replica.read(key) is not None)
        messages = [] if self._messages is None else self._messages.keys(LISTED_MAX)
        return [*((_time_of(key), key) for key in kept), *messages]

    def find(self, key: EntryKey) -> ScheduledCall | None:
        """The schedule under a key; None when it was cleared."""
        if is_block(key):
            message = None if self._messages is None else self._messages.find(key)
            return None if message is None else call_of(message)
        view = self._replica.read(key)
        return None if view is None else schedule_in(key, view.value())

    def next_ms(self) -> int | None:
        """The time of the next one, in Unix milliseconds."""
        return self._due[0][0] if self._due else None

    def next_ns(self) -> int | None:
        """When one is to be looked at again, by the monotonic clock."""
        return self._again[0][0] if self._again else None


def _time_of(key: EntryKey) -> int:
    name = key.key.partition(CALLS_MARK)[2] or key.key.removeprefix(PREFIX)
    try:
        return int(name[:16], 16)
    except ValueError:
        return TIME_MS_MAX


def call_of(waiting: PendingMessage) -> ScheduledCall:
    """The call that a kept message is."""
    _, _, type_url, payload, publisher, answers = message = waiting.message
    about = CallDetails(CallKind.MESSAGE, notes={ANSWERS: answers} if answers else {})
    return ScheduledCall(
        waiting.key, *waiting.group, type_url, payload, message.metadata, publisher, about, waiting.removal
    )


def schedule_in(key: EntryKey, value: Any) -> ScheduledCall | None:
    """The schedule in an entry; None when it was cleared, or is none that we wrote."""
    if isinstance(value, bytes):  # that of a tick, which is copied more often than it is read
        value = decode(value)
    if not isinstance(value, tuple | list):
        return None
    # No `*about` in the pattern: compiled, that takes lists alone. Calls of earlier releases say nothing of their kind.
    about = about_in(value[_CALL_FIELDS] if len(value) > _CALL_FIELDS else None)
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
            return ScheduledCall(key, actor, action, type_url, payload, texts, _caller(caller), about)
    return None


def _caller(value: Any) -> ActorAddress | None:
    match value:
        case (str(system), str(name), str(parent)):
            return ActorAddress(system, name, parent)
    return None
