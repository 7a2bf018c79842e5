"""Planted bugs of the delivery core: each leaves out one rule of durable calls (`runtime.durable`)."""

from collections.abc import Callable, Sequence
from functools import partial

from crdtmesh.engine.sleep_watch import SleepWatch
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.quorum.lease.lease import Lease, LeaseState
from crdtmesh.replication.quorum.lease.voter_clock import VoterClock
from crdtmesh.runtime.durable.control.call_commands import CallCommands
from crdtmesh.runtime.durable.delivery.attempts import Attempts
from crdtmesh.runtime.durable.delivery.dispatcher import Dispatcher, _Run
from crdtmesh.runtime.durable.delivery.ownership import Ownership, Permit, Queue
from crdtmesh.runtime.durable.listing.call_list import ListedCall
from crdtmesh.runtime.durable.tasks.retry import Retry
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.liveness.liveness import Liveness
from crdtmesh.runtime.liveness.witnesses import Witnesses
from crdtmesh.runtime.messages import CallFailure, TaskGuard
from crdtmesh.runtime.model.objects import Activation
from crdtmesh.runtime.standing.lease_view import LeaseView
from crdtmesh.runtime.standing.rules import Absence
from crdtmesh.runtime.turns.deduplication.pending_routes import PendingRoutes
from crdtmesh.runtime.turns.deduplication.task_pins import Admission, TaskPins
from crdtmesh.runtime.turns.dispatch import Turns
from simulations.outages.sleep import asleep
from simulations.planted.patching import Patch
from simulations.planted.replication import Planted
from simulations.runs.plan import RunPlan, TaskPlan, WorkloadPlan
from simulations.runs.run import execute
from simulations.tasks import orderly_stops, stories


def start_tasks_without_a_lease(patch: Patch) -> None:
    """Violates: a node starts the durable calls that it owns only while it holds its lease."""
    patch.setattr(LeaseView, "state", property(lambda self: LeaseState.CURRENT))


def compute_owners_from_the_members(patch: Patch) -> None:
    """Violates: the owner of a queue of durable calls is recorded; hashing over the members only proposes an owner."""

    def holds(self: Ownership, queue: Queue, *, is_busy: bool) -> bool:
        del is_busy
        return self._proposed(queue.hashed, queue.actor) == self._node

    patch.setattr(Ownership, "_holds", holds)


def transfer_a_busy_queue(patch: Patch) -> None:
    """Violates: an owner transfers a queue only when it has nothing in flight."""

    def holds(self: Ownership, queue: Queue, *, is_busy: bool) -> bool:
        del is_busy
        return original(self, queue, is_busy=False)

    original = Ownership._holds
    patch.setattr(Ownership, "_holds", holds)


def take_over_by_the_own_view(patch: Patch) -> None:
    """Violates: a node takes over a queue only if a majority has lost contact with its owner."""
    patch.setattr(Liveness, "may_replace", lambda self, owner: owner not in self._routes.reachable)


def run_all_tasks_without_a_majority(patch: Patch) -> None:
    """Violates: without a majority a node runs only its own tasks."""
    patch.setattr(Ownership, "_without_majority", lambda self, queue, is_survivor: Permit.ALL)


def run_no_task_without_a_majority(patch: Patch) -> None:
    """Violates: without a majority a node still runs its own tasks."""
    patch.setattr(Ownership, "_without_majority", lambda self, queue, is_survivor: Permit.NONE)


def leave_the_tasks_of_the_other_voter(patch: Patch) -> None:
    """Violates: the survivor of two voters runs all tasks."""
    patch.setattr(Ownership, "_without_majority", lambda self, queue, is_survivor: Permit.OWN)


def ignore_the_stand_in(patch: Patch) -> None:
    """Violates: an owner that returns waits for the tasks that another node has started without a majority."""
    patch.setattr(Ownership, "_has_stand_in", lambda self, name: False)


def stand_in_beside_a_majority(patch: Patch) -> None:
    """Violates: a node that reaches a majority through a peer leaves its tasks to that majority."""
    patch.setattr(Liveness, "majority_nodes", lambda self: frozenset())


