"""Cron schedules: calls that are made again and again, at the times of an expression, once in the mesh.

A schedule is a value that all voters agree on, and so is how far it is (`ticks`). The owner of a book *takes* the ticks
that are due: one write notes them, and leaves their calls (`runtime.state.durable_calls`). The consequences:

- The smaller side of a cut can't write, so it runs none, and says so.
- An owner that stops after the write has left both the calls and the times of the next ticks, for the next owner.
- Of ticks that nobody took in time the latest is; one whose predecessor's call is still under way leaves none.

A schedule is known by its actor, action, expression and zone, so ten hosts that declare it have one. The owner makes
the schedules of its definition, and ends those that the definition has no more. Where nobody offers the actor, a
declared one ends after a day.

`scheduled_calls` has the times, and `scheduler` drives this.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from hashlib import blake2b
from typing import Final, NamedTuple

from crdtmesh.common.call_metadata import TICK_METADATA
from crdtmesh.common.cron_times import CronInvalid, CronTimes, parse_cron
from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.durable_calls import beside
from crdtmesh.replication.update import Update
from crdtmesh.runtime.address import ActorAddress, state_key
from crdtmesh.runtime.definition import OPAQUE_TYPE, ActorDefinition
from crdtmesh.runtime.durable.cron_progress import (
    CRON_MARK,
    NO_PROGRESS,
    CronProgress,
    actor_of,
    book_of,
    is_book,
    keeper_of,
    name_in_book,
    read_book,
    tick_name,
    written_book,
)
from crdtmesh.runtime.durable.scheduled_calls import ScheduledCalls
from crdtmesh.runtime.events import OneWayCallFailed
from crdtmesh.runtime.messages import NOOP_URL, STATE_UNCHANGED, CallFailure
from crdtmesh.runtime.messaging.workflow_runner import WorkflowRunner
from crdtmesh.runtime.registry.kernel import Kernel
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.runtime.state.durable_calls import CallDetails, CallKind, DurableCall, place_of, plain
from crdtmesh.runtime.state.linearizable_registers import found_in

# Books whose ticks are taken at once, and what one write takes. Each is two rounds to the voters, and its calls follow;
# the node answers others in between.
BUCKETS_IN_FLIGHT_MAX: Final = 4
TICKS_MAX: Final = 32
TICKS_BYTES_MAX: Final = 256 << 10

# A write that no majority has confirmed by then is tried again, unless its time was taken meanwhile.
CLAIM_TIMEOUT_MS: Final = 5_000

# As long as a call waits for an action that its owner does not have yet: a rolling upgrade is over by then.
ORPHAN_TIMEOUT_NS: Final = 24 * 3_600_000_000_000

_NAME_BYTES: Final = 12


class CronSchedule(NamedTuple):
    """One schedule, as it is agreed on.

    Attributes:
        actor, action, type_url, payload, metadata: of the call.
        times: the cron expression and its zone.
        by: the name of the caller that made it; empty for one that its actor declares.
        last_ms: when the schedule was made or, of one that `CronSchedules` gives, the latest tick that was taken since;
            in Unix milliseconds.
    """

    actor: ActorAddress
    action: str
    times: CronTimes
    type_url: str = NOOP_URL
    payload: bytes = b""
    metadata: Mapping[str, str] = {}
    by: str = ""
    last_ms: int = 0

    @property
    def key(self) -> EntryKey:
        """The entry that holds the schedule."""
        named = "\0".join((self.action, *self.times))
        name = blake2b(named.encode(), digest_size=_NAME_BYTES).hexdigest()
        return EntryKey(self.actor.system, f"{state_key(self.actor)}{CRON_MARK}{name}", OPAQUE_TYPE)

    @property
    def value(self) -> bytes:
        """The bytes that `schedule_from` reads. Agreed values are compared and copied, which bytes are made for."""
        return values.encode(
            [
                *([*self.actor], self.action, [*self.times], self.type_url, self.payload, {**self.metadata}),
                *(self.by, self.last_ms),
            ]
        )

    def calls_like(self, other: "CronSchedule") -> bool:
        """Returns whether another schedule passes the same argument. Metadata is ignored, as it may hold a trace id."""
        return (self.type_url, self.payload) == (other.type_url, other.payload)

    def next_ms(self) -> int | None:
        """The tick after the latest one."""
        return self.times.after(self.last_ms)

    def call(self, tick_ms: int) -> DurableCall:
        """The call that a tick leaves."""
        name = tick_name(self.key, tick_ms)
        metadata = {**self.metadata, OPERATION_METADATA: name, TICK_METADATA: self.times.text(tick_ms)}
        about = CallDetails(CallKind.SCHEDULE, self.by)
        call = plain(self.actor, self.action, self.type_url, self.payload, metadata, self.actor, about)
        return DurableCall(tick_ms, name, values.encode(call))


class _CachedSchedule:
    """A schedule as this node last saw it.

    Attributes:
        schedule: decoded from these bytes, with its latest tick.
        due_ms: its next tick.
    """

    __slots__ = ("due_ms", "schedule", "value")

    def __init__(self, value: bytes, schedule: CronSchedule, due_ms: int) -> None:
        self.value = value
        self.schedule = schedule
        self.due_ms = due_ms


class _Bucket:
    """A book as this node last saw it.

    Attributes:
        taken: the latest ticks that the book has, by the names of schedules in it.
        schedules: the keys of the schedules that there are.
        ended: the latest ticks of schedules that have ended, which may leave the book.
        due: the keys of schedules whose ticks are to be taken. A dict for its order.
    """

    __slots__ = ("due", "ended", "schedules", "taken")

    def __init__(self) -> None:
        self.taken: dict[bytes, CronProgress] = {}
        self.schedules: dict[bytes, EntryKey] = {}
        self.ended: dict[bytes, CronProgress] = {}
        self.due: dict[EntryKey, None] = {}


def is_cron(key: EntryKey) -> bool:
    """Whether an entry is a schedule, or a book of some. Complexity: O(1) for entries of other types."""
    return key.type_name == OPAQUE_TYPE and CRON_MARK in key.key


def schedule_from(value: bytes) -> CronSchedule | None:
    """The schedule that an entry holds; None for one that this version can't read."""
    match values.decode(value):
        case (
            (str(system), str(name), str(parent)),
            str(action),
            (str(expression), str(zone)),
            str(type_url),
            bytes(payload),
            Mapping() as metadata,
            str(by),
            int(last_ms),
        ):
            actor = ActorAddress(system, name, parent)
            texts = {str(label): str(text) for label, text in metadata.items()}
            try:
                times = parse_cron(expression, zone)
            except CronInvalid:
                return None
            return CronSchedule(actor, action, times, type_url, payload, texts, by, last_ms)
    return None


