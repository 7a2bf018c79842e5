"""Planted bugs of replication and the engine, and the plans that bias a run towards them.

Each is a plausible mistake, patched into production code for one run. Its docstring states the rule that it breaks.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.engine.engine import Engine
from crdtmesh.persistence.base import StoreWrite
from crdtmesh.replication.agreement import registers
from crdtmesh.replication.anti_entropy.repair import Repairer
from crdtmesh.replication.anti_entropy.repair_session import RepairSession
from crdtmesh.replication.event_writer import EventWriter
from crdtmesh.replication.exchange import Exchange
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.log.checkpoint import Checkpoints
from crdtmesh.replication.messages import Repair
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.quorum.coordinator import coordinator, writes
from crdtmesh.replication.replay import Replay
from crdtmesh.replication.state.entries.entry import Entry
from crdtmesh.replication.state.expiry.expiry import Expiry
from crdtmesh.replication.state.shards.divergence import Divergence
from crdtmesh.replication.state.shards.own_dots import OwnDots
from crdtmesh.replication.state.shards.shard import Shard
from crdtmesh.runtime.turns.replies.replies import Replies
from crdtmesh.runtime.turns.turnless_updates import TurnlessUpdates
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS
from crdtmesh.testing.cluster.world.shapes import DiskShape, PathShape
from gossip.refutation import Refuter
from gossip.rules import Rules
from simulations.planted.cores import (
    accept_life_at_the_same_incarnation,
    drop_calls_at_a_full_mailbox,
    guess_the_model_of_a_push,
    keep_the_lesser_sum,
    keep_what_was_removed_before_a_handover,
    leave_the_last_word_to_an_earlier_run,
    leave_the_log_out_of_backups,
    let_refuted_suspicions_end,
    let_the_order_of_a_set_reach_bytes,
    place_by_the_hash_of_the_process,
    remove_without_a_context,
    take_late_acks,
)
from simulations.planted.patching import Patch, Plant
from simulations.runs.plan import BRIEF_PREFIX, FaultPlan, RunPlan, WorkloadPlan
from simulations.world.node import SimulatedNode

Focus = Callable[[RunPlan], RunPlan]


def acknowledge_before_sync(patch: Patch) -> None:
    """Violates: a reply waits until its update is on disk."""
    patch.setattr(Replies, "hold", Replies.reply)
    patch.setattr(TurnlessUpdates, "seal", TurnlessUpdates.promote)


def show_reads_before_sync(patch: Patch) -> None:
    """Violates: a read shows nothing that a crash could undo."""

    async def committed(self: Engine) -> None:
        del self

    patch.setattr(Engine, "committed", committed)


def compress_contexts_to_their_maximum(patch: Patch) -> None:
    """Violates: a causal context never holds a dot that was not added, so its gaps are preserved."""

    def count_applied(self: Shard, event: Any) -> None:
        self.applied.add_run((event.first >> 44) << 44 | 1, event.last)
        self.revision += 1

    patch.setattr(Shard, "_count_applied", count_applied)


def repair_by_what_is_known(patch: Patch) -> None:
    """Violates: a repair sends what the peer has not applied, because a peer can know a dot without its event."""

    def learn(self: Shard, entry: Entry, context: CausalContext) -> None:
        original(self, entry, context)
        self.applied.update(context)

    original = Shard._learn
    patch.setattr(Shard, "_learn", learn)


def repair_without_base(patch: Patch) -> None:
    """Violates: a repaired entry is sent with the shared causal context, or old dots would look concurrent."""

    def draft(self: RepairSession, *arguments: Any, **rest: Any) -> Repair:
        self._base = CausalContext(self.shard.table)
        return original(self, *arguments, **rest)

    original = RepairSession._draft
    patch.setattr(RepairSession, "_draft", draft)


def mark_unapplied_events_as_applied(patch: Patch) -> None:
    """Violates: a repair marks the dots that its sender never applied, so the receiver does not count them."""

    def own_dots(self: RepairSession, number: int) -> tuple[CausalContext, CausalContext]:
        return original(self, number)[0], CausalContext(self.shard.table)

    original = RepairSession._own_dots
    patch.setattr(RepairSession, "_own_dots", own_dots)


def keep_rows_that_have_diverged(patch: Patch) -> None:
    """Violates: a peer's row replaces an entry only if that peer has applied all of the entry's events."""
    patch.setattr(Divergence, "of", lambda self, shard, session, theirs: set())


def repair_on_the_base_of_the_first_chunk(patch: Patch) -> None:
    """Violates: a repair chunk's causal context is as new as its entries.

    See the scenario `removal_learnt_between_chunks`.
    """

    def refresh(self: RepairSession) -> None:
        base = self._base
        original(self)
        if self._next_chunk:
            self._base = base

    original = RepairSession._refresh
    patch.setattr(RepairSession, "_refresh", refresh)


def send_the_whole_context_with_a_part(patch: Patch) -> None:
    """Violates: a causal context is merged only with all entries that it covers.

    Otherwise the entries of later chunks would look removed.
    """

    def own_dots(self: RepairSession, number: int) -> tuple[CausalContext, CausalContext]:
        return self.shard.known.copy(), self.shard.known.difference(self.shard.applied)

    patch.setattr(RepairSession, "_own_dots", own_dots)


def never_repair(patch: Patch) -> None:
    """Violates: anti-entropy delivers the events of a lost push."""
    patch.setattr(Repairer, "begin_round", lambda self, relay, awaited: self._arm())
    patch.setattr(Repairer, "asks_first", lambda self, peer: False)


def drop_deltas_of_removals(patch: Patch) -> None:
    """Violates: a removal is replicated like any other event."""

    def absorb(self: Shard, entry: Entry, delta: Any, ready: Any = None) -> Any:
        if entry.data_type.is_bottom(delta.store):
            return ()
        return original(self, entry, delta, ready)

    original = Shard._absorb
    patch.setattr(Shard, "_absorb", absorb)


def reuse_replica_id_after_lost_state(patch: Patch) -> None:
    """Violates: a node takes a new replica id at every start, whatever its disk holds."""

    def new_replica_id(self: SimulatedNode, *, is_fresh: bool) -> bytes:
        return self.name.encode().ljust(16, b".") if is_fresh else original(self, is_fresh=is_fresh)

    original = SimulatedNode._new_replica_id
    patch.setattr(SimulatedNode, "_new_replica_id", new_replica_id)
    # Production has two checks against a reused replica id. Disable them, so that the checkers must find the bug.
    patch.setattr(Kernel, "check_own_dots", lambda self, shard, context, source: None)
    patch.setattr(Shard, "has_unissued_dots", lambda self, context: False)


def compute_turn_on_current_state(patch: Patch) -> None:
    """Violates: a turn's mutations are computed on what its handler saw."""
    patch.setattr(Entry, "detach", lambda self: None)


