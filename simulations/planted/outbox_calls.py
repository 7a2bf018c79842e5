"""Planted bugs of outbox calls (`runtime.state.durable_calls`): each disables one rule."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any

from crdtmesh.common.call_metadata import TICK_METADATA
from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.durable.calls import outbox_relay
from crdtmesh.runtime.durable.calls.outbox_relay import OutboxRelay
from crdtmesh.runtime.durable.calls.scheduled_calls import schedule_in
from crdtmesh.runtime.durable.calls.stranded_outboxes import StrandedOutboxes
from crdtmesh.runtime.durable.delivery.dispatcher import Dispatcher, _Run
from crdtmesh.runtime.durable.schedules.cron_schedules import CronSchedules
from crdtmesh.runtime.messages import STATE_CHANGED, CallFailure
from crdtmesh.runtime.model.objects import Activation, Turn
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.runtime.state.durable_calls import DurableCall, stored_call
from crdtmesh.runtime.state.opaque_state import OpaqueState
from crdtmesh.runtime.state.state_lineage import Lineage
from crdtmesh.runtime.turns.outbox.outbox_calls import OutboxCalls
from crdtmesh.runtime.turns.replies.replies import Replies
from crdtmesh.runtime.turns.writes import results
from crdtmesh.runtime.turns.writes.ballot_writes import write_state
from crdtmesh.runtime.workflow import Workflow
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS
from crdtmesh.testing.cluster.world.shapes import PathShape
from simulations.planted.actors import busy
from simulations.planted.patching import Patch
from simulations.planted.replication import Planted
from simulations.runs.plan import FaultPlan, RunPlan, WorkloadPlan


def leave_outbox_calls_stranded(patch: Patch) -> None:
    """Violates: the outbox calls of a committed turn start without another call of their actor."""
    patch.setattr(StrandedOutboxes, "_check", lambda self, key: None)


def keep_calls_by_commits_of_their_own(patch: Patch) -> None:
    """Violates: a turn's outbox calls are part of the value that it writes."""

    def take(self: OutboxCalls, turn: Turn, workflow: Workflow, state: EntryKey) -> Workflow | None:
        del self, turn, state
        return workflow

    patch.setattr(OutboxCalls, "take", take)


def keep_calls_before_their_turn_counts(patch: Patch) -> None:
    """Violates: an outbox call is passed to the scheduler only after a majority has confirmed it."""

    def write(replica: Replica, activation: Activation, state: OpaqueState, history: Lineage, **given: Any) -> Any:
        return write_state(replica, activation, state, history, **given, relayed=history.calls)

    patch.setattr(results, "write_state", write)


def keep_calls_after_they_left_their_state(patch: Patch) -> None:
    """Violates: one replication event both schedules an outbox call and removes it from the actor's state."""
    memory: dict[Activation, list[DurableCall]] = {}

    def write(replica: Replica, activation: Activation, calls: Sequence[DurableCall], *, wall_ms: int) -> None:
        assert activation.key is not None
        entry = replica.written(activation.key)
        assert entry is not None
        state, history = opaque.from_plain(opaque.current(entry.store)), opaque.lineage_in(entry.store)
        rest = tuple(call for call in history.calls if call not in calls)
        written = write_state(replica, activation, state, history._replace(calls=rest), wall_ms=wall_ms)
        activation.unconfirmed = written
        activation.forget_copy()
        memory.setdefault(activation, []).extend(calls)

    def end(self: Replies, turn: Turn) -> None:
        if turn.activation is not None and turn.activation.key is not None and not turn.to_relay:
            for call in memory.pop(turn.activation, ()):
                key, operations = call.part(turn.activation.key)
                self._replica.update(key, operations, ticket=None, wall_ms=self._replica._kernel.wall_ms)
        original(self, turn)

    original = Replies.end_held
    patch.setattr(outbox_relay, "write_calls_out", write)
    patch.setattr(Replies, "end_held", end)


def answer_before_calls_are_moved_out(patch: Patch) -> None:
    """Violates: a turn is acknowledged once a majority has the event that relays its outbox calls."""
    confirmed: dict[Activation, set[str]] = {}

    def run(self: OutboxRelay, *, now_ns: int) -> None:
        del now_ns
        turns, self._replies.awaiting_relay = self._replies.awaiting_relay, []
        for turn in turns:  # the actor's next turn carries these outbox calls
            assert turn.activation is not None
            self._move(turn.activation, confirmed.get(turn.activation, set()))
            confirmed[turn.activation] = {call.name for call in turn.to_relay}
            turn.to_relay = ()
            self._replies.end_held(turn)

    patch.setattr(OutboxRelay, "run", run)
    leave_outbox_calls_stranded(patch)  # the repair would hide the bug


def forget_what_a_kept_call_is(patch: Patch) -> None:
    """Violates: a durable call that is delivered twice is applied once."""

    def start(self: Dispatcher, run: _Run) -> None:
        run.task.metadata.pop(OPERATION_METADATA, None)
        original(self, run)

    original = Dispatcher._start
    patch.setattr(Dispatcher, "_start", start)


