"""The dispatcher's basic types: a task, the task list in which it waits, and the source that stores it."""

from collections.abc import Iterable, Mapping
from hashlib import blake2b
from typing import Final, NamedTuple, Protocol

from crdtmesh.common.call_metadata import CALL_ID_METADATA, EXPIRES_METADATA
from crdtmesh.common.entry_keys import SCHEDULE_PREFIX
from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.common.work_tags import WorkTag
from crdtmesh.crdts.core.clock import Stamp
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.durable_calls import CALLS_MARK
from crdtmesh.replication.update import Part
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.kernel.expiring_work import with_window
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.runtime.state.ancestry import Ancestry, ancestry_in, bare, root
from crdtmesh.runtime.state.durable_calls import (
    ANSWERS,
    ASKED_NOTE,
    EMBEDDED_NOTE,
    NO_DELAY_MARK,
    NOTHING,
    CallDetails,
    CallKind,
    stored_call,
)
from crdtmesh.runtime.turns.deduplication.task_pins import pin_of

TIME_MS_MAX: Final = (1 << 63) - 1
"""The latest due time of a task: the largest signed 64-bit integer. A key holds the time as 16 hexadecimal digits."""

FORCED_NOTE: Final = "forced"
"""The key in `CallDetails.notes` that marks a retried dead letter. Its value says whether the retry was forced."""

RAISED_NOTE: Final = "raised"
"""The key in `CallDetails.notes` for the `RAISED_METADATA` with which the retry of a dead letter begins."""

BORN_NOTE: Final = "born_ms"
"""The key in `CallDetails.notes` for `ScheduledCall.born_ms`, if neither the key nor the write shows it."""

GENERATED_NOTE: Final = "generated"
"""The key in `CallDetails.notes` that marks a client's call whose operation id the node has generated."""


class ScheduledCall(NamedTuple):
    """A task: a stored call, a message for one subscriber, a cron occurrence or a job.

    Attributes:
        key: identifies the task, and contains its due time.
        removal: for a message, the change that removes it from the entry that it shares with other messages. None for
            other tasks, which each have their own entry.
    """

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
        """The change that removes the task from the store."""
        return (self.key, [Operation("clear")]) if self.removal is None else self.removal

    @property
    def at_ms(self) -> int:
        """The due time, in Unix milliseconds."""
        return time_of(self.key)

    @property
    def asked_ms(self) -> int:
        """The due time that operators see, in Unix milliseconds. For a job without a delay, when it was submitted."""
        asked_ms = self.about.notes.get(ASKED_NOTE)
        return asked_ms if isinstance(asked_ms, int) else self.at_ms

    @property
    def attempt_metadata(self) -> dict[str, str]:
        """The metadata with which an attempt begins; see `expiring_work`."""
        if EXPIRES_METADATA not in self.metadata:
            return self.metadata
        return with_window(self.metadata, self.asked_ms, is_forced=bool(self.about.notes.get(FORCED_NOTE)))

    @property
    def call_id(self) -> str:
        """The id that the caller gave the call; empty if there is none."""
        return self.metadata.get(CALL_ID_METADATA, "")

    @property
    def value(self) -> PlainValue:
        """The value of the task's entry."""
        return stored_call(self.actor, self.action, self.type_url, self.payload, self.metadata, self.caller, self.about)

    @property
    def has_generated_id(self) -> bool:
        """Whether a node is known to have generated the operation id. The key of an outbox call contains such an id."""
        if self.about.kind in (CallKind.MESSAGE, CallKind.SCHEDULE) or GENERATED_NOTE in self.about.notes:
            return True
        name = bare(self.key.key).rpartition("\x1f")[2]
        return name == self.metadata.get(OPERATION_METADATA)

    @property
    def ancestry(self) -> Ancestry | None:
        """The identity that the task shares with its copies. An embedded call has one that its key does not show."""
        if isinstance(embedded_ms := self.about.notes.get(EMBEDDED_NOTE), int):
            own = pin_of(self.key)
            return Ancestry(root(embedded_ms).pin_for(own.hex()), own, embedded_ms)
        return ancestry_in(self.key.key)

    @property
    def copy_pin(self) -> bytes:
        """The pin under which another copy's success is recorded (`finished_tasks`); empty if it can have none."""
        if (ancestry := self.ancestry) is not None:
            return ancestry.pin
        return pin_of(self.key) if FORCED_NOTE in self.about.notes else b""

    @property
    def cancelled(self) -> Ancestry | None:
        """The record of the task's cancellation; None if it can have no copies."""
        ancestry = self.ancestry
        return None if ancestry is None else Ancestry(ancestry.cancelled_pin, pin_of(self.key), ancestry.born_ms)

    def may_be_requested_again(self, canceller_ms: int) -> bool:
        """Whether a cancellation by a chain with this time must not be recorded.

        A retry replaces its own calls. Two chains may replace each other's calls in opposite orders, on two sides of a
        partition, and one of the calls must remain.
        """
        ancestry = self.ancestry
        if ancestry is None or ancestry.is_root or EMBEDDED_NOTE in self.about.notes:
            return False
        return canceller_ms <= ancestry.born_ms

    def raised(self, count: int = 0) -> str:
        """Returns the `RAISED_METADATA` after `count` exceptions since the task was stored or retried; "" for none."""
        parts = [str(self.about.notes.get(RAISED_NOTE, "")), str(count or "")]
        return ".".join([part for part in parts if part])

    def with_notes(self, notes: Mapping[str, PlainValue]) -> ScheduledCall:
        """Returns a copy with further notes."""
        return self._replace(about=self.about._replace(notes={**self.about.notes, **notes}))

    def born_ms(self, kernel: Kernel) -> int:
        """Returns when the first task of this one's chain was stored, or a little earlier."""
        if (ancestry := self.ancestry) is not None:
            return ancestry.born_ms
        if isinstance(noted := self.about.notes.get(BORN_NOTE), int):
            return noted
        # A delayed task was stored long before its due time.
        view = kernel.replica.peek(self.key) if self.removal is None and due_time_of(self.key) else None
        writes = () if view is None else view.store.values()  # several if two nodes have relayed the call
        return max(1, min([self.asked_ms, *[Stamp(time, writer).physical_ms for time, writer, _ in writes]]))

    def work_tag(self, kernel: Kernel, *, may_have_run: bool, is_inherited: bool = False) -> WorkTag:
        """Returns the tag of an attempt that begins now.

        Args:
            may_have_run: an earlier attempt is known to be in doubt.
            is_inherited: another process may have made attempts, which neither it nor the first actor has recorded.
        """
        notes = self.about.notes
        is_retried = FORCED_NOTE in notes
        return WorkTag(
            pin_of(self.key),
            doubt_ms=max(1, self.asked_ms) if may_have_run or is_retried else 0,
            is_retried=is_retried,
            is_forced=bool(notes.get(FORCED_NOTE)),
            wants_result=self.about.kind is CallKind.JOB or bool(notes.get(ANSWERS)),
            inherited_ms=max(1, self.asked_ms) if is_inherited else 0,
            due_ms=max(1, self.asked_ms),
            started_ns=kernel.now_ns,
            born_ms=self.born_ms(kernel),
        )


