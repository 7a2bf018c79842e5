"""Planted bugs of kept messages: each is one of their rules left out (`message_blocks`, `kept_messages`)."""

from collections.abc import Sequence
from dataclasses import replace

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import decode
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.durable.dispatcher import Dispatcher, _Run
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.runtime.messaging.message_blocks import block_of, head_of, message_in
from crdtmesh.runtime.state.durable_calls import CallKind
from simulations.planted.patching import Patch
from simulations.planted.replication import Planted
from simulations.runs.plan import FaultPlan, MessagePlan, PathShape, RunPlan
from simulations.world.scheduler import MILLISECOND_NS, SECOND_NS


def note_each_try_in_the_message(patch: Patch) -> None:
    """A message is written once, and then only removed: a write that is concurrent with its removal survives it."""

    def ended(self: Dispatcher, run: _Run, answer: CallFailure | str) -> None:
        original(self, run, answer)
        schedule = run.task
        if schedule.about.kind is not CallKind.MESSAGE or not isinstance(answer, CallFailure):
            return
        block, name = block_of(schedule.key)
        view = self._kernel.replica.read(block)
        for element in () if view is None else list(view.store.keys):
            if head_of(element)[1] == name:
                noted = [Operation("add", (decode(element),))]
                self._kernel.replica.update(block, noted, ticket=None, wall_ms=self._kernel.wall_ms)

    original = Dispatcher._ended
    patch.setattr(Dispatcher, "_ended", ended)


def take_a_message_from_all_groups(patch: Patch) -> None:
    """Each group removes a message of its own."""

    def ended(self: Dispatcher, run: _Run, answer: CallFailure | str) -> None:
        original(self, run, answer)
        schedule = run.task
        if schedule.about.kind is CallKind.MESSAGE and not isinstance(answer, CallFailure):
            for block in list(self._kernel.replica.message_blocks()):
                view = self._kernel.replica.read(block)
                found = [message_in(element) for element in (() if view is None else view.store.keys)]
                same = [each for each in found if each is not None and each.payload == schedule.payload]
                operations = [Operation("remove", (each.to_plain(),)) for each in same]
                if operations:
                    self._kernel.replica.update(block, operations, ticket=None, wall_ms=self._kernel.wall_ms)

    original = Dispatcher._ended
    patch.setattr(Dispatcher, "_ended", ended)


def take_the_next_message_before_an_earlier_one_came(patch: Patch) -> None:
    """In order, a message waits for all that its publisher's node has written before it."""

    def has_all_between(self: Replica, key: EntryKey, first: int, last: int) -> bool:
        del self, key, first, last
        return True

    patch.setattr(Replica, "has_all_between", has_all_between)


def messages_all_the_time(plan: RunPlan) -> RunPlan:
    """Clients that hardly pause, with little beside them."""
    workload = replace(plan.workload, clients=1, padding=0, levels=0.0, overload_clients=0)
    messages = MessagePlan(clients=4, think_ns_mean=100 * MILLISECOND_NS)
    return replace(plan, messages=messages, workload=workload, flows=None, state=None, blackbox=None, hostile=None)


def messages_that_are_often_rejected(plan: RunPlan) -> RunPlan:
    """The same, and the network is cut again and again while some are tried."""
    plan = messages_all_the_time(plan)
    messages = replace(plan.messages or MessagePlan(), rejections=4)
    return replace(plan, messages=messages, faults=FaultPlan(partitions=3, partition_ns_max=15 * SECOND_NS))


def messages_over_bad_lines(plan: RunPlan) -> RunPlan:
    """The same, and what nodes tell each other is lost and comes in another order."""
    shape = PathShape(delay_ns_max=100 * MILLISECOND_NS, loss=0.2)
    return replace(messages_all_the_time(plan), payload_loss=shape)


PLANTED: Sequence[Planted] = (
    Planted(note_each_try_in_the_message, messages_that_are_often_rejected, first=8),
    Planted(take_a_message_from_all_groups, messages_all_the_time),
    Planted(take_the_next_message_before_an_earlier_one_came, messages_over_bad_lines),
)
"""All of them."""