def note_applied_at_the_end_of_a_checkpoint(patch: Patch) -> None:
    """Violates: a checkpoint stores the applied set from its start, so the set is never ahead of its entries."""

    def finish(self: Checkpoints) -> Any:
        self._marks = [
            mark._replace(applied=mark.shard.applied.copy(), known=mark.shard.known.copy()) for mark in self._marks
        ]
        return original(self)

    original = Checkpoints._finish
    patch.setattr(Checkpoints, "_finish", finish)


def load_without_the_log(patch: Patch) -> None:
    """Violates: recovery replays the log after the last checkpoint."""
    patch.setattr(Replay, "take", lambda self, message: None)


def forget_to_log_what_peers_send(patch: Patch) -> None:
    """Violates: received events are logged before they become visible."""

    def on_push(self: Exchange, *arguments: Any) -> Any:
        self._event_writer.log_push = lambda message, system, events: None  # type: ignore[method-assign]
        try:
            return original(self, *arguments)
        finally:
            del self._event_writer.log_push

    original = Exchange.on_push
    patch.setattr(Exchange, "on_push", on_push)


def never_refute(patch: Patch) -> None:
    """Violates: a live member contradicts claims of its death."""
    patch.setattr(Refuter, "refute", lambda self, incarnation: None)


def never_declare_dead(patch: Patch) -> None:
    """Violates: a suspicion that nobody refutes ends in death."""
    patch.setattr(Rules, "on_suspicion_over", lambda self, name: None)


def break_ties_by_arrival(patch: Patch) -> None:
    """Violates: the winner of concurrent writes to a register does not depend on their order of arrival."""
    patch.setattr(registers, "by_rank", lambda store: list(store.values())[::-1])


def absorb_context_early(patch: Patch) -> None:
    """Violates: a causal context is merged together with its entries, or new dots would look removed."""

    def absorb(self: Shard, entry: Entry, delta: Any, *ready: Any) -> Any:
        self.known.update(delta.context)
        return original(self, entry, delta, *ready)

    original = Shard._absorb
    patch.setattr(Shard, "_absorb", absorb)


