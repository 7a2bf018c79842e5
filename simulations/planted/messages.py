"""Planted bugs of durable messages, the outbox and cron. Each disables the rule in its docstring."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from heapq import heappush
from typing import Any

from crdtmesh.common import call_metadata
from crdtmesh.common.call_metadata import HEIRS, Heirs
from crdtmesh.common.levels import NODE_METADATA
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import decode
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.update import Update
from crdtmesh.runtime.durable.delivery.dispatcher import Dispatcher, _Run
from crdtmesh.runtime.durable.messages.backlog import Backlog, Stored
from crdtmesh.runtime.durable.messages.limits import BacklogLimits
from crdtmesh.runtime.durable.messages.order import MessageOrder
from crdtmesh.runtime.durable.messages.source import DurableMessages
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.runtime.state.durable_calls import CallKind
from crdtmesh.runtime.topics.consumers import Balancer, Consumer
from crdtmesh.runtime.topics.message_blocks import block_of, head_of, message_in
from crdtmesh.runtime.topics.publishing import Publishing
from crdtmesh.runtime.turns.outbox.outbox_calls import OutboxCalls
from crdtmesh.runtime.workflow import Workflow
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS
from crdtmesh.testing.cluster.world.shapes import PathShape
from simulations.messages.stories import node_crashes_after_a_failed_delivery, publisher_restarts_before_its_push
from simulations.planted.patching import Patch
from simulations.planted.replication import Planted
from simulations.runs.plan import FaultPlan, MessagePlan, RunPlan, WorkloadPlan


def note_each_try_in_the_message(patch: Patch) -> None:
    """Violates: a stored message is never rewritten, because a concurrent write would survive its removal."""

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
    """Violates: each consumer group removes only its own copy of a message."""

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
    """Violates: an ordered subscriber's message waits for all earlier messages of its publisher's node."""

    def has_all_between(self: Replica, key: EntryKey, first: int, last: int) -> bool:
        del self, key, first, last
        return True

    patch.setattr(Replica, "has_all_between", has_all_between)


def take_the_messages_of_a_new_run_without_catching_up(patch: Patch) -> None:
    """Violates: with ordered delivery, a node's first message after a restart waits for its earlier messages."""
    patch.setattr(MessageOrder, "_lacks_earlier_run", lambda self, run: False)


def route_a_stateless_turns_effects_before_storing_them(patch: Patch) -> None:
    """Violates: an outbox call is stored before its target is resolved."""

    def take_stateless(self: OutboxCalls, turn: Any, workflow: Workflow) -> Workflow | None:
        original(self, turn, workflow._replace(effects=()))
        return workflow

    original = OutboxCalls.take_stateless
    patch.setattr(OutboxCalls, "take_stateless", take_stateless)


def let_effects_inherit_the_node_pin(patch: Patch) -> None:
    """Violates: an effect runs wherever its target runs, whichever node the first call named."""
    patch.setattr(call_metadata, "HEIRS", {**HEIRS, NODE_METADATA: Heirs.ALL})


def publish_before_catching_up(patch: Patch) -> None:
    """Violates: a node that has just started learns the subscriptions before it stores a message."""
    patch.setattr(Publishing, "is_ready", property(lambda _: True))


def acknowledge_a_subscription_that_others_lack(patch: Patch) -> None:
    """Violates: a subscription is acknowledged when the linked nodes have it."""

    def confirm(self: Publishing, turn: Any, actor: Any, now_ns: int) -> None:
        self._replies.reply(turn, "", b"")

    patch.setattr(Publishing, "confirm", confirm)


def drop_the_oldest_messages_of_a_full_backlog(patch: Patch) -> None:
    """Violates: a full backlog refuses new messages."""

    def refusal(self: BacklogLimits, backlogs: Sequence[Backlog], size_bytes: int) -> tuple[ErrorCode, str] | None:
        for block in [each.oldest_blocks()[0] for each in backlogs if each.count >= self.count_max]:
            self._kernel.replica.update(block, [Operation("clear")], ticket=None, wall_ms=self._kernel.wall_ms)
        return None

    patch.setattr(BacklogLimits, "refusal", refusal)


def expire_a_block_with_its_first_message(patch: Patch) -> None:
    """Violates: a message does not expire together with an older message in its block.

    The patch uses five seconds in place of the 30 days.
    """

    def changed(self: DurableMessages, block: EntryKey, touched: Any, *, is_loaded: bool = False) -> None:
        original(self, block, touched, is_loaded=is_loaded)
        if not is_loaded and self._replica.read(block) is not None and self._replica.expires_ms(block) is None:
            self._replica.apply(Update(block, (), ttl_ms=5_000), wall_ms=self._kernel.wall_ms)

    original = DurableMessages.changed
    patch.setattr(DurableMessages, "changed", changed)


def take_a_backlog_block_by_block(patch: Patch) -> None:
    """Violates: an ordered subscriber gets its backlog in publishing order, also within one stored block."""

    def push(self: Backlog, block: EntryKey, elements: Mapping[bytes, Any]) -> None:
        for element in elements:
            heappush(self._next, Stored(self.blocks[block][0], head_of(element)[1], block, element))

    patch.setattr(Backlog, "_push", push)