def wait_for_an_owner_without_a_majority(patch: Patch) -> None:
    """Violates: a majority takes over the work of a live node that is linked to too few voters."""
    patch.setattr(Witnesses, "lacks_majority", lambda self, node: False)


def pin_no_task(patch: Patch) -> None:
    """Violates: an opaque state pins (keeps) a durable call's operation id until a majority has the call's removal."""
    patch.setattr(TaskPins, "updated", lambda self, state, guard, pins, stamp: b"")


def adopt_a_state_without_catching_up(patch: Patch) -> None:
    """Violates: a node catches up before it starts calls, if another node has dropped pinned operation ids.

    It needs the removals of the calls that had those ids.
    """
    patch.setattr(TaskPins, "_has_removals", lambda self, state, mark: True)


def start_a_task_that_was_removed_meanwhile(patch: Patch) -> None:
    """Violates: a task that has waited in a mailbox starts only if it is still open. Two mechanisms ensure that."""
    original = TaskPins.admission

    def admission(self: TaskPins, activation: Activation, guard: TaskGuard, pins: bytes) -> Admission:
        found = original(self, activation, guard, pins)
        return Admission.RUN if found is Admission.DROP else found

    patch.setattr(TaskPins, "admission", admission)
    patch.setattr(Dispatcher, "closed", lambda self, key: self.attempts.forget(key))


def trust_the_own_clock(patch: Patch) -> None:
    """Violates: a call is due by the voters' median clock."""
    patch.setattr(VoterClock, "median_ms", lambda self, now_ns, wall_ms: wall_ms)


def charge_all_tasks_with_a_lost_host(patch: Patch) -> None:
    """Violates: a host's crash is blamed on a call only if it was the only call in flight, or the only suspect."""

    def failed(self: Dispatcher, run: _Run, failure: CallFailure, *, is_charged: bool) -> None:
        del is_charged
        original(self, run, failure, is_charged=True)

    original = Dispatcher._failed
    patch.setattr(Dispatcher, "_failed", failed)
    patch.setattr(Attempts, "is_suspect", lambda self, key: False)


def cancel_without_asking_the_owner(patch: Patch) -> None:
    """Violates: a call that has started is not reported as cancelled."""

    def withhold(self: Dispatcher, key: EntryKey) -> bool:
        original(self, key)
        return True

    original = Dispatcher.withhold
    patch.setattr(Dispatcher, "withhold", withhold)


def withhold_only_the_calls_that_have_arrived(patch: Patch) -> None:
    """Violates: a node that is asked to withhold a call does not start it when it arrives later."""

    def withhold(
        self: CallCommands,
        system: str,
        name: str,
        expected: Sequence[str],
        done: Callable[[Sequence[ListedCall], Sequence[str]], None],
    ) -> None:
        if expected:  # the second request, which is for the peers that lacked the call, is not sent
            done(self._withhold(system, name, expected), ())
        else:
            original(self, system, name, expected, done)

    original = CallCommands._withhold_everywhere
    patch.setattr(CallCommands, "_withhold_everywhere", withhold)


def count_no_attempt(patch: Patch) -> None:
    """Violates: failed attempts count toward the retry policy."""

    def decide(self: Dispatcher, run: _Run, failure: CallFailure, attempts: int, *, is_charged: bool) -> Retry | None:
        retry = original(self, run, failure, attempts, is_charged=is_charged)
        return None if retry is None else retry._replace(attempts=0)

    original = Dispatcher._decide
    patch.setattr(Dispatcher, "_decide", decide)


def recall_no_task(patch: Patch) -> None:
    """Violates: a node that stops takes back the tasks that its hosts have not started."""
    patch.setattr(Turns, "recall", lambda self, turn: None)


def preempt_a_running_task(patch: Patch) -> None:
    """Violates: a single-writer actor finishes its running task before it moves."""
    patch.setattr(Dispatcher, "runs_tasks", lambda self, actor: False)


