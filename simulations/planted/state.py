"""Planted bugs of the service `State` and of trimmed history, which the checkers of `State` must catch.

The docstring of each names the rule that it breaks.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any

from crdtmesh.common.levels import LOCAL
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.edge.grpc_api.state import state as edge_state
from crdtmesh.engine.replica_requests import ReplicaRequests
from crdtmesh.replication import updates as updating
from crdtmesh.replication.log.loader import EntryLoader
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.quorum.catch_up.recovery import Recovery
from crdtmesh.replication.quorum.coordinator.coordinator import Coordinator
from crdtmesh.replication.quorum.quorum import Quorum
from crdtmesh.replication.quorum.session_tokens import Tokens
from crdtmesh.replication.quorum.voter_lists import VoterLists
from crdtmesh.replication.quorum.voter_registrations import VoterRegistrations
from crdtmesh.replication.state.entries import operation_ids
from crdtmesh.replication.state.expiry.expiry import Expiry
from crdtmesh.replication.state.shards.shard import Shard
from crdtmesh.replication.transfer.merge import Merge
from crdtmesh.replication.update import Update, UpdateResult
from crdtmesh.replication.updates import Updates
from crdtmesh.replication.watch.subscription import Watch
from crdtmesh.runtime.turns.ballots import state_access
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS
from crdtmesh.testing.cluster.world.shapes import DiskShape, PathShape
from simulations.planted.patching import Patch
from simulations.planted.replication import Focus, Planted, many_chunks
from simulations.runs.plan import FaultPlan, RunPlan, StatePlan

# --- levels and tokens


def answer_reads_from_this_node(patch: Patch) -> None:
    """Violates: a read asks as many voters as its consistency level requires."""

    def read(self: Coordinator, ticket: Any, key: Any, **rest: Any) -> None:
        original(self, ticket, key, **{**rest, "level": LOCAL})

    original = Coordinator.read
    patch.setattr(Coordinator, "read", read)


def list_what_this_node_has(patch: Patch) -> None:
    """Violates: a list asks as many voters as its consistency level requires, as a read of one entry does."""

    async def read_range_at(self: ReplicaRequests, *_: Any, **__: Any) -> None:
        """Returns without asking any voter."""

    patch.setattr(ReplicaRequests, "read_range_at", read_range_at)


def read_actions_from_this_node(patch: Patch) -> None:
    """Violates: a read action of an actor asks as many voters as the call's consistency level requires."""
    patch.setattr(state_access, "level_in", lambda *_: None)


def count_by_the_failure_detector(patch: Patch) -> None:
    """Violates: partitions do not shorten the voter list, because otherwise both sides would have a majority."""

    def of(self: VoterLists, system: str) -> frozenset[str]:
        del system
        return frozenset({self._kernel.node, *self._kernel.outbox.peers})

    patch.setattr(VoterLists, "of", of)


def count_after_meeting_one(patch: Patch) -> None:
    """Violates: a node with a new disk catches up with enough peers to intersect every majority before it counts."""

    def has_enough(self: Recovery) -> bool:
        return self._registrations.is_listed and (bool(self._reached) or not self._others())

    patch.setattr(Recovery, "_has_enough", has_enough)


def vote_for_the_disk_that_was_lost(patch: Patch) -> None:
    """Violates: a node that lost its disk does not count toward quorum in place of that disk."""

    def loaded(self: Recovery, row: Any) -> None:
        original(self, row)
        self._has_history = self._is_reconciled = True

    original = Recovery.loaded
    patch.setattr(Recovery, "loaded", loaded)
    patch.setattr(VoterRegistrations, "is_foreign", property(lambda self: False, lambda self, value: None))


def take_tokens_for_reached(patch: Patch) -> None:
    """Violates: a read with a session token waits until this node has applied the events that the token names."""
    patch.setattr(Tokens, "_is_reached", lambda self, waiting: True)


# --- batches and operation ids


