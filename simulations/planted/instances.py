"""Planted bugs in the expiry of instances. Each disables the rule in its docstring."""

from collections.abc import Sequence
from typing import Any

from crdtmesh.replication.agreement.lifetime import UNLIMITED, Lifetime
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.quorum.lease.lease import Lease
from crdtmesh.replication.quorum.lease.lease_voters import LeaseVoters
from crdtmesh.replication.state.expiry.lifetimes import Lifetimes
from crdtmesh.runtime.durable.expiry.instance_expiry import InstanceExpiry
from simulations.messages.stories import instance_is_called_during_a_slow_catch_up, instance_is_used_behind_a_partition
from simulations.planted.messages import _only
from simulations.planted.patching import Patch
from simulations.planted.replication import Planted
from simulations.runs.plan import FaultPlan, RunPlan
from simulations.tasks.late_retries import instance_expires_while_its_pipe_waits


def keep_the_old_time_after_a_release(patch: Patch) -> None:
    """Violates: an instance that changes after its template has lost its ttl does not expire at the old time."""
    original = Lifetimes.after_change

    def after_change(self: Lifetimes, state: EntryKey, before: Lifetime | None, **options: Any) -> Lifetime | None:
        after = original(self, state, before, **options)
        return before if after == UNLIMITED else after

    patch.setattr(Lifetimes, "after_change", after_change)


def expire_an_instance_in_a_partition(patch: Patch) -> None:
    """Violates: a call does not end an instance that an unreachable voter may have changed."""
    patch.setattr(LeaseVoters, "has_heard_all", lambda _: True)


def take_an_answer_for_a_catch_up(patch: Patch) -> None:
    """Violates: a call ends a hidden instance only after this node has fetched the writes of every voter."""
    patch.setattr(Lease, "has_caught_up_with_all", Lease._all_answer)


def remove_a_value_with_open_work(patch: Patch) -> None:
    """Violates: an expired single-writer value stays while open work has a pin or hold in it."""
    patch.setattr(Lifetimes, "hold_values", lambda *_, **__: None)


def expire_an_instance_by_the_own_clock(patch: Patch) -> None:
    """Violates: one clock that is ahead ends no instance."""
    patch.setattr(LeaseVoters, "agreed_ms", lambda _, wall_ms: wall_ms)


def keep_the_record_of_an_expired_instance(patch: Patch) -> None:
    """Violates: an instance's record and timers go with its state."""
    patch.setattr(InstanceExpiry, "_take", lambda *_: None)


def instances_without_faults(plan: RunPlan) -> RunPlan:
    """Biases a run to instances that expire, with a release as the only event."""
    return _only(plan, "instances", FaultPlan(), 500)


def instances_with_a_wrong_clock(plan: RunPlan) -> RunPlan:
    """Biases a run to one node whose clock is wrong by up to an hour."""
    return _only(plan, "instances", FaultPlan(clock_jumps=1), 500)


PLANTED: Sequence[Planted] = (
    Planted(keep_the_old_time_after_a_release, instances_without_faults),
    Planted(expire_an_instance_in_a_partition, history=instance_is_used_behind_a_partition),
    Planted(take_an_answer_for_a_catch_up, history=instance_is_called_during_a_slow_catch_up),
    Planted(remove_a_value_with_open_work, history=instance_expires_while_its_pipe_waits),
    Planted(expire_an_instance_by_the_own_clock, instances_with_a_wrong_clock),
    Planted(keep_the_record_of_an_expired_instance, instances_without_faults),
)
"""The bugs of this module."""