def overlook_a_sleep(patch: Patch) -> None:
    """Violates: shared calls that came due while a node slept wait for a majority."""
    patch.setattr(SleepWatch, "check", lambda self: None)


def keep_the_lease_through_a_suspend(patch: Patch) -> None:
    """Violates: a lease ends during a suspend, although the monotonic clock stands still."""
    patch.setattr(Lease, "slept", lambda self, suspended_ns, now_ns: None)


def date_a_wake_by_the_voters_readings(patch: Patch) -> None:
    """Violates: shared calls that came due while a virtual machine was paused wait for a majority."""

    def came_due_unseen(self: Kernel, due_ms: int) -> bool:
        awake_since_ms = self.agreed_ms - (self.now_ns - self._awake_since_ns) // 1_000_000
        return 0 < due_ms <= awake_since_ms and self.standing.absence is not Absence.NONE

    patch.setattr(Kernel, "came_due_unseen", came_due_unseen)


def count_a_delay_from_the_readings_before_a_pause(patch: Patch) -> None:
    """Violates: a call that a virtual machine accepts after a pause waits for its whole delay."""
    patch.setattr(VoterClock, "delay_start_ms", VoterClock.median_ms)


def _sleeps(kind: str, seed: int) -> list[str]:
    plan = RunPlan(seed=seed, nodes=3, faulty_ns=0, workload=WorkloadPlan(clients=0), tasks=TaskPlan(think_ns_mean=0))
    return execute(asleep(plan, kind)).failures


def skip_the_route_in_a_retry(patch: Patch) -> None:
    """Violates: a retry repeats a pipe or forward that has not succeeded."""
    patch.setattr(PendingRoutes, "repeated_call", lambda self, turn: None)


PLANTED: Sequence[Planted] = (
    Planted(overlook_a_sleep, history=partial(_sleeps, "stop")),
    Planted(keep_the_lease_through_a_suspend, history=partial(_sleeps, "suspend")),
    Planted(date_a_wake_by_the_voters_readings, history=partial(_sleeps, "guest")),
    Planted(count_a_delay_from_the_readings_before_a_pause, history=partial(_sleeps, "guest")),
    Planted(adopt_a_state_without_catching_up, history=stories.next_owner_lacks_a_removal),
    Planted(cancel_without_asking_the_owner, history=stories.running_call_is_cancelled),
    Planted(charge_all_tasks_with_a_lost_host, history=stories.call_kills_its_host),
    Planted(compute_owners_from_the_members, history=stories.owner_returns_during_a_long_call),
    Planted(count_no_attempt, history=stories.call_fails_twice),
    Planted(ignore_the_stand_in, history=stories.one_of_two_returns),
    Planted(leave_the_tasks_of_the_other_voter, history=stories.one_of_two_returns),
    Planted(pin_no_task, history=stories.operation_id_expires),
    Planted(preempt_a_running_task, history=orderly_stops.single_writer_returns_with_a_backlog),
    Planted(recall_no_task, history=orderly_stops.owner_restarts_with_a_backlog),
    Planted(run_all_tasks_without_a_majority, history=stories.owner_is_isolated),
    Planted(run_no_task_without_a_majority, history=stories.owner_is_isolated),
    Planted(skip_the_route_in_a_retry, history=stories.forward_fails_and_its_owner_is_isolated),
    Planted(stand_in_beside_a_majority, history=stories.node_without_a_host_reaches_only_the_owner),
    Planted(start_a_task_that_was_removed_meanwhile, history=stories.next_owner_lacks_a_removal),
    Planted(start_tasks_without_a_lease, history=stories.owner_resumes),
    Planted(take_over_by_the_own_view, history=stories.isolated_node_returns_during_a_long_call),
    Planted(transfer_a_busy_queue, history=stories.owner_returns_during_a_long_call),
    Planted(trust_the_own_clock, history=stories.one_clock_jumps),
    Planted(wait_for_an_owner_without_a_majority, history=stories.owner_reaches_only_one_voter),
    Planted(withhold_only_the_calls_that_have_arrived, history=stories.call_is_cancelled_in_transit),
)
"""The bugs of this module."""
