"""The contract of durable calls, as checks of one run. Each check returns a message per violation."""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import pairwise
from typing import Final, NamedTuple

from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS
from simulations.clients.history import History, Outcome
from simulations.tasks.actors import ATTEMPTS, HERMIT, PORTER, VAULT
from simulations.tasks.history import Task, TaskHistory, TaskRun

IN_FLIGHT_NS: Final = 10 * SECOND_NS
"""How long before its handler begins a task may have been handed to the host, behind others and a slow disk."""

START_NS: Final = 25 * SECOND_NS
"""How long a due task may wait in a healthy mesh: a takeover, a transfer, a transient failure, and slow links."""

SPREAD_NS: Final = 20 * SECOND_NS
"""How long a removal may take to reach all nodes of a healthy mesh over lossy links."""


class Finals(NamedTuple):
    """The final state of a run: the calls that the opaque actor `vault` has applied, by node, and the dead letters."""

    vaults: Mapping[str, Sequence[int]]
    dead: Collection[int]


def unfinished(task_history: TaskHistory, history: History, finals: Finals) -> Iterator[str]:
    """An acknowledged call succeeds, unless it is cancelled or becomes a dead letter."""
    for task in task_history.tasks:
        if task.outcome is not Outcome.OK or task.may_be_cancelled or task.number in finals.dead:
            continue
        if _lost_a_disk(history, task.sent_ns):
            continue
        is_applied = task.target != VAULT or all(task.number in numbers for numbers in finals.vaults.values())
        if not (task.has_succeeded and is_applied):
            yield f"call {task.number} of {task.target} was acknowledged by {task.node} and never took effect"


def refused_never_runs(task_history: TaskHistory, history: History, finals: Finals) -> Iterator[str]:
    """A call that was refused as not applied never runs, and all attempts of a call have one operation id."""
    del history, finals
    for task in task_history.tasks:
        if task.outcome is Outcome.FAILED and task.runs:
            yield f"call {task.number} was refused, but ran on {task.runs[0].node}"
        if len({run.operation_id for run in task.runs}) > 1:
            yield f"call {task.number} ran under different operation ids"


def applied_once(task_history: TaskHistory, history: History, finals: Finals) -> Iterator[str]:
    """An opaque state applies a call exactly once, whatever fails."""
    for node, numbers in finals.vaults.items():
        for number, count in Counter(numbers).items():
            if count > 1 and not _lost_a_disk(history, task_history.tasks[number].sent_ns):
                yield f"call {number} is in the vault {count} times on {node}"


def repeated_only_after_a_failure(task_history: TaskHistory, history: History, finals: Finals) -> Iterator[str]:
    """A call runs again only if its handler raised, or a node that ran it has failed."""
    del finals
    for task in task_history.tasks:
        for first, second in pairwise(task.runs):
            if not (first.has_raised or _may_repeat(task_history, history, task, first, second)):
                yield f"call {task.number} of {task.target} ran on {first.node}, which did not fail, and {second.node}"


def isolated_nodes_run_their_own(task_history: TaskHistory, history: History, finals: Finals) -> Iterator[str]:
    """A node without a majority runs only calls that were submitted at a node without a majority."""
    del history, finals
    for task in task_history.tasks:
        for run in task.runs:
            began_ns = run.began_ns
            if task.is_relayed or not task_history.isolated.throughout(run.node, began_ns - IN_FLIGHT_NS, began_ns):
                continue
            # A node that is linked to the isolated node may send it a call, if the actor is not at its own host.
            is_routed = task.target in (PORTER, HERMIT) or task_history.hostless.anywhere(
                began_ns - 3 * IN_FLIGHT_NS, began_ns
            )
            if run.node != task.node and not is_routed:
                yield f"call {task.number} was submitted at {task.node}, and ran on {run.node} without a majority"


def dead_only_when_exhausted(task_history: TaskHistory, history: History, finals: Finals) -> Iterator[str]:
    """A call becomes a dead letter only by its own fault, or after many interruptions."""
    del history
    for number in finals.dead:
        task = task_history.tasks[number]
        has_run_out = any(run.attempt >= ATTEMPTS and run.has_raised for run in task.runs)
        if not (task.is_poison or has_run_out or any(run.attempt > ATTEMPTS for run in task.runs)):
            yield f"call {number} became a dead letter after the attempts {[run.attempt for run in task.runs]}"


def cancelled_never_runs(task_history: TaskHistory, history: History, finals: Finals) -> Iterator[str]:
    """A cancellation that returns True prevents all later attempts, and finds no attempt that is running or done."""
    del finals
    for task in task_history.tasks:
        at_ns = task.cancelled_ns
        if at_ns is None or _lost_a_disk(history, task.sent_ns):
            continue
        for run in task.runs:
            is_fault_free = task_history.is_fault_free(
                min(at_ns, run.began_ns) - IN_FLIGHT_NS, max(at_ns, run.began_ns)
            )
            has_spread = (
                task_history.is_fault_free(run.began_ns - SPREAD_NS, run.began_ns) and at_ns + SPREAD_NS < run.began_ns
            )
            if not run.has_raised and (has_spread or (is_fault_free and task_history.has_good_links)):
                yield f"call {task.number} was cancelled, but ran on {run.node}"