def make_an_event_of_each_key(patch: Patch) -> None:
    """Violates: a batch is one event, so no node has only part of it."""

    def apply_all(self: Updates, update: Update, **rest: Any) -> UpdateResult:
        if not update.others:
            return original(self, update, **rest)
        first, *others = [original(self, update.with_parts([part], update.inside), **rest) for part in update.parts]
        event = others[-1].event if others else first.event
        return UpdateResult(event, (), first.entry, [result.entry for result in others])

    original = Updates._apply_all
    patch.setattr(Updates, "_apply_all", apply_all)


def forget_operation_ids(patch: Patch) -> None:
    """Violates: an operation id is applied at most once."""
    patch.setattr(operation_ids, "is_repeated", lambda kept, operation_id, **_: False)


def delete_nothing(patch: Patch) -> None:
    """Violates: a deletion removes everything that it saw."""
    patch.setattr(edge_state, "removal_of", lambda type_name: Operation("remove", ("what nobody added",)))


# --- expiry


def expire_at_half_of_the_time(patch: Patch) -> None:
    """Violates: an entry lives for its full TTL."""

    def writing(cell: Any, ttl_ms: Any, *, wall_ms: int) -> Operation:
        return original(cell, ttl_ms // 2 if isinstance(ttl_ms, int) else ttl_ms, wall_ms=wall_ms)

    original = updating.writing  # type: ignore[attr-defined]
    patch.setattr(updating, "writing", writing)


def remove_by_one_clock(patch: Patch) -> None:
    """Violates: a voter refuses the removal of an entry that has not expired by its own clock."""
    patch.setattr(Quorum, "clocks_behind", lambda self, system: [])


def show_what_has_expired(patch: Patch) -> None:
    """Violates: an entry that has expired is not shown while it waits for its removal."""
    patch.setattr(Expiry, "hide", lambda self, key, **_: None)


def forget_expiries_at_a_start(patch: Patch) -> None:
    """Violates: entries still expire after a restart."""
    patch.setattr(Expiry, "loaded", lambda self: None)


def remove_what_is_not_whole(patch: Patch) -> None:
    """Violates: a node removes an expired entry only if it has all updates that the expiry covers."""
    patch.setattr(Expiry, "has_all_expiry_events", lambda self, key: True)


# --- watches


def miss_changes_while_the_reader_is_slow(patch: Patch) -> None:
    """Violates: a slow reader gets coalesced changes, with none missing."""

    def mark(self: Watch, key: Any, now_ns: int, **rest: Any) -> None:
        if not self.queue:
            original(self, key, now_ns, **rest)

    original = Watch.mark
    patch.setattr(Watch, "mark", mark)


def resume_one_message_early(patch: Patch) -> None:
    """Violates: a reader that resumes gets exactly the changes after its last message."""

    def rewind(self: Watch, seq: int) -> bool:
        return original(self, seq - 1 if seq > 1 else seq)

    original = Watch.rewind
    patch.setattr(Watch, "rewind", rewind)


def resume_behind_what_was_sent(patch: Patch) -> None:
    """Violates: a watch message counts as received only when the reader's resume token covers it."""

    def rewind(self: Watch, seq: int) -> bool:
        is_known = original(self, seq)
        while self.queue and is_known:
            self.advance()
        return is_known

    original = Watch.rewind
    patch.setattr(Watch, "rewind", rewind)


# --- trimmed history and the fallback


def repair_across_what_was_trimmed(patch: Patch) -> None:
    """Violates: a peer that lacks events which were trimmed from the index gets a shard transfer."""
    patch.setattr(Shard, "reaches", lambda self, theirs: True)


def absorb_half_of_a_fallback(patch: Patch) -> None:
    """Violates: a shard transfer's context is merged only with all its entries, or the rest would look removed."""

    def take_over(self: Shard, offered: Any, states: Any, **rest: Any) -> Any:
        half = len(states) // 2
        left = [state._replace(store=state.data_type.bottom()) for state in states[half:]]
        return original(self, offered, [*states[:half], *left], **rest)

    original = Shard.take_over
    patch.setattr(Shard, "take_over", take_over)
    patch.setattr(Merge, "prepare", lambda _: iter(()))  # joins that are computed ahead would bypass the bug


def trim_above_what_is_applied(patch: Patch) -> None:
    """Violates: the index trims only events that this replica has applied."""

    def trim(self: Shard, low: Any) -> None:
        original(self, low if low.issubset(self.low) else _without_gaps(self.known))

    original = Shard.trim
    patch.setattr(Shard, "trim", trim)


def _without_gaps(context: Any) -> Any:
    """Returns the context with all gaps filled, up to each replica id's last known dot."""
    full = context.copy()
    for replica in context.replicas():
        full.add_run(replica << 44 | 1, replica << 44 | context.greatest(replica))
    return full


def load_entries_without_their_context(patch: Patch) -> None:
    """Violates: a shard's snapshot includes its causal context, because otherwise removals would be forgotten."""

    def finish(self: EntryLoader) -> None:
        shards = [shard for shard, _, _ in self._contexts]
        original(self)
        for shard in shards:
            shard.known = type(shard.known)(shard.table)

    original = EntryLoader.finish
    patch.setattr(EntryLoader, "finish", finish)


# --- focus functions


_KINDS = ("write", "read", "follow", "batch", "scan", "once", "expire", "look", "survey", "by_actor", "drop")


def _with_state_clients(plan: RunPlan, **changes: Any) -> RunPlan:
    """Returns a plan with mostly clients of the `State` service, on a fast network and fast disks."""
    off = dict.fromkeys(_KINDS, 0.0)
    state = StatePlan(
        **{**off, "clients": 4, "think_ns_mean": 100 * MILLISECOND_NS, "readers": 0, "keys": 1, **changes}
    )
    workload = replace(plan.workload, clients=1, overload_clients=0, padding=0, levels=0.0)
    plan = replace(plan, datagrams=PathShape(), segments=PathShape(), disk=DiskShape(), payload_loss=None)
    return replace(plan, state=state, workload=workload, hostile=None, stays_down=False)


def levels_behind_cuts(plan: RunPlan) -> RunPlan:
    """Biases a run to majority writes and reads in partitions that last until each side declares the other dead."""
    plan = _with_state_clients(plan, write=1.0, read=1.0, stickiness=0.0)
    faults = FaultPlan(partitions=2, partition_ns_max=60 * SECOND_NS)
    # Without the expected cluster size, which would be a lower bound for quorums.
    return replace(plan, faults=faults, replication=replace(plan.replication, expected_nodes=0))


def levels_on_lossy_links(plan: RunPlan) -> RunPlan:
    """Biases a run to majority writes and reads, while replication messages to some nodes are lost."""
    loss = PathShape(delay_ns_max=50 * MILLISECOND_NS, loss=0.2)
    plan = _with_state_clients(plan, write=1.0, read=2.0, stickiness=0.0)
    return replace(plan, payload_loss=loss, faults=FaultPlan())


def lists_on_lossy_links(plan: RunPlan) -> RunPlan:
    """Biases a run to majority writes and lists, while replication messages to some nodes are lost."""
    plan = levels_on_lossy_links(plan)
    return replace(plan, state=_with_state_clients(plan, write=1.0, survey=2.0, stickiness=0.0).state)


def actions_on_lossy_links(plan: RunPlan) -> RunPlan:
    """Biases a run to majority writes and read actions of actors, while replication messages to some nodes are lost."""
    plan = levels_on_lossy_links(plan)
    return replace(
        plan, hostless=0, state=_with_state_clients(plan, write=1.0, read=2.0, by_actor=1.0, stickiness=0.0).state
    )


def tokens_elsewhere(plan: RunPlan) -> RunPlan:
    """Biases a run to session tokens that reach a node before their events do."""
    loss = PathShape(delay_ns_max=500 * MILLISECOND_NS, loss=0.3)
    return replace(_with_state_clients(plan, write=1.0, follow=2.0), payload_loss=loss)


def batches_in_chunks(plan: RunPlan) -> RunPlan:
    """Biases a run to batches that are lost on the way and repaired in chunks of one entry."""
    plan = _with_state_clients(plan, batch=1.0, scan=3.0, stickiness=0.0)
    return replace(plan, payload_loss=many_chunks(plan).payload_loss, replication=many_chunks(plan).replication)


def many_attempts(plan: RunPlan) -> RunPlan:
    """Biases a run to operation ids, with frequent unknown outcomes."""
    plan = _with_state_clients(plan, once=1.0)
    faults = FaultPlan(crashes=6, disk_losses=0.0, down_ns_max=SECOND_NS, partitions=4, partition_ns_max=5 * SECOND_NS)
    return replace(plan, faults=faults)


def many_deletions(plan: RunPlan) -> RunPlan:
    """Biases a run to sets that are deleted and recreated on all nodes, while replication messages are lost."""
    return replace(
        levels_on_lossy_links(plan),
        state=_with_state_clients(plan, drop=1.0, stickiness=0.0, think_ns_mean=300 * MILLISECOND_NS).state,
    )


def many_looks(plan: RunPlan) -> RunPlan:
    """Biases a run to sets that expire and are read constantly, at nodes that restart."""
    faults = FaultPlan(crashes=4, disk_losses=0.0, all_at_once=0.0, down_ns_max=SECOND_NS)
    replication = replace(plan.replication, checkpoint_log_rows=5)
    return replace(_with_state_clients(plan, expire=1.0, look=3.0), faults=faults, replication=replication)


def many_readers(plan: RunPlan) -> RunPlan:
    """Biases a run to watch readers that are slow and often disconnect, on a mesh without faults."""
    changes = {"readers": 3, "away": 0.2, "away_ns_max": SECOND_NS, "slow_ns_max": 500 * MILLISECOND_NS}
    plan = _with_state_clients(plan, write=1.0, batch=1.0, interval_ms=0, **changes)
    return replace(plan, faults=FaultPlan(), settle_ns=30 * SECOND_NS)


def short_memories(plan: RunPlan) -> RunPlan:
    """Biases a run to event indexes that are trimmed constantly, while nodes are down or lose messages."""
    plan = many_chunks(plan)
    replication: ReplicationOptions = replace(
        plan.replication,
        index_runs_max=16,
        index_age_ns=SECOND_NS,
        trim_interval_ns=SECOND_NS,
        trim_runs_min=1,
        checkpoint_log_rows=5,
    )
    faults = FaultPlan(partitions=4, partition_ns_max=6 * SECOND_NS, crashes=6, down_ns_max=4 * SECOND_NS)
    workload = replace(plan.workload, keys=8, clients=5, think_ns_mean=60 * MILLISECOND_NS)
    return replace(plan, replication=replication, faults=faults, workload=workload, hostile=None, stays_down=False)


def looks_while_clocks_jump(plan: RunPlan) -> RunPlan:
    """Biases a run to sets that expire and are read constantly, while wall clocks jump by up to an hour."""
    return replace(many_looks(plan), faults=FaultPlan(clock_jumps=4))


_WITH_FOCUS: Sequence[tuple[Callable[[Patch], None], Focus]] = (
    (absorb_half_of_a_fallback, short_memories),
    (count_by_the_failure_detector, levels_behind_cuts),
    (delete_nothing, many_deletions),
    (expire_at_half_of_the_time, many_looks),
    (forget_expiries_at_a_start, many_looks),
    (forget_operation_ids, many_attempts),
    (load_entries_without_their_context, short_memories),
    (miss_changes_while_the_reader_is_slow, many_readers),
    (repair_across_what_was_trimmed, short_memories),
    (resume_behind_what_was_sent, many_readers),
    (resume_one_message_early, many_readers),
    (remove_by_one_clock, looks_while_clocks_jump),
    (show_what_has_expired, many_looks),
    (take_tokens_for_reached, tokens_elsewhere),
    (trim_above_what_is_applied, short_memories),
)

PLANTED: Sequence[Planted] = (
    *(Planted(plant, focus) for plant, focus in _WITH_FOCUS),
    Planted(answer_reads_from_this_node, levels_on_lossy_links),
    Planted(read_actions_from_this_node, actions_on_lossy_links),
    Planted(make_an_event_of_each_key, batches_in_chunks, first=2),
    Planted(list_what_this_node_has, lists_on_lossy_links),
    Planted(count_after_meeting_one, scenario="disks_lost_under_a_majority"),
    Planted(remove_what_is_not_whole, scenario="expired_before_an_update_came"),
    Planted(vote_for_the_disk_that_was_lost, scenario="disks_lost_under_a_majority"),
)
"""The bugs of this module."""
