"""Lists and counts of durable work, for operators: what waits, what runs, and which dead letters there are.

Every node stores all tasks. Only the node that runs a task knows that it is running and how its last attempt failed,
and timers exist only in the memory of their node. A list therefore includes what the other nodes report
(`call_commands`).
"""

import sys
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from heapq import nsmallest
from itertools import chain, islice
from typing import Any, Final, NamedTuple

from crdtmesh.crdts.core import values
from crdtmesh.crdts.errors import CrdtError
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress, address_of, declared_as
from crdtmesh.runtime.durable.call_index import CallIndex, hashed_id, id_of
from crdtmesh.runtime.durable.call_queue import CallQueue
from crdtmesh.runtime.durable.cron_cache import CachedSchedule
from crdtmesh.runtime.durable.cron_schedule import CronSchedule
from crdtmesh.runtime.durable.cron_schedules import CronSchedules
from crdtmesh.runtime.durable.dead_letters import DeadLetters
from crdtmesh.runtime.durable.dispatcher import Dispatcher
from crdtmesh.runtime.durable.jobs.records import job_in
from crdtmesh.runtime.durable.messages.source import DurableMessages
from crdtmesh.runtime.durable.projections import Projections
from crdtmesh.runtime.durable.projections import id_of as stuck_id
from crdtmesh.runtime.durable.scheduled_calls import ScheduledCalls
from crdtmesh.runtime.durable.task import ScheduledCall, time_of
from crdtmesh.runtime.durable.timers import Timers
from crdtmesh.runtime.hazards import Hazard
from crdtmesh.runtime.registry.kernel import Kernel
from crdtmesh.runtime.registry.pauses import Selector
from crdtmesh.runtime.state.durable_calls import NOTHING, CallKind
from crdtmesh.runtime.work_counts import WorkCount

WAITING: Final = "waiting"
RUNNING: Final = "running"
GIVEN_UP: Final = "given up"

# When a peer lists durable work for an operator, this node sends it at most this many rows, and the status of at most
# this many running or failed tasks. That is a few hundred kilobytes.
REPORTED_ROWS_MAX: Final = 1_000

# The largest call argument that is shown when calls are listed. For a larger argument, only its size is shown.
ARGUMENT_BYTES_MAX: Final = 1_024

# The size limit of a list of calls. The list is sent as one value, and a value is limited to 3 MiB.
LISTED_BYTES_MAX: Final = 2 << 20

# The estimated encoded size of a row, not counting its strings and its argument.
_ROW_BYTES: Final = 64

MESSAGES_LISTED_MAX: Final = 1_000
"""The most durable messages that are shown when an operator lists durable work.

There may be hundreds of thousands. The oldest are listed, because a stuck message is among them.
"""

SHOWN_MS_MAX: Final = 253_370_764_800_000
"""The latest due time that is shown: the start of the year 9999.

Earlier releases stored later due times, which clients cannot convert to a date.
"""


class ListedCall(NamedTuple):
    """One row in the operators' list of durable work. The fields are described at `crdtmesh.v1.KeptCall`."""

    id: str
    kind: str
    phase: str
    system: str
    actor: str
    parent: str
    action: str
    at_ms: int
    times: str = ""
    reason: str = ""
    by: str = ""
    type_url: str = ""
    payload: bytes = b""
    argument_bytes: int = 0


class LocalCallReport(NamedTuple):
    """One node's contribution to a list of durable work: the facts that are in its memory and are not replicated.

    Attributes:
        rows: its timers, and the events on which its projections keep failing.
        attempts: by task id: whether the task is running, why its last attempt failed, and when the next attempt is due
            (Unix milliseconds; 0 for none).
    """

    rows: list[ListedCall]
    attempts: dict[str, tuple[bool, str, int]]

    def merge(self, other: "LocalCallReport") -> None:
        """Adds another node's report.

        A task's former owner still reports its last attempt. So a running attempt wins, and then the later retry.
        """
        self.rows.extend(other.rows)
        for name, theirs in other.attempts.items():
            self.attempts[name] = max(self.attempts.get(name, theirs), theirs, key=_recency)

    def encode(self) -> bytes:
        """Encodes the report for another node, which decodes it with `read_report`."""
        return values.encode([self.rows, self.attempts])


def _recency(attempt: tuple[bool, str, int]) -> tuple[bool, int]:
    is_running, _, retry_ms = attempt
    return is_running, retry_ms