def give_all_messages_to_one_consumer(patch: Patch) -> None:
    """Violates: the consumers of a group share its messages."""

    def offer(self: Balancer, consumers: Sequence[Consumer], *, now_ns: int) -> int:
        return original(self, consumers[:1], now_ns=now_ns)

    original = Balancer.offer
    patch.setattr(Balancer, "offer", offer)


def claim_occurrences_by_the_own_clock(patch: Patch) -> None:
    """Violates: cron occurrences become due by the voters' median clock."""
    patch.setattr(Kernel, "agreed_ms", property(lambda kernel: kernel.wall_ms))


def messages_all_the_time(plan: RunPlan) -> RunPlan:
    """Biases a run to publishers that hardly pause, with little other load."""
    workload = replace(plan.workload, clients=1, padding=0, levels=0.0, overload_clients=0)
    messages = MessagePlan(clients=4, think_ns_mean=100 * MILLISECOND_NS)
    return replace(plan, messages=messages, workload=workload, flows=None, state=None, blackbox=None, hostile=None)


def _only(plan: RunPlan, part: str, faults: FaultPlan, think_ms: int = 200) -> RunPlan:
    """Returns a plan with one workload, on good networks and disks, with only these faults."""
    messages = MessagePlan(clients=2, think_ns_mean=think_ms * MILLISECOND_NS, stickiness=0.0, parts=(part,))
    workload = WorkloadPlan(clients=1, think_ns_mean=5 * SECOND_NS)
    return RunPlan(
        seed=plan.seed, nodes=3, faulty_ns=plan.faulty_ns, faults=faults, workload=workload, messages=messages
    )


def messages_over_lossy_links(plan: RunPlan) -> RunPlan:
    """Biases a run to busy publishers whose replication messages are lost and reordered, without other faults."""
    shape = PathShape(delay_ns_max=100 * MILLISECOND_NS, loss=0.2)
    return replace(_only(plan, "listeners", FaultPlan(), 100), payload_loss=shape)


def _restarts(count: int, down_s: int) -> FaultPlan:
    return FaultPlan(crashes=count, down_ns_max=down_s * SECOND_NS, disk_losses=0.0, all_at_once=0.0)


def sales_with_restarts(plan: RunPlan) -> RunPlan:
    """Biases a run to restarts of a target's only host, which stays down until the other nodes notice."""
    return replace(_only(plan, "outbox", _restarts(4, 20), 500), faulty_ns=2 * plan.faulty_ns)


def subscriptions_with_restarts(plan: RunPlan) -> RunPlan:
    """Biases a run to nodes that miss new subscriptions while they are down."""
    return _only(plan, "subscriptions", _restarts(3, 5), 50)


def subscriptions_with_slow_pushes(plan: RunPlan) -> RunPlan:
    """Biases a run to new subscriptions that reach the other nodes late."""
    plan = _only(plan, "subscriptions", FaultPlan(), 50)
    return replace(plan, replication=replace(plan.replication, push_interval_ns=SECOND_NS))


def small_backlogs_and_a_stuck_reader(plan: RunPlan) -> RunPlan:
    """Biases a run to backlogs that fill up and one reader that never acknowledges, without faults."""
    plan = _only(plan, "subscriptions", FaultPlan())
    return replace(plan, messages=replace(plan.messages or MessagePlan(), backlog_max=30, has_stuck_reader=True))


def one_clock_jumps(plan: RunPlan) -> RunPlan:
    """Biases a run to one node whose clock is wrong by up to an hour."""
    return _only(plan, "schedules", FaultPlan(clock_jumps=1))


PLANTED: Sequence[Planted] = (
    Planted(route_a_stateless_turns_effects_before_storing_them, sales_with_restarts),
    Planted(let_effects_inherit_the_node_pin, sales_with_restarts),
    Planted(take_a_backlog_block_by_block, sales_with_restarts),
    Planted(publish_before_catching_up, subscriptions_with_restarts),
    Planted(acknowledge_a_subscription_that_others_lack, subscriptions_with_slow_pushes),
    Planted(drop_the_oldest_messages_of_a_full_backlog, small_backlogs_and_a_stuck_reader),
    Planted(expire_a_block_with_its_first_message, small_backlogs_and_a_stuck_reader),
    Planted(give_all_messages_to_one_consumer, small_backlogs_and_a_stuck_reader),
    Planted(claim_occurrences_by_the_own_clock, one_clock_jumps, first=4),
    Planted(note_each_try_in_the_message, history=node_crashes_after_a_failed_delivery),
    Planted(take_a_message_from_all_groups, messages_all_the_time),
    Planted(take_the_messages_of_a_new_run_without_catching_up, history=publisher_restarts_before_its_push),
    Planted(take_the_next_message_before_an_earlier_one_came, messages_over_lossy_links, first=3),
)
"""The bugs of this module."""
