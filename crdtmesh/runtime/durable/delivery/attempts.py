"""Failed attempts of calls and messages: their count, the pause before the next attempt, and poison tasks.

Attempts are counted in the owner's memory, because a write that is concurrent with a task's removal would bring the
task back. The count therefore restarts when the owner changes or restarts.
`kernel.crash_blame` has the rule for poison tasks.
"""

from collections import OrderedDict
from collections.abc import Callable, Iterator, Mapping, Sequence

from crdtmesh.common.keyed_heap import KeyedHeap
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.durable.delivery.sites.refused_calls import RefusedCalls
from crdtmesh.runtime.durable.tasks.task import ScheduledCall, TaskList
from crdtmesh.runtime.kernel.crash_blame import SUSPECT_LOSSES, culprit_among
from crdtmesh.runtime.messages import CallFailure


class Failures:
    """The failure record of one durable call or message (`task`), kept in memory by the node that runs it.

    Attributes:
        attempts: how many executions count toward the retry policy.
        raised: how many of them ended with an error of the handler.
        postponed_ms: the sum of the delays that its handler has asked for.
        losses: how many hosts died while it was in flight.
        reader: the node that gets its attempts, because a host could not read it; empty for none.
        reason: how its last execution failed.
        retry_ns: when the backoff before its next attempt ends; 0 if it is not pausing.
        is_transient: its last failure was transient or not counted, so the pause ends early if a host comes or goes.
        may_have_run: an execution has ended with an unknown outcome.
        routing: while its pipe or forward waits, the metadata that leads to the host whose node has that route.
        final: the failure of its last attempt, while its dead letter is postponed (`offline_period`).
    """

    __slots__ = (
        "attempts",
        "final",
        "is_transient",
        "losses",
        "may_have_run",
        "postponed_ms",
        "raised",
        "reader",
        "reason",
        "retry_ns",
        "routing",
        "task",
        "task_list",
    )

    def __init__(self, task_list: TaskList, task: ScheduledCall) -> None:
        self.task_list = task_list
        self.task = task
        self.attempts = self.losses = self.retry_ns = 0
        self.raised = 0
        self.postponed_ms = 0
        self.reader = self.reason = ""
        self.may_have_run = False
        self.is_transient = False
        self.routing: Mapping[str, str] | None = None
        self.final: CallFailure | None = None


class Attempts:
    """The failure counts and retry times of the stored calls and messages that have failed at this node."""

    def __init__(self) -> None:
        self._failures: OrderedDict[EntryKey, Failures] = OrderedDict()
        self._pauses: KeyedHeap[EntryKey] = KeyedHeap()
        self._refused = RefusedCalls()

    def __len__(self) -> int:
        return len(self._failures)

    def __iter__(self) -> Iterator[Failures]:
        return iter(self._failures.values())

    def find(self, key: EntryKey) -> Failures | None:
        """Returns the failures of a task, or None if it has had none."""
        return self._failures.get(key)

    def of(self, task_list: TaskList, task: ScheduledCall) -> Failures:
        """Returns the failure record of a task, creating an empty record if it has none."""
        failures = self._failures.get(task.key)
        if failures is None:
            failures = self._failures[task.key] = Failures(task_list, task)
        return failures

    def forget(self, key: EntryKey) -> None:
        """Drops the failure record of a call or message that has ended."""
        failures = self._failures.pop(key, None)
        if failures is not None:
            self._pauses.remove(key)
            self._refused.remove(failures.task)

    def is_suspect(self, key: EntryKey) -> bool:
        """Whether a task may be crashing its hosts, because it was in flight when `SUSPECT_LOSSES` hosts died."""
        failures = self._failures.get(key)
        return failures is not None and failures.losses >= SUSPECT_LOSSES

    def culprit(self, lost: Sequence[EntryKey]) -> EntryKey | None:
        """Given the tasks that were in flight when a host died, returns the task to blame; None if that is unclear."""
        position = culprit_among([self.is_suspect(key) for key in lost])
        return None if position is None else lost[position]

    def pause(self, failures: Failures, until_ns: int) -> None:
        """Delays a task's next attempt until `until_ns`, after which `due` returns the task."""
        failures.retry_ns = until_ns
        self._pauses.put(failures.task.key, until_ns)

    def pause_refused(self, failures: Failures, earliest_ns: int) -> None:
        """Delays a call that another mesh has refused, until it is its turn (`refused_calls`)."""
        failures.retry_ns = earliest_ns
        failures.is_transient = False  # otherwise `hurry` would send the whole backlog
        self._refused.add(failures.task, earliest_ns)

    def release_refused(self, task: ScheduledCall, now_ns: int) -> None:
        """Ends the pause of some refused calls, because `task`, a call of the same action, has succeeded."""
        for key in self._refused.released_by(task):
            self.pause(self._failures[key], now_ns)

    def hurry(self, now_ns: int) -> None:
        """Ends the backoff of the tasks whose last failure, such as a missing host, did not count as an attempt.

        Complexity: O(failed tasks).
        """
        self._refused.hurry(now_ns)
        for failures in self._failures.values():
            if failures.is_transient and failures.retry_ns:
                self.pause(failures, now_ns)

    def due(self, most: int, now_ns: int) -> list[Failures]:
        """Ends the pause of up to `most` tasks whose retry is due, and returns their failure records."""
        for key in self._refused.due(most, now_ns):
            self._pauses.put(key, now_ns)
        found = [self._failures[key] for key in self._pauses.pop_due(now_ns, most)]
        for failures in found:
            failures.retry_ns = 0
        return found

    def next_ns(self) -> int | None:
        """Returns when the next retry is due, or None."""
        times = self._pauses.next_due(), self._refused.next_ns()
        return min([time_ns for time_ns in times if time_ns is not None], default=None)

    def sweep(self, most: int, is_open: Callable[[Failures], bool]) -> None:
        """Checks up to `most` failure records, round-robin, and drops those whose task another node has ended."""
        for _ in range(min(most, len(self._failures))):
            key = next(iter(self._failures))
            self._failures.move_to_end(key)
            if not is_open(self._failures[key]):
                self.forget(key)
