"""Table of known anomalies of replicated data, with this project's behaviour and the tests that show it."""

from __future__ import annotations

from typing import Final, NamedTuple


class Row(NamedTuple):
    """One anomaly.

    Attributes:
        anomaly: the symptom that users see.
        cause: why it happens in other systems.
        here: what this project does instead.
        types: tests of the data types, in `tests/unit/crdtmesh/crdts`.
        replication: tests in `tests/unit/crdtmesh/replication`.
    """

    anomaly: str
    cause: str
    here: str
    types: tuple[str, ...] = ()
    replication: tuple[str, ...] = ()


ROWS: Final = (
    Row(
        "a removed element comes back",
        "a merge keeps what the other side has removed",
        "the causal context records removals",
        types=(
            "test_removed_element_does_not_come_back_with_an_old_state",
            "test_deleted_elements_of_a_grown_set_do_not_come_back",
        ),
    ),
    Row(
        "an element vanishes although nobody removed it",
        "a causal context claims updates that never arrived",
        "contexts keep every gap, and no two elements share a dot",
        types=("test_element_after_a_gap_does_not_vanish", "test_two_elements_of_one_turn_are_removed_one_by_one"),
        replication=("test_repair_does_not_remove_what_its_sender_has_not_seen",),
    ),
    Row(
        "replicas differ forever",
        "knowing of an event is mistaken for having applied it",
        "repair compares applied events",
        replication=(
            "test_event_that_is_known_but_not_applied_is_still_repaired",
            "test_repair_drops_elements_that_were_superseded_long_ago",
        ),
    ),
    Row(
        "a recreated key depends on the order of arrival",
        "a nested value has its own context",
        "a map shares one context with its contents",
        types=(
            "test_counter_of_a_deleted_key_restarts_whatever_arrives_late",
            "test_key_is_usable_again_after_its_removal_and_late_states_bring_nothing_back",
        ),
    ),
    Row(
        "a counter survives the removal of its key with its old value",
        "one sum for each writer",
        "`PNCounter` does this too; `ExactCounter` keeps only the concurrent update",
        types=("test_counter_of_a_removed_key_survives_with_its_old_value_only_where_it_keeps_sums",),
    ),
    Row(
        "a replaced value is merged with the old one",
        "the map can only join values",
        "`remove` and `update` in one turn replace a value",
        types=(
            "test_value_replaced_under_a_key_is_not_merged_with_the_old_one",
            "test_wrong_use_says_what_to_call_instead_and_takes_no_dot",
        ),
    ),
    Row(
        "concurrent add and removal of an element",
        "",
        "the type says who wins",
        types=(
            "test_add_wins_over_a_concurrent_removal",
            "test_removal_of_an_unknown_element_beats_a_concurrent_add_and_not_a_later_one",
        ),
    ),
    Row(
        "removal of a key while somebody updates it",
        "",
        "the type says who wins",
        types=("test_removal_of_a_key_while_somebody_updates_it",),
    ),
    Row(
        "the later write loses",
        "clocks differ, or timestamps are equal",
        "a hybrid logical clock, with replica ids to break ties",
        types=("test_later_write_wins_over_a_clock_that_is_behind", "test_concurrent_writes_of_one_instant_end_equal"),
    ),
    Row(
        "a timestamp from the future freezes a register",
        "a wrong clock",
        "a write's timestamp always exceeds the stored one",
        types=(
            "test_register_with_a_stamp_from_the_future_stays_writable",
            "test_stamp_beyond_the_drift_guard_does_not_advance_the_clock",
        ),
    ),
    Row(
        "increments are lost after a restart",
        "a replica id is reused without its state",
        "a fresh replica id at every start",
        types=("test_increments_after_a_restart_under_a_fresh_replica_id_are_not_lost",),
        replication=("test_replica_id_of_an_earlier_run_is_refused",),
    ),
    Row(
        "a departed node's increments count twice",
        "two nodes fold it into their own count",
        "only one node folds them, after all members have confirmed its claim",
        types=("test_contribution_of_a_departed_replica_counts_once",),
        replication=("test_total_of_a_former_member_is_folded_only_if_it_left",),
    ),
    Row(
        "data of a departed node comes back",
        "it was folded away, and the node returns",
        "repair drops data that was removed meanwhile",
        types=("test_contribution_of_a_departed_replica_counts_once",),
        replication=("test_repair_does_not_remove_what_its_sender_has_not_seen",),
    ),
    Row(
        "a deleted key comes back",
        "a tombstone that expired before all had seen it",
        "no timed tombstones: removals are events",
        replication=("test_repair_drops_elements_that_were_superseded_long_ago",),
    ),
    Row(
        "an expired entry comes back",
        "each node drops it by its own clock",
        "one node removes it, by an event",
        replication=(
            "test_one_node_removes_an_expired_entry_from_all_replicas",
            "test_an_update_with_a_later_expiry_survives_a_removal_that_did_not_see_it",
        ),
    ),
    Row(
        "a bounded counter gets stuck",
        "rights of a node that is gone",
        "a node transfers its rights when it stops, and reclaims them after a crash",
        types=("test_rights_of_an_earlier_start_count_and_can_be_reclaimed_by_the_next_one",),
    ),
    Row(
        "two types under one key",
        "two nodes create it at once",
        "an entry is named by key *and* type",
        types=("test_one_key_made_with_two_types_keeps_both",),
        replication=("test_two_types_under_one_key_are_two_entries",),
    ),
    Row(
        "an update counts twice",
        "a delta that arrives again",
        "joins are idempotent",
        types=("test_delta_that_arrives_twice_counts_once",),
        replication=("test_duplicate_event_changes_nothing_and_is_not_logged",),
    ),
    Row(
        "a retry applies an update twice",
        "the first attempt's outcome is unknown",
        "operation ids, stored with the update",
        replication=(
            "test_update_with_a_repeated_id_is_not_applied_again",
            "test_id_comes_with_its_update_by_repair_too",
        ),
    ),
    Row(
        "a change of several keys is seen in part",
        "independent deltas",
        "one event is applied, sent, repaired and restored as a whole",
        replication=(
            "test_event_of_several_keys_is_repaired_in_one_message",
            "test_event_of_several_keys_survives_a_restart_as_one",
        ),
    ),
    Row(
        "a value of an unknown type is lost",
        "it passes through a node without that type",
        "that node stores and forwards it unread",
        types=("test_node_without_the_type_passes_on_what_it_was_given",),
    ),
)
