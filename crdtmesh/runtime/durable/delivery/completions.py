"""Finishes tasks: removes successful tasks in batches, dead-letters failed tasks, and stores replies to messages.

An opaque state stores a deduplication record for each task that it has applied: a pin
(`turns.deduplication.task_pins`), or in another mesh a receipt (`state.receipts`). It may be dropped once a majority
has confirmed the task's removal.
"""

from collections.abc import Callable, Hashable, Sequence
from contextlib import suppress
from typing import Final

from crdtmesh.common.call_metadata import (
    ANSWERED_SEPARATOR,
    FAILURE_METADATA,
    MESSAGE_METADATA,
    trace_context,
)
from crdtmesh.common.levels import MAJORITY, OPERATION_METADATA
from crdtmesh.crdts.errors import CrdtError
from crdtmesh.replication.errors import LimitExceeded, ReplicationError
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.update import Part
from crdtmesh.runtime.durable.calls.scheduled_calls import ScheduledCalls
from crdtmesh.runtime.durable.delivery.dead_letters import DeadLetters
from crdtmesh.runtime.durable.jobs.reply_actions import answer_submission
from crdtmesh.runtime.durable.tasks.finished_tasks import FinishedTasks
from crdtmesh.runtime.durable.tasks.retry import reason_of
from crdtmesh.runtime.durable.tasks.task import BORN_NOTE, FORCED_NOTE, ScheduledCall
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.events import OneWayCallFailed
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.messages import NO_PAYLOAD, STATE_REPEATED, CallFailure
from crdtmesh.runtime.state.ancestry import Parent
from crdtmesh.runtime.state.durable_calls import ANSWERS, stored_call
from crdtmesh.runtime.turns.deduplication.task_pins import pin_of

CLEAR_BATCH_NS: Final = 20_000_000
CLEAR_BATCH_MAX: Final = 64
"""Completed tasks are removed in batches, after `CLEAR_BATCH_NS` or once `CLEAR_BATCH_MAX` have completed.

A batch is written at once if no task is in flight or the node is shutting down. If the node dies before it writes a
batch, the tasks in that batch are delivered again.
"""

CONFIRM_TIMEOUT_NS: Final = 60_000_000_000
"""How long to wait for a majority to confirm the removal of a completed task.

After a timeout, the target's state keeps its deduplication record for the task (`turns.deduplication.task_pins`).
"""

Removed = Callable[[bool], None]
"""Called with whether a majority has confirmed the removal of a completed task."""


