"""The events that are on their way to one projection, and the order in which they are sent.

A *batch* is a page of one source's events for one handler. It waits for a majority to confirm the events, and is then
*ready*. The ready batches are sent event by event, as the projection's window allows (`model.event_window`).
"""

from collections import OrderedDict, deque
from typing import Final, NamedTuple

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.durable.projections.tracks import ProjectionSource
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.runtime.model.event_window import SIZE_MIN, EventWindow
from crdtmesh.runtime.model.objects import Activation, Turn
from crdtmesh.runtime.model.phases import TurnPhase
from crdtmesh.runtime.state.history.events import Event
from crdtmesh.runtime.state.history.offsets import INSIDE_MAX, EventDelivery
from crdtmesh.runtime.state.history.view_rows import ViewRowLog

# The fewest events in a full page. Each page may cost two requests to a majority.
_PAGE_MIN: Final = 32

# This many batches may begin however large they are, so that there are different sources to overlap.
_BATCHES_MIN: Final = 32

# The most batches with events in flight. Every write of the state embeds their offsets, until they are moved out.
_SENDING_MAX: Final = INSIDE_MAX

# The size of the view rows that may wait for a majority. Every write of the projection's state repeats them.
_ROWS_BYTES_MAX: Final = 256 * 1024

_WAITING: Final = (TurnPhase.QUEUED, TurnPhase.DISPATCHED)


class Task(NamedTuple):
    """The unit of event delivery: one handler of a projection, and the state key of one actor that it follows."""

    following: ProjectionSource
    source: EntryKey


class Batch:
    """Events of one followed actor that are on their way to one handler of a projection.

    Attributes:
        runs_alone: nothing else may be in flight, because the last attempt of its event took other turns with it.
        began_at: the lane's `decided` when the batch began.
        unsent: the events that wait for the window.
        unanswered: how many of the sent events have no outcome yet.
        has_progressed: at least one event was applied.
        failure: the failure of the earliest event that was not applied. The later ones fail only because of it.
        failure_place: the sequence number of that event.
        failed: the history generation and sequence number of that event; None if the failure was transient.
        needs_value: the failed event has no value, and the handler cannot do without one.
        applied: the sequence numbers of the applied events, by event class.
    """

    def __init__(self, task: Task, *, runs_alone: bool, began_at: int) -> None:
        self.task = task
        self.runs_alone = runs_alone
        self.began_at = began_at
        self.unsent: deque[tuple[EventDelivery, Event]] = deque()
        self.unanswered = 0
        self.applied: dict[str, list[int]] = {}
        self.has_progressed = False
        self.needs_value = False
        self.failure: CallFailure | None = None
        self.failure_place = 0
        self.failed: tuple[int, int] | None = None


class Lane:
    """The batches of one projection.

    Args:
        limit: the most batches, and the most events that are sent and have no outcome.

    Attributes:
        batches: by pair of handler and followed actor.
        waiting: the pairs that wait for `has_room`, in order.
        decided: how many events have been applied, or have failed for a cause of their own.
    """

    def __init__(self, limit: int) -> None:
        self.batches: dict[Task, Batch] = {}
        self.waiting: OrderedDict[Task, None] = OrderedDict()
        self.decided = 0
        self._limit = self._unanswered_max = limit
        self._ready: deque[Batch] = deque()
        self._unsent = 0
        self._unanswered = 0
        self._sending = 0
        self._is_reserved = False
        self._turns: deque[Turn] = deque()

    def has_room(self, activation: Activation | None) -> bool:
        """Whether a further batch may begin."""
        if len(self.batches) < min(_BATCHES_MIN, self._limit):
            return True
        # A batch names the ballot under which its offset was read, so it would be refused after the projection's load.
        has_ballot = activation is not None and activation.claim.has_ballot and not activation.claim.needs_reload
        return has_ballot and len(self.batches) < self._limit and self._unsent < self._limit

    def page_size(self, activation: Activation | None) -> int:
        """Returns how many events the next batch should have."""
        share = self._limit // (1 + len(self.batches) + len(self.waiting))
        if activation is not None and activation.host.chains_turns:  # one source can fill the window
            share = max(share, _window_size(activation))
        return min(max(share, _PAGE_MIN), self._limit)

    def limit_rows(self, rows: ViewRowLog | None) -> None:
        """Limits the unconfirmed events of a projection with views, by the size of its latest row."""
        if rows is not None and rows.pending:
            fitting = _ROWS_BYTES_MAX // (1 + len(rows.pending[-1].data))
            self._unanswered_max = min(max(fitting, SIZE_MIN), self._limit)

    def add_ready(self, batch: Batch) -> None:
        """Queues a batch whose `unsent` events a majority has confirmed."""
        self._ready.append(batch)
        self._unsent += len(batch.unsent)

    def drop_unsent(self, batch: Batch) -> None:
        """Sends no further event of a batch."""
        if batch.unsent:
            self._ready.remove(batch)
            self._unsent -= len(batch.unsent)
            batch.unsent.clear()

    def take(self, activation: Activation | None) -> tuple[Batch, EventDelivery, Event] | None:
        """Returns the next event, which the caller must send and report to `sent`; None if none may be sent now."""
        is_held = bool(self._ready) and self._is_full(activation)
        if activation is not None:
            if activation.event_window is None:
                activation.event_window = EventWindow()
            activation.event_window.is_awaited = is_held
        if is_held or not self._ready:
            return None
        batch = self._ready[0]
        delivery, event = batch.unsent.popleft()
        if not batch.unsent:
            self._ready.popleft()
        elif activation is not None and not activation.host.chains_turns:
            self._ready.rotate(-1)  # the batch's next event would hold up the mailbox until this one has ended
        self._is_reserved = batch.runs_alone
        self._unsent -= 1
        self._unanswered += 1
        self._sending += not batch.unanswered
        batch.unanswered += 1
        return batch, delivery, event

    def _is_full(self, activation: Activation | None) -> bool:
        turns = self._turns
        if not self._unanswered:
            turns.clear()
            return False
        batch = self._ready[0]
        if self._is_reserved or batch.runs_alone or self._unanswered >= self._unanswered_max:
            return True
        if self._sending >= _SENDING_MAX and not batch.unanswered:
            return True
        while turns and turns[0].phase not in _WAITING:  # an event that only waits for its commit delays no call
            turns.popleft()
        return len(turns) >= _window_size(activation)

    def sent(self, turn: Turn | None) -> None:
        """Records the turn of the event that was taken last; None if it has ended at once."""
        if turn is not None:
            self._turns.append(turn)

    def answered(self, batch: Batch) -> None:
        """Records that an event of a batch has its outcome."""
        self._unanswered -= 1
        batch.unanswered -= 1
        self._sending -= not batch.unanswered


def _window_size(activation: Activation | None) -> int:
    return SIZE_MIN if activation is None or activation.event_window is None else activation.event_window.size()