def put_two_entries_under_one_dot(patch: Patch) -> None:
    """Violates: each primitive mutation takes a dot of its own."""

    def next_dot(self: OwnDots) -> Any:
        dot = self.next
        self.next = dot + 1
        return dot & ~1 or dot

    patch.setattr(OwnDots, "next_dot", next_dot)


def acknowledge_levels_with_one_disk(patch: Patch) -> None:
    """Violates: a write is acknowledged only when as many disks have it as its consistency level requires."""
    for module in (coordinator, writes):
        patch.setattr(module, "needed_of", lambda level, voters, kernel: 1)


def answer_well_after_a_failed_commit(patch: Patch) -> None:
    """Violates: an update whose commit failed is not acknowledged."""
    patch.setattr(Replies, "commit_failed", lambda self, ticket, reason: self.committed(ticket))


def expire_each_by_its_own_clock(patch: Patch) -> None:
    """Violates: an expired entry is removed by a replicated event, not dropped silently by each node."""

    def hide(self: Expiry, key: Any, **rest: Any) -> None:
        original(self, key, **rest)
        entry = self._systems.entry(key)
        if entry is not None:
            entry.store = entry.data_type.bottom()

    original = Expiry.hide
    patch.setattr(Expiry, "hide", hide)


def expire_by_the_first_word(patch: Patch) -> None:
    """Violates: an entry whose TTL was extended expires at the new time."""

    def set_time(self: Expiry, key: EntryKey, expires_ms: int) -> None:
        original(self, key, min(expires_ms, self.of(key) or expires_ms))

    original = Expiry._set_time
    patch.setattr(Expiry, "_set_time", set_time)


def forget_to_log_what_may_wait(patch: Patch) -> None:
    """Violates: an update that does not wait for the disk is synced within the interval of its durability mode."""
    log_later = EventWriter._log_later

    def forget(self: EventWriter, message: bytes, events: int, put: Callable[[StoreWrite], None]) -> None:
        if put == self._kernel.barrier.postpone:
            self._logged(message, events)
        else:
            log_later(self, message, events, put)

    patch.setattr(EventWriter, "_log_later", forget)


def as_drawn(plan: RunPlan) -> RunPlan:
    """Returns the plan unchanged."""
    return plan


def many_turns(plan: RunPlan) -> RunPlan:
    """Biases a run to turns that wait and race with updates from other nodes.

    There are sixteen sets, because later turns overwrite most mistakes and only each set's last turn shows them. There
    are no other faults, so that turns finish.
    """
    workload = WorkloadPlan(
        clients=8,
        think_ns_mean=50 * MILLISECOND_NS,
        keys=16,
        elements=0,
        stickiness=0.0,
        batch=0.0,
        turns=0.5,
        turns_waiting=1.0,
        handler_ns_max=SECOND_NS,
        up_counter=0.0,
        read=0.0,
        mix=(("ORSet", 1.0),),
    )
    return RunPlan(seed=plan.seed, nodes=plan.nodes, faulty_ns=plan.faulty_ns, workload=workload)


def many_crashes(plan: RunPlan) -> RunPlan:
    """Biases a run to crashes, restarts and checkpoints all the time, on slow disks, with many readers."""
    faults = replace(plan.faults, crashes=20, down_ns_max=SECOND_NS)
    workload = replace(plan.workload, clients=6, think_ns_mean=100 * MILLISECOND_NS, keys=1, up_counter=2.0, read=4.0)
    replication = replace(plan.replication, checkpoint_log_rows=5, checkpoint_slice_entries=1)
    disk = replace(plan.disk, slow=0.2, slow_ns_max=2 * SECOND_NS)
    return replace(plan, faults=faults, workload=workload, disk=disk, replication=replication)


def many_lost_disks(plan: RunPlan) -> RunPlan:
    """Biases a run to updates at high levels, while nodes lose their disks one after another during partitions."""
    faults = replace(plan.faults, crashes=6, disk_losses=1.0, down_ns_max=SECOND_NS, partitions=6, joins=0)
    workload = replace(plan.workload, clients=6, think_ns_mean=50 * MILLISECOND_NS, levels=1.0, turns=0.0)
    return replace(plan, faults=faults, workload=workload)


