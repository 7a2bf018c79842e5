"""Regression scenarios: scripted histories that once violated a guarantee.

Each is a module whose docstring describes the bug, and whose `run() -> list[str]` returns the violations.
"""

from collections.abc import Callable
from typing import Final

from simulations.scenarios import (
    all_restarted_while_split,
    announced_with_a_clock_ahead,
    ballots_with_one_counter,
    bootstrapped_in_a_partition,
    called_in_its_first_moment,
    called_while_it_yields,
    confirmed_under_an_old_list,
    crashed_before_the_relay,
    dead_after_it_moved_events,
    disks_lost_under_a_majority,
    event_of_a_preempted_turn,
    expired_before_an_update_came,
    held_at_a_machine_that_vanishes,
    history_with_a_wrong_clock,
    invited_by_one_that_is_off,
    joined_while_voters_were_polled,
    key_recreated_during_checkpoint,
    outbox_call_of_a_lost_turn,
    partitioned_while_it_joins,
    preempted_with_a_later_timestamp,
    removal_learnt_between_chunks,
    removed_before_a_handover,
    removed_before_an_old_write_came,
    removed_by_the_smaller_side,
    row_newer_than_its_context,
    started_together,
    written_before_it_was_agreed,
    written_by_an_old_library,
    written_under_an_old_ballot,
)

SCENARIOS: Final[dict[str, Callable[[], list[str]]]] = {
    "all_restarted_while_split": all_restarted_while_split.run,
    "announced_with_a_clock_ahead": announced_with_a_clock_ahead.run,
    "ballots_with_one_counter": ballots_with_one_counter.run,
    "called_in_its_first_moment": called_in_its_first_moment.run,
    "confirmed_under_an_old_list": confirmed_under_an_old_list.run,
    "crashed_before_the_relay": crashed_before_the_relay.run,
    "dead_after_it_moved_events": dead_after_it_moved_events.run,
    "disks_lost_under_a_majority": disks_lost_under_a_majority.run,
    "event_of_a_preempted_turn": event_of_a_preempted_turn.run,
    "expired_before_an_update_came": expired_before_an_update_came.run,
    "bootstrapped_in_a_partition": bootstrapped_in_a_partition.run,
    "held_at_a_machine_that_vanishes": held_at_a_machine_that_vanishes.run,
    "history_with_a_wrong_clock": history_with_a_wrong_clock.run,
    "invited_by_one_that_is_off": invited_by_one_that_is_off.run,
    "joined_while_voters_were_polled": joined_while_voters_were_polled.run,
    "outbox_call_of_a_lost_turn": outbox_call_of_a_lost_turn.run,
    "key_recreated_during_checkpoint": key_recreated_during_checkpoint.run,
    "preempted_with_a_later_timestamp": preempted_with_a_later_timestamp.run,
    "removal_learnt_between_chunks": removal_learnt_between_chunks.run,
    "removed_before_a_handover": removed_before_a_handover.run,
    "removed_before_an_old_write_came": removed_before_an_old_write_came.run,
    "removed_by_the_smaller_side": removed_by_the_smaller_side.run,
    "row_newer_than_its_context": row_newer_than_its_context.run,
    "started_together": started_together.run,
    "called_while_it_yields": called_while_it_yields.run,
    "partitioned_while_it_joins": partitioned_while_it_joins.run,
    "written_before_it_was_agreed": written_before_it_was_agreed.run,
    "written_by_an_old_library": written_by_an_old_library.run,
    "written_under_an_old_ballot": written_under_an_old_ballot.run,
}
"""All of them, by name."""
