"""Table of known attacks on systems of this kind, with the defence against each and the tests that show it.

An attack is defended if all of its tests pass and no risk remains. A risk that the wire protocol cannot prevent, or
whose defence is not built, is described in `limit`. Such a row is a documented limit: its tests show how far the
defence goes, and SECURITY.md states the same limit.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

__all__ = ["ROWS", "Row"]

SWIM: Final = "tests/unit/gossip/test_swim_rules.py"
REPAIR: Final = "tests/unit/crdtmesh/replication/anti_entropy/test_repair.py"
HOSTILE: Final = "tests/unit/crdtmesh/replication/test_hostile_peers.py"
TLS: Final = "tests/contract/test_links_tls.py"
CALLBACKS: Final = "tests/unit/crdtmesh/edge/user_functions/test_addresses.py"
CODEC: Final = "tests/property/test_crdts_codec.py"
FRAMES: Final = "tests/property/test_links_frames.py"
PACKETS: Final = "tests/unit/gossip/test_packets.py"
SECURITY: Final = "tests/unit/crdtmesh/node/security/test_security.py"
FUZZ: Final = "tests/property/test_gossip_fuzz.py"
CALLS: Final = "tests/unit/crdtmesh/runtime/test_calls.py"
ACTIVATION: Final = "tests/unit/crdtmesh/runtime/model/test_activation.py"
LOGS: Final = "tests/unit/crdtmesh/observability/test_logs.py"
TRUST: Final = "tests/attacks/test_trust.py"
OUTDATED: Final = "tests/attacks/test_outdated_credentials.py"
USERS: Final = "tests/e2e/security/test_local_users.py"
PAGE_FILES: Final = "tests/unit/crdtmesh/edge/pages/test_files.py"
PAGE_SOCKETS: Final = "tests/unit/crdtmesh/edge/pages/test_sockets.py"
OWN: Final = "tests/attacks/test_attacks.py"


@dataclass(frozen=True, slots=True, kw_only=True)
class Row:
    """One attack.

    Attributes:
        attack: what the attacker tries.
        guard: the defence.
        tests: each as `FILE::NAME`. A name without parameters covers all its parameters.
        limit: the remaining risk, or empty if there is none.
    """

    attack: str
    guard: str
    tests: tuple[str, ...]
    limit: str = ""


ROWS: Final = (
    Row(
        attack="Unauthenticated join, read, inject",
        guard="beyond loopback, links need mutual TLS 1.3, and gossip is encrypted with AES-GCM",
        tests=(
            f"{SECURITY}::test_exposed_node_without_an_identity_is_shown_two_commands_that_create_one",
            "tests/unit/gossip/test_security.py::test_wrong_key_wrong_label_or_a_flipped_bit_fails_decryption",
            f"{PACKETS}::test_plain_text_is_refused_where_there_is_a_key_unless_migrating",
            "tests/contract/test_gossip_agent.py::test_an_encrypted_cluster_lets_nobody_in_without_the_key",
            f"{TLS}::test_foreign_certificate_gets_no_link_and_only_the_verifier_learns_why",
            f"{TLS}::test_plain_bytes_never_cross_between_nodes",
        ),
    ),
    Row(
        attack="Message replay",
        guard="links use TLS; a gossip claim needs a newer incarnation",
        tests=(
            f"{OWN}::test_replayed_gossip_changes_no_member_table",
            f"{SWIM}::test_a_stale_announcement_can_not_bring_the_old_address_back",
            f"{REPAIR}::test_duplicate_event_changes_nothing_and_is_not_logged",
        ),
        limit="until its key is rotated, a replayed gossip packet can make a forgotten member reappear briefly",
    ),
    Row(
        attack="Forged incarnation: a jump to the maximum",
        guard="one announcement can raise an incarnation only by a bounded step",
        tests=(
            f"{SWIM}::test_an_incarnation_may_only_jump_so_far",
            f"{SWIM}::test_an_echo_of_a_former_run_is_refuted_above_its_incarnation",
        ),
    ),
    Row(
        attack="Speaking for others: forged leave, dead, alive, liveness",
        guard="links take names only from certificates; gossip moves no data or votes",
        tests=(
            f"{SWIM}::test_a_false_claim_about_this_node_is_refuted_with_a_higher_incarnation",
            "tests/unit/gossip/test_exchange.py::test_remote_dead_members_become_suspects_and_left_members_stay_left",
            "tests/unit/gossip/test_probing.py::test_an_ack_with_another_number_does_not_count",
            f"{HOSTILE}::test_payload_of_a_peer_without_a_link_is_rejected",
            f"{TLS}::test_foreign_certificate_gets_no_link_and_only_the_verifier_learns_why",
        ),
        limit="a holder of the gossip key can invent members, and declare others dead until they refute it",
    ),
    Row(
        attack="Forged acknowledgements of a quorum",
        guard="each peer counts once, by the name in its certificate",
        tests=(
            "tests/unit/crdtmesh/replication/quorum/coordinator/test_writes.py::test_peer_that_confirms_twice_counts_once",
            f"{HOSTILE}::test_payload_of_a_peer_without_a_link_is_rejected",
        ),
    ),
    Row(
        attack="A poison value that crashes each node in turn",
        guard="input is fully decoded before any state changes",
        tests=(
            f"{FUZZ}::test_mutated_packets_raise_nothing_and_leave_memory_flat",
            "tests/property/test_links_session.py::test_random_bytes_never_raise_and_never_make_a_link",
            "tests/property/test_replication_wire.py::test_refused_payload_changes_nothing_and_none_raises",
            "tests/property/test_runtime_peer_codec.py::test_random_bytes_are_malformed_at_worst",
            f"{HOSTILE}::test_hostile_payload_is_rejected_and_leaves_no_trace",
        ),
    ),
    Row(
        attack="Flood of members and tombstones",
        guard="the member table and the rates of joins and refutations are bounded",
        tests=(
            f"{SWIM}::test_full_table_keeps_its_existing_members",
            "tests/unit/gossip/test_refutation.py::test_a_flood_of_accusations_is_refuted_at_a_bounded_rate",
            "tests/unit/gossip/test_members.py::test_only_departed_members_are_forgotten_after_their_timeout",
        ),
    ),
    Row(
        attack="Inflated causal contexts, counters pinned to the maximum",
        guard="contexts and amounts are bounded; a node takes a new replica id if its own is forged",
        tests=(
            "tests/unit/crdtmesh/crdts/core/test_dots.py::test_full_table_refuses_new_ids_and_keeps_old_ones",
            f"{CODEC}::test_message_with_more_replicas_than_the_table_takes_is_refused",
            f"{HOSTILE}::test_event_that_claims_dots_outside_its_deltas_is_rejected",
            f"{HOSTILE}::test_event_with_our_replica_id_that_we_never_issued_raises_an_alarm_and_stops_updates",
        ),
        limit="a node with a certificate can suppress another's updates until that node notices",
    ),
    Row(
        attack="Removal of future updates",
        guard="each start takes a new, random replica id of 128 bits",
        tests=(f"{OWN}::test_dots_of_a_future_start_cannot_be_removed_in_advance",),
    ),
    Row(
        attack="Clock poisoning of last-writer-wins",
        guard="a timestamp far ahead does not advance the node's clock, and its key stays writable",
        tests=(
            "tests/unit/crdtmesh/crdts/core/test_clock.py::test_poisoned_key_stays_writable_and_keeps_its_poison",
            "tests/unit/crdtmesh/crdts/core/test_clock.py::test_stamp_beyond_the_drift_guard_does_not_advance_the_clock",
            f"{HOSTILE}::test_clock_far_ahead_is_reported_once_and_does_not_drag_ours",
        ),
    ),
    Row(
        attack="Decompression bomb",
        guard="links and endpoints accept no compression; gossip is decompressed after decryption, into a bounded "
        "buffer",
        tests=(
            f"{PACKETS}::test_a_decompression_bomb_is_refused",
            f"{PACKETS}::test_bombs_in_one_packet_share_one_budget",
            "tests/e2e/security/test_bombs.py::test_a_compressed_message_is_no_way_around_the_limit",
        ),
    ),
    Row(
        attack="Oversized length fields",
        guard="each length is checked before memory is allocated",
        tests=(
            f"{FRAMES}::test_length_above_the_limit_is_refused_from_its_four_bytes",
            "tests/unit/crdtmesh/links/test_session.py::test_unauthenticated_client_may_not_announce_a_frame_above_one_kilobyte",
            f"{CODEC}::test_hostile_lengths_allocate_no_more_than_their_bytes_warrant",
            "tests/contract/test_joining.py::test_hostile_bytes_are_refused_and_cost_no_invitation",
        ),
    ),
    Row(
        attack="Protobuf bombs: nested messages, JSON transcoding",
        guard="nodes forward payloads unread; where JSON is converted, its size and depth are bounded",
        tests=(
            f"{OWN}::test_protobuf_json_conversion_occurs_only_in_known_modules",
            "tests/unit/crdtmesh/edge/contracts/test_transcoding.py::test_request_with_too_many_objects_is_refused",
            "tests/unit/crdtmesh/edge/contracts/test_transcoding.py::test_an_answer_nested_beyond_the_stack_is_refused",
            "tests/e2e/security/test_bombs.py::test_an_any_nested_ten_thousand_deep_is_carried_unread",
            "tests/unit/crdtmesh/wire/test_payloads.py::test_nesting_beyond_the_stack_is_refused",
        ),
    ),
    Row(
        attack="`Any` of a confusing type",
        guard="type names must match exactly",
        tests=(f"{OWN}::test_type_url_with_only_a_matching_suffix_is_not_a_state",),
    ),
    Row(
        attack="msgpack bombs",
        guard="bounded frames, length limits on every container, no extension types, msgpack 1.2.3 or newer",
        tests=(
            f"{FRAMES}::test_bomb_is_refused_without_taking_memory",
            f"{CODEC}::test_nested_arrays_of_a_short_message_allocate_little",
            "tests/unit/gossip/test_codec.py::test_nested_arrays_do_not_make_us_allocate",
        ),
    ),
    Row(
        attack="Unsafe deserialisation",
        guard="a lint rule bans pickle, marshal and eval",
        tests=(
            f"{OWN}::test_no_module_can_execute_its_input",
            f"{OWN}::test_resource_file_cannot_construct_python_objects",
        ),
    ),
    Row(
        attack="Requests forged through the address of a user function",
        guard="callbacks go only to loopback or allowed networks, checked after DNS resolution; redirects, proxies "
        "and the node's own ports are excluded",
        tests=(
            f"{CALLBACKS}::test_each_address_of_a_name_must_be_allowed",
            f"{CALLBACKS}::test_no_other_way_to_write_an_address_is_understood",
            f"{CALLBACKS}::test_the_nodes_own_ports_are_never_called",
            f"{CALLBACKS}::test_remote_client_cannot_register_a_loopback_callback",
            "tests/unit/crdtmesh/edge/http_api/test_guard.py::test_foreign_name_that_resolves_to_loopback_is_refused",
        ),
    ),
    Row(
        attack="Another account, or a proxy without forwarding headers, on loopback",
        guard="the kernel names the owner of each connection, and an untrusted user needs a token",
        tests=(
            f"{USERS}::test_kernel_names_the_owner_and_a_closed_connection_has_none",
            f"{USERS}::test_shared_port_lists_a_strangers_relay_while_it_is_open",
            f"{USERS}::test_another_user_needs_a_token_and_a_host_needs_its_role",
        ),
    ),
    Row(
        attack="Keeping access through an old ticket",
        guard="a ticket and its streams end when it expires, or when the token that requested it is revoked",
        tests=(
            "tests/unit/crdtmesh/edge/test_access.py::test_stream_of_a_ticket_ends_with_the_ticket_or_its_token",
            "tests/unit/crdtmesh/edge/documents/test_endpoint.py::test_connection_ends_when_the_ticket_of_any_of_its_documents_expires",
        ),
    ),
    Row(
        attack="Spoofed mDNS and DNS answers",
        guard="discovered addresses are bounded in number, and must still authenticate",
        tests=(
            "tests/unit/gossip/discovery/test_candidates.py::test_a_flood_costs_bounded_memory_and_a_bounded_number_of_contacts",
            "tests/contract/test_gossip_agent.py::test_an_encrypted_cluster_lets_nobody_in_without_the_key",
        ),
    ),
    Row(
        attack="Reflection by indirect probes",
        guard="only members can request or receive a probe, and other senders get no more bytes than they sent",
        tests=(
            "tests/unit/gossip/test_probing.py::test_we_ping_nobody_but_members_and_for_nobody_but_members",
            "tests/unit/gossip/test_probing.py::test_a_non_member_gets_no_more_than_it_sent",
            "tests/unit/gossip/test_probing.py::test_an_ack_is_never_aimed_at_a_third_party",
        ),
    ),
    Row(
        attack="Flood of calls, timers and activations",
        guard="mailboxes, calls in flight, activations, connections and watches are bounded",
        tests=(
            "tests/unit/crdtmesh/runtime/test_calls.py::test_full_mailbox_refuses_new_calls_and_still_runs_the_queued_calls",
            "tests/unit/crdtmesh/runtime/routing/test_router.py::test_too_many_calls_for_one_peer_are_refused",
            f"{CALLS}::test_definitions_without_a_host_are_dropped_first_and_excess_definitions_are_refused",
            f"{ACTIVATION}::test_new_activation_is_refused_at_the_limit_while_all_activations_are_busy",
            f"{ACTIVATION}::test_longest_idle_actors_are_evicted_at_the_activation_limit",
            f"{TLS}::test_clients_that_never_finish_their_handshake_are_bounded",
        ),
        limit="the number of spawned instances is unlimited, and each takes a few hundred bytes",
    ),
    Row(
        attack="Names chosen to land on one node",
        guard="placement is hashed under the cluster's secret",
        tests=(f"{OWN}::test_names_chosen_without_the_secret_spread_evenly",),
    ),
    Row(
        attack="Paths and keys injected by names",
        guard="actor names and keys are never used as file or table names; node names have a restricted alphabet",
        tests=(
            f"{OWN}::test_actor_names_touch_no_file_and_are_returned_unchanged",
            "tests/unit/crdtmesh/identity/test_names.py::test_malformed_name_is_refused",
            "tests/contract/test_joining.py::test_invalid_name_is_refused",
        ),
    ),
    Row(
        attack="A certificate obtained by renewal",
        guard="only a current member gets one, for the name, role and key with which it has authenticated",
        tests=(
            f"{TRUST}::test_signing_request_for_another_name_role_or_key_is_refused",
            f"{TRUST}::test_removed_or_revoked_node_gets_no_certificate",
            f"{TRUST}::test_outdated_certificate_starts_a_node_but_authenticates_nothing",
            f"{OUTDATED}::test_expired_client_certificate_ends_its_streams_and_is_refused",
        ),
    ),
    Row(
        attack="A forged revocation or a replayed rotation order",
        guard="records carry the CA's signature and a serial number; an order names its key",
        tests=(
            f"{TRUST}::test_record_without_a_valid_signature_is_refused",
            f"{TRUST}::test_replayed_rotation_order_is_refused_after_a_restart",
        ),
    ),
    Row(
        attack="A revoked machine returns",
        guard="its name is banned, and nodes exchange bans before any state or new key",
        tests=(
            f"{TRUST}::test_ban_covers_a_renewed_certificate_and_a_readmission_only_the_new_key",
            f"{TRUST}::test_link_waits_until_the_records_are_merged",
            f"{TRUST}::test_new_key_goes_only_to_a_trusted_node_that_has_stored_the_records",
            f"{OUTDATED}::test_readmission_revives_no_ticket_of_an_earlier_holder",
        ),
    ),
    Row(
        attack="Credentials ruined by a wrong clock or a power cut",
        guard="two clocks must agree on a renewal, or a lone issuer falls back; each file is replaced atomically",
        tests=(
            f"{TRUST}::test_issuer_with_a_wrong_clock_replaces_no_certificate",
            f"{OUTDATED}::test_lone_issuer_recovers_once_its_clock_is_corrected",
            f"{TRUST}::test_power_cut_at_any_write_leaves_files_that_work",
        ),
    ),
    Row(
        attack="Reading secrets through the port of a page",
        guard="it serves only web files of one folder, from memory, and gives loopback no rights",
        tests=(
            f"{PAGE_FILES}::test_only_web_files_within_the_folder_are_served",
            f"{PAGE_FILES}::test_unsuitable_folder_is_refused",
            f"{PAGE_SOCKETS}::test_loopback_gets_only_files_and_no_secret_is_logged",
        ),
    ),
    Row(
        attack="A photographed link, or a lost phone",
        guard="a link binds to its first browser, and each request checks the sign-in and the policies",
        tests=(
            f"{PAGE_SOCKETS}::test_link_signs_in_one_browser_and_only_within_its_hour",
            f"{PAGE_SOCKETS}::test_sign_in_that_has_ended_makes_no_further_call",
            f"{PAGE_SOCKETS}::test_policy_matches_a_page_by_its_holder",
        ),
    ),
    Row(
        attack="A page that floods its node, or replays its calls",
        guard="sockets, requests and messages are bounded, and a node runs each number of a sign-in once",
        tests=(
            f"{PAGE_SOCKETS}::test_full_node_refuses_a_socket_and_a_sign_in_loses_its_oldest",
            f"{PAGE_SOCKETS}::test_requests_of_all_pages_are_limited_and_freed_by_a_cancellation",
            f"{PAGE_SOCKETS}::test_message_above_one_mebibyte_or_of_an_unknown_kind_closes_the_socket",
            f"{PAGE_SOCKETS}::test_copy_of_a_queued_call_is_answered_and_not_run_also_at_the_limit_of_requests",
        ),
    ),
    Row(
        attack="Forged and flooding log lines",
        guard="fields are escaped and truncated, and unauthenticated clients are logged at a bounded rate",
        tests=(
            f"{LOGS}::test_a_field_can_not_forge_a_line",
            f"{LOGS}::test_long_field_is_truncated",
            f"{LOGS}::test_the_rate_limit_lets_a_burst_through_and_then_one_at_a_time",
            "tests/unit/crdtmesh/links/test_session.py::test_text_of_a_peer_is_escaped_in_what_we_log",
            "tests/unit/crdtmesh/edge/test_access.py::test_the_audit_log_is_bounded",
        ),
    ),
)