def starts_in_time(task_history: TaskHistory, history: History, finals: Finals) -> Iterator[str]:
    """In a healthy mesh no call starts before its time, and none waits for long, except for its actor's handlers."""
    del finals
    for task in task_history.tasks:
        if task.outcome is not Outcome.OK or not task.runs or history.clocks_erred or task.target == HERMIT:
            continue
        began_ns, delay_ns = task.runs[0].began_ns, task.delay_ms * MILLISECOND_NS
        if began_ns < task.sent_ns + delay_ns - 2 * MILLISECOND_NS:
            yield f"call {task.number} ran early"
        due_ns = task.answered_ns + delay_ns
        if began_ns <= due_ns + START_NS:
            continue
        since_ns = began_ns - START_NS - _busy_ns(task_history, task)
        if due_ns < since_ns and task_history.is_fault_free(since_ns, began_ns):
            yield f"call {task.number} of {task.target} waited for {START_NS // SECOND_NS} s in a healthy mesh"


def majority_makes_progress(task_history: TaskHistory, history: History, finals: Finals) -> Iterator[str]:
    """A connected majority with a host starts its due calls, whatever links and hosts the other nodes have."""
    del finals
    if history.clocks_erred or not task_history.has_good_links:
        return
    for task in task_history.tasks:
        if task.outcome is not Outcome.OK or task.may_be_cancelled or task.target == HERMIT:
            continue
        due_ns = task.answered_ns + task.delay_ms * MILLISECOND_NS
        end_ns = due_ns + START_NS
        if task.runs and task.runs[0].began_ns <= end_ns + _busy_ns(task_history, task):
            continue
        majority = task_history.connectivity.majority_throughout(due_ns, end_ns)
        has_host = any(not task_history.hostless.during(node, due_ns, end_ns) for node in majority)
        if task.node in majority and has_host and not _lost_a_disk(history, task.sent_ns):
            yield f"call {task.number} of {task.target} did not start, although {sorted(majority)} were connected"


CHECKERS: Final = (
    unfinished,
    refused_never_runs,
    applied_once,
    repeated_only_after_a_failure,
    isolated_nodes_run_their_own,
    dead_only_when_exhausted,
    cancelled_never_runs,
    starts_in_time,
    majority_makes_progress,
)


def check_tasks(task_history: TaskHistory, history: History, finals: Finals) -> list[str]:
    """Runs all checks, and returns the first few violations of each."""
    return [
        f"{check.__name__}: {text}" for check in CHECKERS for text in list(check(task_history, history, finals))[:3]
    ]


def _busy_ns(task_history: TaskHistory, task: Task) -> int:
    """Returns how long the handlers of a call's actor ran on its node, in the `START_NS` before the call began.

    An actor runs one call at a time, so a call waits for the backlog that an outage has left. Only the time in handlers
    is excused, and at most `START_NS` of it, so a queue that stalls or starves a call is still reported.
    """
    if task.target == PORTER:  # it has no state, so its calls need not wait for each other
        return 0
    first = task.runs[0]
    since_ns = first.began_ns - START_NS
    busy_ns = sum(
        max(0, min(run.began_ns + other.work_ms * MILLISECOND_NS, first.began_ns) - max(run.began_ns, since_ns))
        for other in task_history.tasks
        if other.target == task.target
        for run in other.runs
        if run.node == first.node
    )
    return min(busy_ns, START_NS)


def _may_repeat(task_history: TaskHistory, history: History, task: Task, first: TaskRun, second: TaskRun) -> bool:
    since_ns = first.began_ns - IN_FLIGHT_NS
    if task_history.failed.during(first.node, since_ns, second.began_ns) or _lost_a_disk(history, since_ns):
        return True
    # A call is sent to another node if its actor is stateless or has no local host. It is repeated if that link breaks.
    may_be_routed = task.target == PORTER or task_history.hostless.anywhere(since_ns, second.began_ns)
    if may_be_routed and not task_history.is_fault_free(since_ns, second.began_ns):
        return True
    # A single-writer actor moves between two tasks, unless a partition keeps its new node from asking the old one.
    if task.target == VAULT and task_history.unlinked.anywhere(since_ns, second.began_ns):
        return True
    if not task_history.failed.during(second.node, second.began_ns - IN_FLIGHT_NS, second.began_ns):
        return False
    # The second node has no majority. It may run its own calls, all calls as one of two voters, and calls in flight.
    is_in_flight = second.began_ns < first.began_ns + IN_FLIGHT_NS
    return (
        task.is_relayed
        or task.node == second.node
        or task_history.voters_min <= 2
        or is_in_flight
        or _was_paused(history, second)
    )


def _was_paused(history: History, run: TaskRun) -> bool:
    """Whether the node was paused just before, so that the call may have been on its way to the host."""
    return any(
        node == run.node and begin_ns <= run.began_ns <= end_ns + IN_FLIGHT_NS
        for node, begin_ns, end_ns in history.stalled_spans
    )


def _lost_a_disk(history: History, since_ns: int) -> bool:
    """Whether a disk was lost or replaced by a backup since this time."""
    return any(lost_ns >= since_ns for _, lost_ns in history.wipes) or bool(history.restored)