class Completions:
    """Stores the outcome of finished calls and messages: their removal or dead letter, and replies to publishers."""

    def __init__(
        self, kernel: Kernel, calls: ScheduledCalls, dead_letters: DeadLetters, finished: FinishedTasks
    ) -> None:
        self._finished = finished
        self._kernel = kernel
        self._calls = calls
        self._dead_letters = dead_letters
        self._batch: list[ScheduledCall] = []
        self._batch_ns = 0
        # The callbacks of the tasks in `_batch` that have a deduplication record.
        self._removed: dict[EntryKey, Removed] = {}
        self._confirming: dict[Hashable, list[Removed]] = {}
        self._tickets = 0

    def complete(self, task: ScheduledCall, type_url: str, payload: bytes, removed: Removed | None) -> None:
        """Queues a successful task for removal by `flush`.

        If the task is a message whose publisher wants a reply, also stores a call that takes the result to the
        publisher.

        Raises:
            ReplicationError: the node is read-only; the next owner runs the task again.
        """
        try:
            self._reply(task, type_url, payload)
        except CrdtError, LimitExceeded:
            message = f"the subscriber ran, but its result of {len(payload)} bytes is too large for a durable call"
            self._reply(task, CallFailure(0, ErrorCode.LIMIT_REACHED, Outcome.UNKNOWN, message), b"")
        if not self._batch:
            self._batch_ns = self._kernel.now_ns + CLEAR_BATCH_NS
        self._batch.append(task)
        if removed is not None:
            self._removed[task.key] = removed

    def has_succeeded(self, pin: bytes) -> bool:
        """Whether a copy of the task with this pin has succeeded."""
        return pin in self._finished

    def may_have_succeeded(self, pin: bytes) -> bool:
        """Like `has_succeeded`, but also True for a task with copies while records are unread."""
        return pin in self._finished or (bool(pin) and self._finished.has_unread)

    def is_cancelled(self, task: ScheduledCall) -> bool:
        """Whether another copy of a task was cancelled. That does not overrule the retry of a dead letter."""
        record = None if FORCED_NOTE in task.about.notes else task.cancelled
        return record is not None and record.pin in self._finished

    def discard(self, copy: ScheduledCall) -> None:
        """Removes a task of which another copy has succeeded or was cancelled."""
        with suppress(ReplicationError):  # the node is read-only, and the next owner discards it
            self._calls.end([copy], wall_ms=self._kernel.wall_ms)

    def fail(
        self,
        task: ScheduledCall,
        failure: CallFailure,
        others: Sequence[Part] = (),
        calls: Sequence[Part] = (),
        attempt: int = 1,
    ) -> None:
        """Makes a task a dead letter, and emits `OneWayCallFailed` for its last attempt.

        If the task is a message or a job's submission with a reply action, also stores a call that reports the failure.

        Raises:
            ReplicationError: the node is read-only; the next owner runs the task again.
        """
        self._reply(task, failure, b"")
        answer_submission(self._kernel, self._calls, task, failure)
        self._kernel.emit(OneWayCallFailed(task.actor, task.action, failure, task.metadata, attempt))
        if born_ms := task.born_ms(self._kernel):  # a retry writes the task again, with a later timestamp
            task = task.with_notes({BORN_NOTE: born_ms})
        self._dead_letters.add(task, reason_of(failure), others, calls, wall_ms=self._kernel.wall_ms)

    def flush(self, *, is_urgent: bool) -> list[ScheduledCall]:
        """Removes the completed tasks from the store if their batch is full, old enough or urgent, and returns them.

        A read-only node returns the tasks too, although they stay stored.
        """
        batch = self._batch
        if not batch or not (is_urgent or len(batch) >= CLEAR_BATCH_MAX or self._kernel.now_ns >= self._batch_ns):
            return []
        removed, self._batch, self._removed = self._removed, [], {}
        with suppress(ReplicationError):  # the node is read-only, and the next owner runs the tasks again
            for key, event, tasks in self._calls.end(batch, wall_ms=self._kernel.wall_ms, finished=self._finished):
                callbacks = [removed[task.key] for task in tasks if task.key in removed]
                if callbacks and event is not None:
                    self._tickets += 1
                    ticket = ("removal", self._tickets)
                    self._confirming[ticket] = callbacks
                    self._kernel.replica.acknowledge(
                        ticket, key, event, level=MAJORITY, timeout_ns=CONFIRM_TIMEOUT_NS, now_ns=self._kernel.now_ns
                    )
        return batch

    def answered(self, ticket: Hashable, *, is_confirmed: bool) -> None:
        """Handles the outcome of waiting for a majority to store the removal of completed tasks.

        After a confirmation, the target actors may drop their deduplication records for these tasks. Tickets of other
        components are ignored.
        """
        for removed in self._confirming.pop(ticket, ()):
            removed(is_confirmed)

    def next_ns(self) -> int | None:
        """Returns when the pending removals of completed tasks must be written; None if there are none."""
        return self._batch_ns if self._batch else None

    def _reply(self, task: ScheduledCall, answer: CallFailure | str, payload: bytes) -> None:
        """Stores a call that passes a subscriber's result to the message's publisher, if the publisher asked for it.

        The call is stored before the message is removed. If the node stops in between, the message is redelivered and
        the call is stored again. Both copies have the same operation id, so a stateful publisher applies only one.
        """
        if not task.about.notes.get(ANSWERS):
            return
        assert task.caller is not None
        metadata = {OPERATION_METADATA: f"{task.metadata[OPERATION_METADATA]}-answer", **trace_context(task.metadata)}
        action, _, message = str(task.about.notes[ANSWERS]).partition(ANSWERED_SEPARATOR)
        if message:
            metadata[MESSAGE_METADATA] = message
        suffix = ""
        if isinstance(answer, CallFailure):
            metadata[FAILURE_METADATA] = reason_of(answer)
        elif born_ms := task.born_ms(self._kernel):
            # A dead letter's failure has used the id. stored data: if it failed on 0.9.0, this success may be stored
            # with the same id too, so that must stay.
            if BORN_NOTE in task.about.notes:
                metadata[OPERATION_METADATA] += "-retried"
            suffix = Parent(pin_of(task.key), born_ms).suffix(ANSWERS)
        type_url = NO_PAYLOAD if isinstance(answer, CallFailure) or answer == STATE_REPEATED else answer
        call = stored_call(task.caller, action, type_url, payload, metadata, task.actor)
        now_ms = self._kernel.agreed_ms
        self._calls.add(now_ms, call, wall_ms=self._kernel.wall_ms, now_ms=now_ms, suffix=suffix)