def many_backups(plan: RunPlan) -> RunPlan:
    """Biases a run to constant crashes, for long enough that some nodes restart from a backup."""
    faults = FaultPlan(crashes=100, disk_losses=0.0, all_at_once=0.0, down_ns_max=SECOND_NS)
    replication = replace(plan.replication, checkpoint_log_rows=50)
    workload = replace(plan.workload, clients=4, padding=0, overload_clients=0)
    changes = replace(plan, faulty_ns=60 * SECOND_NS, state=None, flows=None, hostile=None)
    return replace(changes, faults=faults, replication=replication, workload=workload)


def many_failing_disks(plan: RunPlan) -> RunPlan:
    """Biases a run to disks whose transactions often fail."""
    disk = replace(plan.disk, error=0.02)
    workload = replace(plan.workload, clients=6, think_ns_mean=50 * MILLISECOND_NS)
    return replace(plan, disk=disk, workload=workload)


def one_register(plan: RunPlan) -> RunPlan:
    """Biases a run to clients that all write one register."""
    workload = replace(plan.workload, clients=6, think_ns_mean=50 * MILLISECOND_NS, keys=1, up_counter=0.0, read=0.0)
    return replace(plan, workload=replace(workload, mix=(("LWWRegister", 1.0),)))


def one_set(plan: RunPlan) -> RunPlan:
    """Biases a run to clients that all add to and remove from one set."""
    return replace(one_register(plan), workload=replace(one_register(plan).workload, mix=(("ORSet", 1.0),), elements=0))


def many_brief(plan: RunPlan) -> RunPlan:
    """Biases a run to updates that do not wait for the disk, and a crash of all nodes when most should be synced."""
    workload = replace(plan.workload, clients=6, think_ns_mean=200 * MILLISECOND_NS, brief=1.0, up_counter=0, read=0)
    rules = ((f"{BRIEF_PREFIX}*", 100),)
    # Repairs and checkpoints write to disk immediately, so make both rare.
    replication = ReplicationOptions(durability_rules=rules, repair_interval_ns=30 * SECOND_NS)
    faults = FaultPlan(crashes=1, disk_losses=0.0, all_at_once=1.0, down_ns_max=SECOND_NS)
    workload = replace(workload, mix=(("ORSet", 0.0),), expiring=0.0, overload_clients=0)
    plan = replace(plan, state=None, hostile=None, stays_down=False, payload_loss=None, disk=DiskShape())
    plan = replace(plan, datagrams=PathShape(), segments=PathShape(), hostless=0)
    return replace(plan, workload=workload, replication=replication, faults=faults, faulty_ns=40 * SECOND_NS)


def many_expiring(plan: RunPlan) -> RunPlan:
    """Biases a run to sets that expire, updated all the time."""
    workload = replace(plan.workload, clients=6, think_ns_mean=100 * MILLISECOND_NS, expiring=10.0)
    return replace(plan, workload=workload)


def many_losses(plan: RunPlan) -> RunPlan:
    """Biases a run to lossy links, with additions to and removals from sets."""
    workload = replace(
        plan.workload, clients=6, think_ns_mean=100 * MILLISECOND_NS, keys=2, elements=0, mix=(("ORSet", 1.0),)
    )
    replication = replace(plan.replication, repair_chunk_bytes=192 * 1024)
    loss = PathShape(delay_ns_max=500 * MILLISECOND_NS, loss=0.3)
    return replace(plan, workload=workload, payload_loss=loss, replication=replication)


def many_rows(plan: RunPlan) -> RunPlan:
    """Biases a run to partitions in which both sides change sets that stay small enough to be repaired as rows."""
    workload = WorkloadPlan(
        clients=6, think_ns_mean=200 * MILLISECOND_NS, keys=16, elements=0, stickiness=0.0, mix=(("ORSet", 1.0),)
    )
    return RunPlan(
        seed=plan.seed,
        nodes=plan.nodes,
        faulty_ns=plan.faulty_ns,
        workload=workload,
        faults=FaultPlan(partitions=4, partition_ns_max=5 * SECOND_NS),
        replication=ReplicationOptions(repair_rows_min=1),
    )


def many_chunks(plan: RunPlan) -> RunPlan:
    """Biases a run to lossy links, and repairs with one entry per message while many entries change."""
    plan = many_losses(plan)
    workload = replace(plan.workload, keys=32, clients=8, think_ns_mean=40 * MILLISECOND_NS)
    replication = replace(plan.replication, shards=1, repair_chunk_bytes=1, repair_chunks_in_flight=1)
    loss = PathShape(delay_ns_max=500 * MILLISECOND_NS, loss=0.5)
    return replace(plan, workload=workload, payload_loss=loss, replication=replication)