def run_ticks_before_they_are_agreed_on(patch: Patch) -> None:
    """Violates: a cron occurrence is claimed by a linearizable write before it runs."""

    def write(self: CronSchedules, key: EntryKey, *values: Any, done: Callable[[CallFailure | str], None]) -> None:
        *written, left = (*values, ()) if len(values) == 2 else values
        for call in left:
            schedule = schedule_in(key, call.call)
            assert schedule is not None
            metadata = {TICK_METADATA: schedule.metadata[TICK_METADATA]}
            stored = stored_call(schedule.actor, schedule.action, schedule.type_url, schedule.payload, metadata, None)
            self._schedules.add(call.at_ms, stored, wall_ms=self._kernel.wall_ms, now_ms=self._kernel.agreed_ms)
        original(self, key, *written, done=done)

    original = CronSchedules.write
    patch.setattr(CronSchedules, "write", write)


def keep_the_call_of_a_tick_by_a_commit_of_its_own(patch: Patch) -> None:
    """Violates: the write that claims an occurrence also stores its outbox call."""

    def write(
        self: CronSchedules,
        key: EntryKey,
        before: bytes | None,
        after: bytes | None,
        left: Sequence[DurableCall] = (),
        *,
        done: Callable[[CallFailure | str], None],
    ) -> None:
        def written(answer: CallFailure | str) -> None:
            if left and answer == STATE_CHANGED:
                memory[self, key] = left
                self._schedules.schedule_at(self._kernel.wall_ms + 1_500, key)
            done(answer)

        original(self, key, before, after, done=written)

    def due(self: CronSchedules, key: EntryKey) -> None:
        for call in memory.pop((self, key), ()):
            kept, operations = call.part(key)
            self._kernel.replica.update(kept, operations, ticket=None, wall_ms=self._kernel.wall_ms)
        original_due(self, key)

    memory: dict[tuple[CronSchedules, EntryKey], Sequence[DurableCall]] = {}
    original_due = CronSchedules.due
    patch.setattr(CronSchedules, "due", due)
    original = CronSchedules.write
    patch.setattr(CronSchedules, "write", write)


def owners_of_schedules_end(plan: RunPlan) -> RunPlan:
    """Biases a run to crashes between two commits, far enough apart that nodes can claim cron occurrences."""
    faults = FaultPlan(kills=8, disk_losses=0.0, down_ns_max=SECOND_NS)
    return busy(replace(plan, faults=faults, hostile=None, stays_down=False), later=0.0, outbox_share=0.1, clients=1)


def schedules_are_split(plan: RunPlan) -> RunPlan:
    """Biases a run to owners that are isolated, while their lease is still valid, until their peers take over."""
    quiet = RunPlan(
        seed=plan.seed,
        nodes=3,
        faulty_ns=3 * plan.faulty_ns,
        faults=FaultPlan(takeovers=4),
        workload=WorkloadPlan(clients=1, think_ns_mean=5 * SECOND_NS),
    )
    return busy(quiet, later=0.0, outbox_share=0.1, clients=1, think_ns_mean=5 * SECOND_NS)


def turns_leave_calls(plan: RunPlan) -> RunPlan:
    """Biases a run to turns that all request a delayed call, and crashes between two commits."""
    faults = FaultPlan(kills=40, disk_losses=0.0, down_ns_max=SECOND_NS)
    return busy(
        replace(plan, faults=faults, stays_down=False), later=0.0, outbox_share=1.0, turns_waiting=0.0, ledgers=1
    )


def relays_are_interrupted(plan: RunPlan) -> RunPlan:
    """Biases a run to crashes while a turn waits for a majority to store the relay of its outbox call."""
    quiet = RunPlan(
        seed=plan.seed,
        nodes=3,
        faulty_ns=2 * plan.faulty_ns,
        faults=FaultPlan(kills=40, disk_losses=0.0, down_ns_max=200 * MILLISECOND_NS, all_at_once=0.0),
        workload=WorkloadPlan(clients=1, think_ns_mean=5 * SECOND_NS),
        segments=PathShape(delay_ns_max=30 * MILLISECOND_NS),
    )
    pace = {"handler_ns_max": MILLISECOND_NS, "think_ns_mean": 200 * MILLISECOND_NS}
    return busy(quiet, later=0.0, outbox_share=1.0, turns_waiting=0.0, **pace)


PLANTED: Sequence[Planted] = (
    Planted(answer_before_calls_are_moved_out, turns_leave_calls, first=3),
    Planted(forget_what_a_kept_call_is, turns_leave_calls, first=4),
    Planted(keep_calls_after_they_left_their_state, relays_are_interrupted, first=2),
    Planted(keep_calls_before_their_turn_counts, scenario="outbox_call_of_a_lost_turn"),
    Planted(keep_calls_by_commits_of_their_own, turns_leave_calls, first=4),
    Planted(keep_the_call_of_a_tick_by_a_commit_of_its_own, owners_of_schedules_end, first=3),
    Planted(leave_outbox_calls_stranded, scenario="crashed_before_the_relay"),
    Planted(run_ticks_before_they_are_agreed_on, schedules_are_split, first=6),
)
"""One for each of the rules that `tests/property/kept_call_model.py` has."""