class TaskList(NamedTuple):
    """Identifies the due calls, or the due messages, of one target actor. The dispatcher takes them oldest first.

    Attributes:
        kind: whether the tasks are calls or messages.
        actor: the target of all of its tasks. For a remote system, their actor or template (`RemoteSystems.lane_of`).
        action: the subscribing action, for messages; empty for calls.
    """

    kind: CallKind
    actor: ActorAddress
    action: str = ""


class Source(Protocol):
    """Supplies the dispatcher with the due tasks of one kind: calls or messages."""

    def take_woken(self) -> Iterable[TaskList]:
        """Returns the task lists whose due tasks may have changed, or may now start, since the previous call."""

    def next_ns(self) -> int | None:
        """Returns the time at which to call `take_woken` next; it may be early."""

    def has_tasks(self, task_list: TaskList) -> bool:
        """Whether the list has due tasks. It may count tasks that `take` has already returned."""

    def take(self, task_list: TaskList, most: int, *, only_own: bool) -> list[ScheduledCall]:
        """Returns up to `most` due tasks. A task is not returned again unless it is passed to `put_back`.

        Args:
            only_own: leave out the tasks that were not submitted at this node.
        """

    def started(self, task_list: TaskList, task: ScheduledCall) -> Mapping[str, str]:
        """Records that an attempt of a task begins. Returns extra metadata, which may route it to a particular host."""

    def ended(self, task_list: TaskList, task: ScheduledCall, failure: CallFailure | None) -> None:
        """Records that an attempt has ended, or was taken back from a mailbox before it ran."""

    def put_back(self, task_list: TaskList, task: ScheduledCall) -> None:
        """Makes a task that `take` has returned available again, unless it has been removed."""

    def set_aside(self, task_list: TaskList, task: ScheduledCall) -> None:
        """Like `put_back`, but `take` leaves the task out while `only_own` is set. It blocks no other task."""

    def stored_ms(self, task: ScheduledCall) -> int:
        """Returns when an open task was stored, by this node's wall clock."""

    def is_open(self, task: ScheduledCall) -> bool:
        """Whether the task is still stored at this node, that is, it was not completed, cancelled or dead-lettered."""


def due_time_of(key: EntryKey) -> int:
    """Returns from when a task may run, in Unix milliseconds; 0 if it was requested without a delay."""
    return 0 if key.key.endswith(NO_DELAY_MARK) else time_of(key)


def time_of(key: EntryKey) -> int:
    """Returns the time in a task's key, in Unix milliseconds."""
    name = key.key.partition(CALLS_MARK)[2] or key.key.removeprefix(SCHEDULE_PREFIX)
    try:
        return int(name[:16], 16)
    except ValueError:
        return TIME_MS_MAX


def hashed_id(*names: str) -> str:
    """Returns a hash of these names as 12 hexadecimal digits."""
    return blake2b("\0".join(names).encode(), digest_size=6).hexdigest()