def read_report(payload: bytes) -> LocalCallReport:
    """Decodes another node's report. Returns an empty report if this version cannot read the payload."""
    try:
        found: Any = values.decode(payload)
        rows, attempts = found
        return LocalCallReport(
            [ListedCall(*row) for row in rows[:REPORTED_ROWS_MAX]],
            {
                str(name): (bool(is_made), str(reason), int(at_ms))
                for name, (is_made, reason, at_ms) in attempts.items()
            },
        )
    except (CrdtError, TypeError, ValueError, AttributeError):
        return LocalCallReport([], {})


class Selection(NamedTuple):
    """A filter for the operators' list of durable work. An empty field matches everything.

    Attributes:
        offset: how many matching rows to skip.
    """

    phase: str = ""
    kind: str = ""
    target: Selector = Selector()
    offset: int = 0

    def matches(self, kind: str, actor: ActorAddress, action: str) -> bool:
        """Whether a row of this kind and target is selected, whatever its phase."""
        return self.kind in ("", kind) and self.target.matches(actor, action)


EVERYTHING: Final = Selection()


class CallList:
    """Builds the lists and counts of durable work that operators see.

    Attributes:
        is_job_running: takes the key of a job's call, and returns whether that job is running.
    """

    def __init__(
        self,
        kernel: Kernel,
        *,
        schedules: ScheduledCalls,
        index: CallIndex,
        queue: CallQueue,
        messages: DurableMessages,
        dispatcher: Dispatcher,
        dead_letters: DeadLetters,
        recurring: tuple[CronSchedules, Timers, Projections],
    ) -> None:
        self._kernel = kernel
        self._schedules = schedules
        self._index = index
        self._queue = queue
        self._messages = messages
        self._dispatcher = dispatcher
        self._dead_letters = dead_letters
        self._crons, self._timers, self._projections = recurring
        self._message_ids: dict[str, EntryKey] = {}
        self.is_job_running: Callable[[EntryKey], bool] = lambda _: False

    def local_report(self) -> LocalCallReport:
        """Returns what only this node knows: its timers, its stuck projections, and its running and failed tasks."""
        attempts: dict[str, tuple[bool, str, int]] = {}
        for failed in islice(self._dispatcher.attempts, REPORTED_ROWS_MAX):
            at_ms = self._wall_ms(failed.retry_ns) if failed.retry_ns else 0
            attempts[id_of(failed.task.key)] = self._dispatcher.is_running(failed.task.key), failed.reason, at_ms
        for task in islice(self._dispatcher, REPORTED_ROWS_MAX - len(attempts)):
            attempts.setdefault(id_of(task.key), (True, "", 0))
        return LocalCallReport(list(islice(chain(self._stuck_rows(), self._timer_rows()), REPORTED_ROWS_MAX)), attempts)

    def warn_if_full(self, report: LocalCallReport, selection: Selection) -> None:
        """Warns if a list selects timers, and one node's report has reached its limit of rows."""
        selects_timers = selection.kind in ("", CallKind.TIMER) and selection.phase in ("", WAITING)
        if selects_timers and len(report.rows) >= REPORTED_ROWS_MAX:
            last = report.rows[-1]
            self._kernel.warn(Hazard.LIST_TRUNCATED, ActorAddress(last.system, last.actor, last.parent), last.action)

    def rows(
        self, count: int, report: LocalCallReport, selection: Selection = EVERYTHING
    ) -> tuple[list[ListedCall], int]:
        """Returns one page of the operators' list of durable work, and the total number of rows that match.

        A page has at most `count` rows, and fewer if they would not fit into a reply. The latest dead letters come
        first, then the work that is due next. Calls after the end of the page are not decoded.
        """
        dead = self._dead_keys(selection)
        first, end = selection.offset, selection.offset + count
        letters = [self._dead_letters.find(key) for key in dead[first:end]]
        rows = [self._row(each.call, each.key, GIVEN_UP, each.at_ms, each.reason) for each in letters if each]
        # The rows that the nodes have reported are deduplicated by id, because two nodes briefly list the timers of an
        # actor that is moving between them.
        recurring = [*{row.id: row for row in report.rows}.values(), *self._gap_rows()]
        pending = [
            row
            for row in recurring
            if selection.phase in ("", row.phase) and selection.matches(row.kind, ActorAddress(*row[3:6]), row.action)
        ]
        keys = self._pending_keys(selection, report)
        crons = self._selected_crons(selection)
        total = len(dead) + len(crons) + len(pending) + len(keys)
        first, end = max(0, first - len(dead)), max(0, end - len(dead))
        pending[:0] = [self._cron_row(each.schedule) for each in nsmallest(end, crons, key=lambda each: each.due_ms)]
        calls = [self._schedules.find(key) for _, key in nsmallest(end, keys)]
        pending += [self._waiting_row(call, report) for call in calls if call is not None]
        pending.sort(key=lambda row: row.at_ms)
        return list(fitting([*rows, *pending[first:end]])), total

    def pending(self) -> Iterator[ScheduledCall]:
        """Yields all durable calls, jobs and messages that have not ended, and a call for each client's schedule.

        The runtime may run between two items. Complexity: O(tasks) for the first item.
        """
        keys = [key for key, _ in self._index.items()]
        keys += [key for _, key in self._messages.keys(sys.maxsize)]
        for key in keys:
            if (call := self._schedules.find(key)) is not None:
                yield call
        details = NOTHING._replace(kind=CallKind.SCHEDULE)
        for cron in [cron for cron in self._crons if cron.by]:
            yield ScheduledCall(cron.key, cron.actor, cron.action, cron.type_url, cron.payload, {}, None, details)

    def message_with(self, name: str) -> EntryKey | None:
        """Returns the key of the durable message with this id, or None. Only the oldest messages are searched."""
        if name not in self._message_ids:
            self._message_ids = {id_of(key): key for _, key in self._messages.keys(MESSAGES_LISTED_MAX)}
        key = self._message_ids.get(name)
        return None if key is None or self._messages.find(key) is None else key

    def counts(self) -> list[WorkCount]:
        """Counts the pending calls and messages, and the dead letters, by actor and action.

        A task that runs on another node counts as waiting. Complexity: O(actions + tasks in flight here + b log b),
        where b is the number of entries that store messages.
        """
        running = Counter([(task.removal is None, declared_as(task.actor), task.action) for task in self._dispatcher])
        stored: Counter[tuple[ActorAddress, str]] = Counter()
        for (kind, actor, action), total in self._index.totals().items():
            if kind is not CallKind.JOB:
                stored[actor, action] += total
        found: list[WorkCount] = []
        for (actor, action), total in stored.items():
            due = self._queue.by_action.get((actor, action))
            # The index reads the replica, so it may know of a removal that the queue learns of later in this iteration.
            due_count = 0 if due is None else min(len(due), total)
            busy = running[True, actor, action]
            oldest_ms = 0 if due is None else next(islice(due.values(), busy, None), 0)
            waiting = max(0, due_count - busy)
            found.append(WorkCount(CallKind.CALL.value, actor, action, waiting, total - due_count, busy, 0, oldest_ms))
        for (actor, action), total, oldest_ms in self._messages.counts():
            busy = min(total, running[False, declared_as(actor), action])
            running[False, declared_as(actor), action] -= busy
            since_ms = oldest_ms if total > busy else 0
            found.append(
                WorkCount(CallKind.MESSAGE.value, declared_as(actor), action, total - busy, 0, busy, 0, since_ms)
            )
        for (kind, actor, action), total in self._dead_letters.index.totals().items():
            shown = kind if kind in (CallKind.JOB, CallKind.MESSAGE) else CallKind.CALL
            found.append(WorkCount(shown.value, actor, action, dead=total))
        return found

    def _dead_keys(self, selection: Selection) -> list[EntryKey]:
        if selection.phase not in ("", GIVEN_UP):
            return []
        selected = {key for key, indexed in self._dead_letters.index.items() if selection.matches(*indexed[:3])}
        return [key for key in self._dead_letters.keys() if key in selected]  # noqa: SIM118 - not a mapping

    def _selected_crons(self, selection: Selection) -> list[CachedSchedule]:
        if selection.phase not in ("", WAITING):
            return []
        crons = (each for _, each in self._crons.cached())
        return [
            each for each in crons if selection.matches(CallKind.SCHEDULE, each.schedule.actor, each.schedule.action)
        ]

    def _pending_keys(self, selection: Selection, report: LocalCallReport) -> list[tuple[int, EntryKey]]:
        if selection.phase not in ("", WAITING, RUNNING):
            return []
        keys = [(time_of(key), key) for key, indexed in self._index.items() if selection.matches(*indexed[:3])]
        messages = self._messages.keys(MESSAGES_LISTED_MAX + 1, partial(selection.matches, CallKind.MESSAGE))
        if len(messages) > MESSAGES_LISTED_MAX:
            _, omitted_key = messages.pop()
            if (omitted := self._messages.find(omitted_key)) is not None:
                self._kernel.warn(Hazard.LIST_TRUNCATED, omitted.actor, omitted.action)
        keys += messages
        if selection.phase:
            return [item for item in keys if self._is_running(item[1], report) is (selection.phase == RUNNING)]
        return keys

    def _is_running(self, key: EntryKey, report: LocalCallReport) -> bool:
        return report.attempts.get(id_of(key), (False,))[0] or (bool(job_in(key)) and self.is_job_running(key))

    def _waiting_row(self, call: ScheduledCall, report: LocalCallReport) -> ListedCall:
        _, reason, again_ms = report.attempts.get(id_of(call.key), (False, "", 0))
        if self._is_running(call.key, report):
            return self._row(call, call.key, RUNNING, call.asked_ms, reason)
        return self._row(call, call.key, WAITING, max(call.asked_ms, again_ms), reason)

    def _row(self, call: ScheduledCall, key: EntryKey, phase: str, at_ms: int, reason: str) -> ListedCall:
        """Returns a task's row for operators. If its caller-assigned id is not unique, the row shows `id_of(key)`."""
        row = row_of(call, key, phase, at_ms, reason)
        if call.call_id and (self._index.keys(call.call_id) or self._dead_letters.index.keys(call.call_id)) != (key,):
            return row._replace(id=id_of(key))
        return row

    def _wall_ms(self, at_ns: int) -> int:
        return self._kernel.wall_ms + (at_ns - self._kernel.now_ns) // 1_000_000

    def _stuck_rows(self) -> Iterator[ListedCall]:
        """Yields a row for each projection handler that makes no progress with the events of an actor it follows."""
        again = self._schedules.recheck_times()
        for task, reason in self._projections.stuck():
            (actor, follow), source = task
            at_ms = self._wall_ms(again.get(source, self._kernel.now_ns))
            by = str(address_of(*source[:2]))
            yield ListedCall(
                stuck_id(task), CallKind.EVENT, WAITING, *actor, follow.action, at_ms, reason=reason, by=by
            )

    def _gap_rows(self) -> Iterator[ListedCall]:
        """Yields a row for each range of events that a projection has missed and will never apply."""
        for actor, gaps in self._projections.gaps.by_actor.items():
            for name, gap in gaps.items():
                source, reason = str(address_of(actor.system, gap.source or gap.followed)), gap.describe(actor.system)
                yield ListedCall(name, CallKind.EVENT, GIVEN_UP, *actor, gap.action, gap.at_ms, "", reason, source)

    def _timer_rows(self) -> Iterator[ListedCall]:
        for actor, action, period_ms, due_ns in self._timers:
            name = hashed_id(*actor, action, str(period_ms))
            yield ListedCall(
                name,
                CallKind.TIMER,
                WAITING,
                *actor,
                action,
                self._wall_ms(due_ns),
                f"{period_ms / 1_000:g} s",
                by=str(actor),
            )

    def _cron_row(self, cron: CronSchedule) -> ListedCall:
        at_ms, reason = cron.next_ms() or 0, self._crons.problems.get(cron.key, cron.times.warning)
        return ListedCall(
            *(
                id_of(cron.key),
                CallKind.SCHEDULE,
                WAITING,
                *cron.actor,
                cron.action,
                at_ms,
                " ".join(cron.times),
                reason,
            ),
            *(cron.by or str(cron.actor), cron.type_url, cron.payload),
        )


def fitting(rows: Iterable[ListedCall]) -> Iterator[ListedCall]:
    """Yields as many rows as fit into LISTED_BYTES_MAX, with large arguments omitted."""
    left = LISTED_BYTES_MAX
    for whole in rows:
        size = len(whole.payload)
        row = whole if size <= ARGUMENT_BYTES_MAX else whole._replace(payload=b"", argument_bytes=size)
        left -= _ROW_BYTES + len(row.payload) + sum(len(each.encode()) for each in row if isinstance(each, str))
        if left < 0:
            return
        yield row


def row_of(call: ScheduledCall, key: EntryKey, phase: str, at_ms: int, reason: str) -> ListedCall:
    """Returns a task's row in the list of durable work. `key` is `call.key`, or the key of the task's dead letter."""
    by = call.about.by or ("" if call.caller is None else str(call.caller))
    return ListedCall(
        *(call.call_id or id_of(key), call.about.kind, phase, *call.actor, call.action, min(at_ms, SHOWN_MS_MAX)),
        *("", reason, by, call.type_url, call.payload),
    )