class CronSchedules:
    """All schedules, and the ticks that this node takes.

    Args of the constructor:
        schedules: has the times, and the calls that ticks have left.
        workflows: changes the values that all voters agree on.
        owns: whether an actor is this node's to call.
        is_offered: whether any node has a host for it.
    """

    def __init__(
        self,
        kernel: Kernel,
        schedules: ScheduledCalls,
        workflows: WorkflowRunner,
        *,
        owns: Callable[[ActorAddress], bool],
        is_offered: Callable[[ActorAddress], bool],
    ) -> None:
        self._kernel = kernel
        self._schedules = schedules
        self._workflows = workflows
        self._owns = owns
        self._is_offered = is_offered
        self._known: dict[ActorAddress, dict[EntryKey, _CachedSchedule]] = {}
        self._books: dict[EntryKey, _Bucket] = {}
        # Books that have something to be taken or moved out, in order, and those that this node writes now.
        self._ready: dict[EntryKey, None] = {}
        self._taking: set[EntryKey] = set()
        # Schedules that this node makes, changes or ends now.
        self._changing: set[EntryKey] = set()
        self._unoffered_ns: dict[EntryKey, int] = {}
        # Schedules that this node has declared, and no majority has confirmed yet.
        self._declared: dict[EntryKey, CronSchedule] = {}
        self.problems: dict[EntryKey, str] = {}
        for key in kernel.replica.marked(OPAQUE_TYPE, CRON_MARK):
            self.changed(key)

    def __iter__(self) -> Iterator[CronSchedule]:
        """All schedules, by actor."""
        return (known.schedule for found in list(self._known.values()) for known in list(found.values()))

    def find(self, key: EntryKey) -> CronSchedule | None:
        """The schedule under a key; None when it has ended."""
        known = self._find(key)
        return None if known is None else known.schedule

    def _find(self, key: EntryKey) -> _CachedSchedule | None:
        return self._known.get(actor_of(key), {}).get(key)

    # --- what is told

    def changed(self, key: EntryKey) -> None:
        """A schedule is new, or has ended, or ticks of a book were taken, by any node."""
        value, calls = self._standing(key)
        if is_book(key):
            self._book_changed(key, read_book(value))
            if calls:
                self._schedules.again(key, now_ns=self._kernel.now_ns)  # the writer may stop before moving calls out
            return
        known, book, name = self._find(key), self._books.setdefault(book_of(key), _Bucket()), name_in_book(key)
        if known is not None and known.value == value:
            return
        schedule = schedule_from(value) if isinstance(value, bytes) else None
        if schedule is None or not isinstance(value, bytes):
            self._forget(key)
            return
        book.schedules[name] = key
        known = self._known.setdefault(schedule.actor, {})[key] = _CachedSchedule(value, schedule, 0)
        self._note_next(key, known, book.taken.get(name, NO_PROGRESS))

    def _standing(self, key: EntryKey) -> tuple[object, tuple[DurableCall, ...]]:
        """The value of a schedule or a book, and the calls that were not moved out of it yet."""
        entry = self._kernel.replica.written(key)
        kept = None if entry is None else opaque.current(entry.store)
        return found_in(kept).value, opaque.lineage_of(kept).calls

    def _book_changed(self, key: EntryKey, taken: dict[bytes, CronProgress]) -> None:
        book = self._books.setdefault(key, _Bucket())
        before, book.taken = book.taken, taken
        for name, each in taken.items():
            schedule = book.schedules.get(name) if before.get(name) != each else None
            known = None if schedule is None else self._find(schedule)
            if schedule is not None and known is not None:
                self._note_next(schedule, known, each)

    def _note_next(self, key: EntryKey, known: _CachedSchedule, taken: CronProgress) -> None:
        """Notes when a schedule is due next; one that never comes again has ended."""
        known.schedule = known.schedule._replace(last_ms=max(known.schedule.last_ms, taken.last_ms))
        due_ms = known.schedule.next_ms()
        if due_ms is None:
            self._forget(key)
        else:
            known.due_ms = due_ms
            self._schedules.note(due_ms, key)

    def _forget(self, key: EntryKey) -> None:
        self._unoffered_ns.pop(key, None)
        self.problems.pop(key, None)
        actor, book, name = actor_of(key), self._books[book_of(key)], name_in_book(key)
        book.schedules.pop(name, None)
        if name in book.taken:
            book.ended[name] = book.taken[name]
        if self._known.get(actor, {}).pop(key, None) and not self._known[actor]:
            del self._known[actor]

    def declare(self, definition: ActorDefinition) -> None:
        """This node owns an actor: makes the schedules that it declares, and ends those that it declares no more."""
        wanted = {}
        for action, times in definition.crons:
            schedule = CronSchedule(definition.address, action, times, last_ms=self._kernel.wall_ms)
            wanted[schedule.key] = schedule
        known = self._known.get(definition.address, {})
        for key in [key for key in wanted if key not in known and key not in self._changing]:
            self._declared[key] = wanted[key]
            self.change(key, wanted[key])
        self.end(definition.address, but=wanted.keys())

    def end(self, actor: ActorAddress, but: Collection[EntryKey] = ()) -> None:
        """Ends the schedules that an actor has declared, but for some."""
        for key in [key for key, declared in self._declared.items() if declared.actor == actor and key not in but]:
            del self._declared[key]
        for key, known in list(self._known.get(actor, {}).items()):
            if not (known.schedule.by or key in but or key in self._changing):
                self.change(key, None)

    def change(
        self, key: EntryKey, schedule: CronSchedule | None, *, done: Callable[[CallFailure | str], None] | None = None
    ) -> None:
        """Replaces the schedule that this node knows, if no other node has changed it; None removes it.

        Args:
            key: of both.
            done: is told how it ended, as the caller of `Runtime.update` is.
        """
        known, before = self._find(key), self.find(key)

        def changed(answer: CallFailure | str) -> None:
            self._changing.discard(key)
            if isinstance(answer, CallFailure):
                self._failed(key, schedule or before, answer)
            else:
                self.problems.pop(key, None)
                self._declared.pop(key, None)
                self.due(key)
            if done is not None:
                done(answer)

        self._changing.add(key)
        values = (None if known is None else known.value, None if schedule is None else schedule.value)
        self.write(key, *values, done=changed)

    def write(
        self,
        key: EntryKey,
        before: bytes | None,
        after: bytes | None,
        left: Sequence[DurableCall] = (),
        *,
        done: Callable[[CallFailure | str], None],
    ) -> None:
        """Has all voters agree on a value in the place of another one, and on the calls that come with it."""
        operations = (Operation("compare_and_set", (before, after)),)
        update = Update(key, operations, timeout_ms=CLAIM_TIMEOUT_MS, wants_value=False)
        self._workflows.change(update, tuple(left), now_ns=self._kernel.now_ns, done=done)

    def _failed(self, key: EntryKey, schedule: CronSchedule | None, failure: CallFailure) -> None:
        """No majority took the write of a schedule: that is told once, and the write tried again."""
        if key not in self.problems and schedule is not None:
            self._kernel.emit(OneWayCallFailed(schedule.actor, schedule.action, failure))
        self.problems[key] = failure.message
        self._schedules.again(key, now_ns=self._kernel.now_ns)

    # --- ticks

    def due(self, key: EntryKey) -> None:
        """The time of a schedule may have come, or a book has calls inside; `take` sees to it."""
        if is_book(key):
            self._ready[key] = None
        elif (known := self._find(key)) is not None:
            if known.due_ms <= self._kernel.agreed_ms:
                book = book_of(key)
                self._books[book].due[key] = self._ready[book] = None
        elif key in self._declared and key not in self._changing and self._owns(self._declared[key].actor):
            self.change(key, self._declared[key])

    def take(self) -> None:
        """Takes ticks that are due, as many books at once as leave room for the node's other work."""
        while self._ready and len(self._taking) < BUCKETS_IN_FLIGHT_MAX:
            key = next(iter(self._ready))
            del self._ready[key]
            if key in self._taking:
                continue
            if self._owns(keeper_of(key)):
                self._take(key, self._books[key])
            else:
                self._put_off(self._books[key])

    def _put_off(self, book: _Bucket) -> None:
        """Leaves ticks to another node, or until a host offers their actor."""
        due, book.due = book.due, {}
        for key in due:
            self._schedules.again(key, now_ns=self._kernel.now_ns)
            if (known := self._find(key)) is not None:
                self._look_for_offers(key, known.schedule)

    def _take(self, key: EntryKey, book: _Bucket) -> None:
        """Has all voters agree that the latest ticks are taken, and on the calls that they leave."""
        value, inside = self._standing(key)
        before = value if isinstance(value, bytes) else None
        taken = read_book(value)
        ticks: dict[EntryKey, CronSchedule] = {}
        left: list[DurableCall] = []
        size_bytes = 0
        # Calls that another node has left inside are moved out first, by a write that changes nothing.
        while book.due and not inside and len(left) < TICKS_MAX and size_bytes < TICKS_BYTES_MAX:
            schedule_key = next(iter(book.due))
            del book.due[schedule_key]
            if (schedule := self.find(schedule_key)) is None:
                continue
            name = name_in_book(schedule_key)
            last_ms, call_ms = taken.get(name, NO_PROGRESS)
            tick_ms = schedule.times.latest(max(last_ms, schedule.last_ms), self._kernel.agreed_ms)
            if tick_ms is None:
                continue
            if not self._is_under_way(key, schedule_key, call_ms):
                left.append(schedule.call(tick_ms))
                size_bytes += len(schedule.payload)
                call_ms = tick_ms
            taken[name] = CronProgress(tick_ms, call_ms)
            ticks[schedule_key] = schedule
        if not ticks and not inside:
            return
        for name in [name for name, each in book.ended.items() if taken.get(name) == each]:
            if name not in book.schedules:
                del taken[name]
        book.ended.clear()

        def told(answer: CallFailure | str) -> None:
            self._taking.discard(key)
            self._taken(key, ticks, answer)

        self._taking.add(key)
        self.write(key, before, before if inside else written_book(taken), left, done=told)

    def _is_under_way(self, book: EntryKey, schedule: EntryKey, call_ms: int) -> bool:
        """Whether the call of a tick has not ended yet."""
        call = beside(book, place_of(call_ms, tick_name(schedule, call_ms)))
        return bool(call_ms) and self._schedules.find(call) is not None

    def _taken(self, book: EntryKey, ticks: Mapping[EntryKey, CronSchedule], answer: CallFailure | str) -> None:
        if isinstance(answer, CallFailure):
            self._schedules.again(book, now_ns=self._kernel.now_ns)
            for key, schedule in ticks.items():
                self._failed(key, schedule, answer)
        else:
            for key in ticks:
                self.problems.pop(key, None)
                if answer == STATE_UNCHANGED:  # another node has written the book meanwhile
                    self.due(key)
            if self._books[book].due:
                self._ready[book] = None
        self.take()

    def _look_for_offers(self, key: EntryKey, schedule: CronSchedule) -> None:
        """Ends a declared schedule whose actor nobody has offered for a day."""
        if schedule.by or self._is_offered(schedule.actor):
            self._unoffered_ns.pop(key, None)
        elif self._unoffered_ns.setdefault(key, self._kernel.now_ns) + ORPHAN_TIMEOUT_NS <= self._kernel.now_ns:
            self.change(key, None)