def late_answers(plan: RunPlan) -> RunPlan:
    """Biases a run to datagrams that are delayed by seconds, and nodes that stay down for seconds."""
    datagrams = PathShape(delay_ns_max=500 * MILLISECOND_NS, tail=0.4, tail_ns_max=5 * SECOND_NS)
    faults = replace(plan.faults, crashes=8, down_ns_max=8 * SECOND_NS)
    return replace(plan, datagrams=datagrams, faults=faults)


def full_mailboxes(plan: RunPlan) -> RunPlan:
    """Biases a run to slow handlers whose mailboxes hold only one call."""
    plan = many_turns(plan)
    return replace(plan, mailbox_max=1, window_max=1, workload=replace(plan.workload, turns=1.0, keys=1))


def many_routes(plan: RunPlan) -> RunPlan:
    """Biases a run to a node without a host, which forwards its calls to other nodes."""
    workload = replace(plan.workload, turns=1.0, clients=6, keys=4, think_ns_mean=100 * MILLISECOND_NS)
    return replace(plan, hostless=1, workload=workload)


@dataclass(frozen=True)
class Planted:
    """A bug to plant.

    Attributes:
        plant: applies the patch.
        focus: biases the plan, for a bug that an ordinary run seldom exposes.
        scenario: the scenario that catches it, if random runs reach the branch too seldom; otherwise empty.
        history: runs one short history of bare cores for a seed. If set, it replaces whole runs.
        is_repeated: each run is repeated in a process with another hash seed, and must be the same.
        first: the seed at which tests start, which exposes the bug early. It affects only their duration.
    """

    plant: Plant
    focus: Focus = as_drawn
    scenario: str = ""
    history: Callable[[int], list[str]] | None = None
    is_repeated: bool = False
    first: int = 1


PLANTED: Sequence[Planted] = (
    Planted(absorb_context_early),
    Planted(accept_life_at_the_same_incarnation),
    Planted(acknowledge_before_sync),
    Planted(acknowledge_levels_with_one_disk, many_lost_disks, first=3),
    Planted(answer_well_after_a_failed_commit, many_failing_disks),
    Planted(break_ties_by_arrival, one_register, first=2),
    Planted(compress_contexts_to_their_maximum, first=2),
    Planted(compute_turn_on_current_state, many_turns, first=2),
    Planted(drop_calls_at_a_full_mailbox, full_mailboxes),
    Planted(drop_deltas_of_removals),
    Planted(expire_by_the_first_word, many_expiring),
    Planted(expire_each_by_its_own_clock, many_expiring),
    Planted(forget_to_log_what_may_wait, many_brief),
    Planted(forget_to_log_what_peers_send, many_crashes, first=4),
    Planted(guess_the_model_of_a_push, many_losses, first=2),
    Planted(keep_rows_that_have_diverged, many_rows),
    Planted(keep_the_lesser_sum),
    Planted(keep_what_was_removed_before_a_handover, scenario="removed_before_a_handover"),
    Planted(leave_the_last_word_to_an_earlier_run, scenario="announced_with_a_clock_ahead"),
    Planted(let_refuted_suspicions_end),
    Planted(leave_the_log_out_of_backups, many_backups),
    Planted(let_the_order_of_a_set_reach_bytes, is_repeated=True),
    Planted(load_without_the_log, first=2),
    Planted(mark_unapplied_events_as_applied, many_losses, first=10),
    Planted(never_declare_dead),
    Planted(never_refute, scenario="suspected_after_a_short_stall"),
    Planted(never_repair),
    Planted(note_applied_at_the_end_of_a_checkpoint, many_crashes, first=2),
    Planted(place_by_the_hash_of_the_process, many_routes, is_repeated=True),
    Planted(put_two_entries_under_one_dot),
    Planted(remove_without_a_context, one_set),
    Planted(repair_by_what_is_known, first=2),
    Planted(repair_on_the_base_of_the_first_chunk, scenario="removal_learnt_between_chunks"),
    Planted(repair_without_base),
    Planted(reuse_replica_id_after_lost_state, first=2),
    Planted(send_the_whole_context_with_a_part, many_chunks),
    Planted(show_reads_before_sync, many_crashes),
    Planted(take_late_acks, late_answers),
)
"""The bugs of this module."""

FOCUSES: Sequence[Focus] = tuple({planted.focus.__name__: planted.focus for planted in PLANTED}.values())
"""All that are used."""
