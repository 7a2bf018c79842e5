"""List of kept calls, for operators: which calls wait, which run, which were given up, and why.

Every node knows all calls and their times. Only the node that makes a call knows that it runs, and how its last try
failed; and timers stand in the memory of the node that has them. So the others are asked for their local knowledge
(`call_commands`).
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from hashlib import blake2b
from heapq import nsmallest
from itertools import chain, islice
from typing import Any, Final, NamedTuple

from crdtmesh.crdts.core import values
from crdtmesh.crdts.errors import CrdtError
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import address_of
from crdtmesh.runtime.durable.cron_schedules import CronSchedule, CronSchedules
from crdtmesh.runtime.durable.dead_letters import DeadLetter, DeadLetters
from crdtmesh.runtime.durable.jobs.records import job_in
from crdtmesh.runtime.durable.projections import Projections
from crdtmesh.runtime.durable.projections import id_of as stuck_id
from crdtmesh.runtime.durable.scheduled_calls import ScheduledCall, ScheduledCalls
from crdtmesh.runtime.durable.timers import Timers
from crdtmesh.runtime.registry.kernel import Kernel
from crdtmesh.runtime.state.durable_calls import CallKind

WAITING: Final = "waiting"
RUNNING: Final = "running"
GIVEN_UP: Final = "given up"

# Rows, and tries, that one node tells another: some hundred kilobytes.
REPORTED_ROWS_MAX: Final = 1_000

# A longer argument is told by its length alone.
ARGUMENT_BYTES_MAX: Final = 1_024

# The whole list is one value, which has 3 MiB at most.
LISTED_BYTES_MAX: Final = 2 << 20

# The size of a row beside its texts and its argument.
_ROW_BYTES: Final = 64

_ID_BYTES: Final = 6


class ListedCall(NamedTuple):
    """A row of the list: `crdtmesh.v1.KeptCall` describes each field; the last three are about its argument."""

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
    """The timers and tries that one node alone knows.

    Attributes:
        rows: of its timers, as `ListedCall`s.
        tries: by id, whether it makes a call now, how the last try failed, and when the next one is due, in Unix
            milliseconds; 0 for none.
    """

    rows: list[ListedCall]
    tries: dict[str, tuple[bool, str, int]]

    def encode(self) -> bytes:
        """The payload that `read_told` reads."""
        return values.encode([self.rows, self.tries])


def read_told(payload: bytes) -> LocalCallReport:
    """The timers and tries that another node has told; empty where this version can't read the payload."""
    try:
        found: Any = values.decode(payload)
        rows, tries = found
        return LocalCallReport(
            [ListedCall(*row) for row in rows[:REPORTED_ROWS_MAX]],
            {str(name): (bool(is_made), str(reason), int(at_ms)) for name, (is_made, reason, at_ms) in tries.items()},
        )
    except (CrdtError, TypeError, ValueError, AttributeError):
        return LocalCallReport([], {})


def id_of(key: EntryKey) -> str:
    """The id of a kept call, for people: of a job its id, else 12 hexadecimal digits."""
    return job_in(key) or _id(*key)


