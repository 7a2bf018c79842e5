"""Table of the mesh's rules, each with the file that implements it and the test that shows it."""

from __future__ import annotations

from typing import Final, NamedTuple


class Row(NamedTuple):
    """One rule.

    Attributes:
        question: the question that the rule answers.
        rule: the rule in one or two sentences.
        file: the file that implements it.
        test: `FILE::NAME`.
    """

    question: str
    rule: str
    file: str
    test: str


ROWS: Final = (
    Row(
        "When is a member declared dead?",
        "When it has not refuted a suspicion by the deadline.",
        "gossip/rules.py",
        "tests/unit/gossip/test_swim_rules.py::test_a_suspect_that_does_not_refute_is_declared_dead",
    ),
    Row(
        "What makes a write durable before its reply?",
        "The commit barrier holds every reply until the disk has all that it could have seen.",
        "crdtmesh/replication/log/commit_barrier.py",
        "tests/unit/crdtmesh/engine/test_engine.py::test_a_reply_waits_for_the_disk",
    ),
    Row(
        "How does an `ORSet` decide add against remove?",
        "A removal deletes only the dots that it has seen. A concurrent add has a new dot, so it stays.",
        "crdtmesh/crdts/sets/set_aw.py",
        "tests/unit/crdtmesh/crdts/test_anomalies.py::test_add_wins_over_a_concurrent_removal",
    ),
    Row(
        "What makes a retry of `unknown` safe?",
        ("An operation id is stored in the same event as its update, so every node with the update detects a retry."),
        "crdtmesh/replication/state/entries/operation_ids.py",
        "tests/unit/crdtmesh/replication/state/entries/test_operation_ids.py::test_update_with_a_repeated_id_is_not_applied_again",
    ),
    Row(
        "When is an editor's change saved?",
        ("When it is on as many disks as `document_write` requires."),
        "crdtmesh/edge/documents/saving.py",
        (
            "tests/unit/crdtmesh/edge/documents/test_open_document.py::test_unsaved_change_is_not_broadcast_and_its_writer_must_reconnect"
        ),
    ),
    Row(
        "What if two editors use one Yjs client id?",
        "The text from the smaller replica id wins. The other node disconnects its editors.",
        "crdtmesh/crdts/yjs/y_document.py",
        (
            "tests/unit/crdtmesh/crdts/yjs/test_y_document.py::test_smaller_replica_id_wins_if_one_client_has_two_contents"
        ),
    ),
    Row(
        "Who compacts a Yjs document?",
        ("Writers merge their own updates, and the key's owner rewrites the rest."),
        "crdtmesh/node/data/document_compaction.py",
        (
            "tests/unit/crdtmesh/node/data/test_document_compaction.py::test_unreachable_node_delays_nothing_and_catches_up_later"
        ),
    ),
    Row(
        "What orders the writes of a linearizable register?",
        "Each has a ballot that a majority has promised. Voters reject lower ballots.",
        "crdtmesh/runtime/turns/ballots/register_updates.py",
        (
            "tests/unit/crdtmesh/runtime/state/test_linearizable_registers.py::test_write_during_a_partition_is_retried_on_the_value_of_the_majority"
        ),
    ),
    Row(
        "Who counts in a majority?",
        (
            "The voters on a replicated list. The failure detector never shortens it. With `voters_max`, a majority "
            "replaces the voters that stop or fail."
        ),
        "crdtmesh/replication/levels.py",
        (
            "tests/unit/crdtmesh/replication/quorum/coordinator/test_writes.py::test_link_that_is_down_does_not_make_the_majority_smaller"
        ),
    ),
    Row(
        "What if the voter list changes during a request?",
        ("All voters are asked again, because a response is valid only under one list."),
        "crdtmesh/replication/quorum/voter_registrations.py",
        (
            "tests/unit/crdtmesh/replication/quorum/test_voter_lists.py::test_two_new_nodes_and_a_voter_that_missed_a_write_are_no_majority"
        ),
    ),
    Row(
        "Where does a call run?",
        (
            "An actor with CRDT state runs on every node that hosts it. For a single-writer actor, a rendezvous hash "
            "picks one of those nodes, its owner."
        ),
        "crdtmesh/runtime/placement/placement.py",
        "tests/unit/crdtmesh/runtime/routing/test_router.py::test_call_without_local_host_runs_where_one_is",
    ),
    Row(
        "What if a peer declines a node's own request?",
        "The request fails. Unlike a call, it is never routed to another node.",
        "crdtmesh/runtime/routing/peer_requests.py",
        "tests/unit/crdtmesh/runtime/routing/test_peer_requests.py::test_request_to_a_stopping_peer_fails_and_runs_nowhere",
    ),
    Row(
        "When may a node take over another node's work?",
        "When a majority of the voters confirms that the node has crashed, is gone, or is linked to too few of them.",
        "crdtmesh/runtime/liveness/liveness.py",
        "tests/unit/crdtmesh/runtime/liveness/test_liveness.py::test_node_does_not_count_its_own_vote_for_a_stopping_peer",
    ),
    Row(
        "When does a single-writer actor move back to a returning node?",
        "Between two tasks. The node takes its ballot once no peer has a task of the actor in flight.",
        "crdtmesh/runtime/durable/delivery/handoffs.py",
        "tests/unit/crdtmesh/runtime/durable/delivery/test_handoffs.py::test_resumed_node_waits_for_the_task_that_runs_elsewhere",
    ),
    Row(
        "Who runs a delayed call?",
        ("The owner of the actor's queue. The call is replicated, so another node can take over."),
        "crdtmesh/runtime/durable/scheduler.py",
        (
            "tests/unit/crdtmesh/runtime/durable/calls/test_delayed_calls.py::test_delayed_call_runs_at_one_node_and_outlives_the_node_that_accepted_it"
        ),
    ),
    Row(
        "Who runs a timer?",
        ("The actor's owner, even if the actor runs on every node."),
        "crdtmesh/runtime/durable/schedules/timers.py",
        (
            "tests/unit/crdtmesh/runtime/durable/schedules/test_timer_calls.py::test_timer_of_a_replicated_state_fires_only_at_its_owner"
        ),
    ),
    Row(
        "Who runs a cron occurrence?",
        ("The actor's owner. One majority write claims the occurrence and stores its durable call."),
        "crdtmesh/runtime/durable/schedules/cron_schedules.py",
        (
            "tests/unit/crdtmesh/runtime/durable/schedules/test_cron_schedules.py::test_missing_majority_blocks_occurrences_and_is_reported"
        ),
    ),
    Row(
        "Who may call an action?",
        "Any caller that no `deny` policy matches. If `allow` policies exist, one of them must match.",
        "crdtmesh/edge/policies.py",
        "tests/unit/crdtmesh/edge/test_policies.py::test_deny_wins_and_one_allow_is_enough",
    ),
    Row(
        "How many turns does a host get?",
        "About 50 ms of turns that it has not started. Turns that are running do not count.",
        "crdtmesh/runtime/model/start_window.py",
        "tests/unit/crdtmesh/runtime/turns/mailboxes/test_backlogs.py::test_async_or_older_host_gets_all_turns_at_once",
    ),
    Row(
        "What if a call cannot meet its deadline?",
        "It is refused as `not_applied` while it is still in the mailbox. Durable work and one-way calls wait.",
        "crdtmesh/runtime/turns/mailboxes/backlogs.py",
        "tests/unit/crdtmesh/runtime/turns/mailboxes/test_backlogs.py"
        "::test_lasting_overload_is_served_at_capacity_and_the_rest_refused",
    ),
    Row(
        "Which waiting call does a host get next?",
        "Round robin among callers, then among each caller's actors, then among instances.",
        "crdtmesh/runtime/turns/mailboxes/fair_order.py",
        "tests/unit/crdtmesh/runtime/turns/mailboxes/test_backlogs.py::test_bystander_passes_a_backlog",
    ),
    Row(
        "How long does a state remember stored work?",
        "For as long as that work can run again, also as a dead letter.",
        "crdtmesh/runtime/turns/deduplication/deduplication.py",
        "tests/unit/crdtmesh/runtime/turns/deduplication/test_deduplication.py::test_each_state_changes_once_in_every_combination",
    ),
    Row(
        "What if an actor is busy?",
        "The call waits in its mailbox. A full mailbox refuses it.",
        "crdtmesh/runtime/routing/router.py",
        "tests/unit/crdtmesh/runtime/test_calls.py::test_full_mailbox_refuses_new_calls_and_still_runs_the_queued_calls",
    ),
    Row(
        "When is an actor passivated?",
        ("After its idle timeout, or earlier if memory is short."),
        "crdtmesh/runtime/routing/lifecycle.py",
        (
            "tests/unit/crdtmesh/runtime/model/test_activation.py::test_idle_actor_is_passivated_and_its_next_turn_gets_the_whole_state"
        ),
    ),
    Row(
        "Who holds a lock?",
        ("The program that its linearizable register names, until the lease expires."),
        "crdtmesh/sdk/handles/locks.py",
        "tests/unit/crdtmesh/sdk/handles/test_locks.py::test_lock_has_one_holder_at_a_time_and_tokens_increase",
    ),
    Row(
        "Who gets a crashed node's `BoundedCounter` rights?",
        "The next run on its data directory. If the directory was copied, the voters choose one copy.",
        "crdtmesh/node/rights/own_rights.py",
        (
            "tests/unit/crdtmesh/node/rights/test_own_rights.py::test_of_two_copies_that_try_at_once_exactly_one_has_the_rights"
        ),
    ),
    Row(
        "Does a stopping voter keep its rights?",
        "Only if the voters that are off, itself included, could form a majority.",
        "crdtmesh/node/rights/counter_rights.py",
        (
            "tests/unit/crdtmesh/node/rights/test_counter_rights.py::test_voter_keeps_its_rights_if_the_voters_that_are_off_could_form_a_majority"
        ),
    ),
    Row(
        "Whose rights does `state reclaim` free?",
        "Those of removed nodes and replaced disks. Those of unknown runs only while all members are running.",
        "crdtmesh/node/rights/run_owners.py",
        "tests/unit/crdtmesh/node/rights/test_run_owners.py::test_run_has_ended_only_if_no_member_can_own_it",
    ),
    Row(
        "Does a restore bring back a revoked voter?",
        "No. A node that starts on a restored store removes the revoked names.",
        "crdtmesh/node/departure.py",
        (
            "tests/e2e/manual/test_runbooks.py::test_stock_of_a_stolen_machine_is_freed_also_after_a_restore_from_before_the_theft"
        ),
    ),
    Row(
        "Which node sells if each needs the other's rights?",
        "The one with the lower replica id.",
        "crdtmesh/runtime/rights/exchange.py",
        "tests/unit/crdtmesh/runtime/test_fetched_rights.py::test_one_of_two_turns_that_need_each_others_rights_sells",
    ),
    Row(
        "What does repair send?",
        "Events that the peer has not *applied*. Dots that it merely knows do not count as applied.",
        "crdtmesh/replication/state/shards/shard.py",
        (
            "tests/unit/crdtmesh/replication/anti_entropy/test_repair.py::test_repair_does_not_remove_what_its_sender_has_not_seen"
        ),
    ),
    Row(
        "How does a node catch up after a long absence?",
        "It receives whole shards, each applied atomically.",
        "crdtmesh/replication/transfer/sender.py",
        (
            "tests/unit/crdtmesh/replication/transfer/test_sender.py::test_peer_that_lacks_trimmed_events_gets_a_shard_transfer"
        ),
    ),
    Row(
        "How much time does background work get?",
        "One bounded step at a time. While requests arrive, a pause of three times its length, up to 50 ms, follows.",
        "crdtmesh/replication/pacing.py",
        "tests/unit/crdtmesh/replication/test_pacing.py::test_busy_node_gives_background_work_a_quarter_of_its_time",
    ),
    Row(
        "How does a shard transfer stay atomic if it runs in steps?",
        "The joins are computed on copies, and one short step installs all of them.",
        "crdtmesh/replication/transfer/merge.py",
        "tests/unit/crdtmesh/replication/transfer/test_merge.py::test_no_value_changes_before_the_commit",
    ),
    Row(
        "Which of two concurrent writes is later?",
        "The one with the greater timestamp of the hybrid clock.",
        "crdtmesh/crdts/core/clock.py",
        "tests/unit/crdtmesh/crdts/test_anomalies.py::test_later_write_wins_over_a_clock_that_is_behind",
    ),
    Row(
        "When does an instance expire?",
        "One ttl after the last change of its state. Its record goes once a majority has the state's removal.",
        "crdtmesh/runtime/durable/expiry/instance_expiry.py",
        (
            "tests/unit/crdtmesh/runtime/durable/expiry/test_instance_expiry.py"
            "::test_record_stays_until_all_voters_have_confirmed_the_expiry"
        ),
    ),
    Row(
        "Who removes an expired entry?",
        "Every node hides it by its own clock. One voter asks all others, and removes it by an event.",
        "crdtmesh/replication/quorum/expiry_removal.py",
        (
            "tests/unit/crdtmesh/replication/state/expiry/test_expiry.py::test_one_node_removes_an_expired_entry_from_all_replicas"
        ),
    ),
    Row(
        "When does the log get shorter?",
        "A checkpoint writes the entries that changed, and then deletes the log that they replace.",
        "crdtmesh/replication/log/checkpoint.py",
        "tests/unit/crdtmesh/replication/test_replica.py::test_crash_in_the_middle_of_a_checkpoint_loses_nothing",
    ),
    Row(
        "What if the disk is torn or damaged?",
        "SQLite drops a torn transaction, which was never acknowledged. With a damaged row or page, the node does not "
        "start.",
        "crdtmesh/persistence/sqlite.py",
        "tests/unit/crdtmesh/persistence/test_sqlite.py::test_changed_row_stops_the_load",
    ),
    Row(
        "When does queued work run without one of its fields?",
        "If a Pydantic model ignores the field, and no release of the action has declared it to any node.",
        "crdtmesh/edge/grpc_api/hosts/declared_fields.py",
        (
            "tests/unit/crdtmesh/edge/grpc_api/hosts/test_declared_fields.py::test_work_waits_for_a_rolled_back_release_that_declared_its_field"
        ),
    ),
    Row(
        "When may an actor forget another mesh's durable call?",
        "When that mesh confirms it, after its own majority has stored the call's removal.",
        "crdtmesh/runtime/durable/delivery/sites/site_calls.py",
        (
            "tests/unit/crdtmesh/runtime/durable/delivery/sites/test_site_calls.py::test_site_without_a_majority_waits_at_the_bound_and_delays_no_other_site"
        ),
    ),
    Row(
        "What stops a stale copy of a confirmed remote call?",
        "The site's mark: another process must catch up with its majority after it has learned of the mark.",
        "crdtmesh/runtime/state/receipts.py",
        (
            "tests/unit/crdtmesh/runtime/durable/delivery/sites/test_site_calls.py::test_partitioned_node_does_not_repeat_a_call_that_the_majority_has_confirmed"
        ),
    ),
    Row(
        "When does the built-in `get` need a host?",
        "If the state differs from the format that its host declared: in its upcasters, or by a missing field.",
        "crdtmesh/runtime/turns/writes/built_in_turns.py",
        "tests/property/test_readers_agree.py::test_all_readers_agree_after_each_release_write_and_migration",
    ),
    Row(
        "When is a migration refused?",
        "While the hosts of the actor, on all live nodes, differ in their fields or upcasters. Each turn checks that.",
        "crdtmesh/runtime/turns/writes/built_in_turns.py",
        "tests/unit/crdtmesh/sdk/test_releases.py::test_migration_is_refused_while_hosts_differ_in_format",
    ),
    Row(
        "When is the counter total of an ended run folded?",
        "32 starts later, once all members have confirmed that they have the same events of that run.",
        "crdtmesh/replication/ended_runs/succession.py",
        (
            "tests/unit/crdtmesh/replication/ended_runs/test_succession.py::test_counter_keeps_one_total_for_each_start_within_the_lag"
        ),
    ),
    Row(
        "When is an old disk refused?",
        "When it has unsent events of a folded run, or when it and its copy have both folded.",
        "crdtmesh/replication/ended_runs/admission.py",
        (
            "tests/unit/crdtmesh/replication/ended_runs/test_admission.py::test_original_with_unsent_events_of_a_folded_run_is_refused_and_lists_them"
        ),
    ),
    Row(
        "Which connection stays if two nodes dial each other?",
        "The one that the node with the lower name opened.",
        "crdtmesh/links/peering.py",
        "tests/unit/crdtmesh/links/test_peering.py::test_crossed_dials_are_never_both_admitted_and_never_both_parked",
    ),
    Row(
        "What if two processes use one replica id?",
        "A node that receives a foreign event under its own id refuses updates until it has a new id.",
        "crdtmesh/replication/push/recent_frames.py",
        (
            "tests/unit/crdtmesh/replication/test_hostile_peers.py::test_event_with_our_replica_id_that_we_never_issued_raises_an_alarm_and_stops_updates"
        ),
    ),
)