class CallList:
    """The list of one node.

    Args of the constructor:
        schedules: the calls that wait.
        timers: those that this node runs.
        given_up: the calls that nobody makes any more.
        making: those that this node makes now.
        failures: how the last try of each failed, as far as this node made it.
        followers: of which some may be stuck.

    Attributes:
        runs_apart: whether the job runs whose call is kept under a key.
    """

    def __init__(
        self,
        kernel: Kernel,
        *,
        schedules: ScheduledCalls,
        crons: CronSchedules,
        timers: Timers,
        given_up: DeadLetters,
        making: Collection[EntryKey],
        failures: Mapping[EntryKey, str],
        followers: Projections,
    ) -> None:
        self._kernel = kernel
        self._schedules = schedules
        self._crons = crons
        self._timers = timers
        self._given_up = given_up
        self._making = making
        self._failures = failures
        self._followers = followers
        self.runs_apart: Callable[[EntryKey], bool] = lambda _: False

    def told(self) -> LocalCallReport:
        """The timers and tries that this node alone knows."""
        tries: dict[str, tuple[bool, str, int]] = {}
        again = self._schedules.tried_again()
        for key in (*self._failures, *self._making):
            if len(tries) >= REPORTED_ROWS_MAX:
                break
            at_ms = 0 if key not in again else self._wall_ms(again[key])
            tries[id_of(key)] = key in self._making, self._failures.get(key, ""), at_ms
        return LocalCallReport(
            list(islice(chain(self._stuck_rows(again), self._timer_rows()), REPORTED_ROWS_MAX)), tries
        )

    def rows(self, count: int, told: LocalCallReport) -> tuple[list[ListedCall], int]:
        """So many rows at most, as far as they have room, and how many there are.

        They begin with the latest that were given up, then come the calls that are due next.
        """
        gone = [_given_up_row(each) for each in self._given_up]
        # While an actor moves its timers run at two nodes, for a beat.
        again = [*map(self._cron_row, self._crons), *{row.id: row for row in told.rows}.values()]
        keys = self._schedules.all()
        calls = (self._schedules.find(key) for _, key in nsmallest(count, keys))
        waiting = [*again, *(self._waiting_row(call, told) for call in calls if call is not None)]
        waiting.sort(key=lambda row: row.at_ms)
        return list(_fitting([*gone, *waiting][:count])), len(gone) + len(again) + len(keys)

    def _waiting_row(self, call: ScheduledCall, told: LocalCallReport) -> ListedCall:
        is_made, reason, again_ms = told.tries.get(id_of(call.key), (False, "", 0))
        is_made = is_made or (call.about.kind is CallKind.JOB and self.runs_apart(call.key))
        at_ms = call.asked_ms if is_made else max(call.asked_ms, again_ms)
        return _row(call, call.key, RUNNING if is_made else WAITING, at_ms, reason)

    def _wall_ms(self, at_ns: int) -> int:
        return self._kernel.wall_ms + (at_ns - self._kernel.now_ns) // 1_000_000

    def _stuck_rows(self, again: Mapping[EntryKey, int]) -> Iterator[ListedCall]:
        """The followers that don't take the next event of a source, which is told them again and again."""
        for task, reason in self._followers.stuck():
            (actor, follow), source = task
            at_ms = self._wall_ms(again.get(source, self._kernel.now_ns))
            by = str(address_of(*source[:2]))
            yield ListedCall(
                stuck_id(task), CallKind.EVENT, WAITING, *actor, follow.action, at_ms, reason=reason, by=by
            )

    def _timer_rows(self) -> Iterator[ListedCall]:
        for actor, action, period_ms, due_ns in self._timers:
            name = _id(*actor, action, str(period_ms))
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
        at_ms, reason = cron.next_ms() or 0, self._crons.problems.get(cron.key, "")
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


def _fitting(rows: Iterable[ListedCall]) -> Iterator[ListedCall]:
    """As many rows as have room, without their long arguments."""
    left = LISTED_BYTES_MAX
    for whole in rows:
        size = len(whole.payload)
        row = whole if size <= ARGUMENT_BYTES_MAX else whole._replace(payload=b"", argument_bytes=size)
        left -= _ROW_BYTES + len(row.payload) + sum(len(each.encode()) for each in row if isinstance(each, str))
        if left < 0:
            return
        yield row


def _id(*names: str) -> str:
    return blake2b("\0".join(names).encode(), digest_size=_ID_BYTES).hexdigest()


def _given_up_row(found: DeadLetter) -> ListedCall:
    return _row(found.call, found.key, GIVEN_UP, found.at_ms, found.reason)


def _row(call: ScheduledCall, key: EntryKey, phase: str, at_ms: int, reason: str) -> ListedCall:
    by = call.about.by or ("" if call.caller is None else str(call.caller))
    return ListedCall(
        *(id_of(key), call.about.kind, phase, *call.actor, call.action, at_ms, "", reason),
        *(by, call.type_url, call.payload),
    )
