"""Regression scenarios: scripted histories that once violated a guarantee.

Each is a module whose docstring describes the bug, and whose `run() -> list[str]` returns the violations.
"""

from collections.abc import Callable
from typing import Final

from simulations.scenarios import (
    all_restarted_while_split,
    announced_with_a_clock_ahead,
    asked_while_it_gives_way,
    called_in_its_first_moment,
    confirmed_under_an_old_list,
    cut_off_while_it_joins,
    dead_after_it_moved_events,
    disks_lost_under_a_majority,
    event_of_an_overtaken_turn,
    expired_before_an_update_came,
    founded_behind_a_cut,
    held_at_a_machine_that_vanishes,
    history_with_a_wrong_clock,
    invited_by_one_that_is_off,
    joined_while_voters_were_polled,
    kept_call_of_a_lost_turn,
    key_made_again_during_checkpoint,
    overtaken_with_a_later_time,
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
    "called_in_its_first_moment": called_in_its_first_moment.run,
    "confirmed_under_an_old_list": confirmed_under_an_old_list.run,
    "dead_after_it_moved_events": dead_after_it_moved_events.run,
    "disks_lost_under_a_majority": disks_lost_under_a_majority.run,
    "event_of_an_overtaken_turn": event_of_an_overtaken_turn.run,
    "expired_before_an_update_came": expired_before_an_update_came.run,
    "founded_behind_a_cut": founded_behind_a_cut.run,
    "held_at_a_machine_that_vanishes": held_at_a_machine_that_vanishes.run,
    "history_with_a_wrong_clock": history_with_a_wrong_clock.run,
    "invited_by_one_that_is_off": invited_by_one_that_is_off.run,
    "joined_while_voters_were_polled": joined_while_voters_were_polled.run,
    "kept_call_of_a_lost_turn": kept_call_of_a_lost_turn.run,
    "key_made_again_during_checkpoint": key_made_again_during_checkpoint.run,
    "overtaken_with_a_later_time": overtaken_with_a_later_time.run,
    "removal_learnt_between_chunks": removal_learnt_between_chunks.run,
    "removed_before_a_handover": removed_before_a_handover.run,
    "removed_before_an_old_write_came": removed_before_an_old_write_came.run,
    "removed_by_the_smaller_side": removed_by_the_smaller_side.run,
    "row_newer_than_its_context": row_newer_than_its_context.run,
    "started_together": started_together.run,
    "asked_while_it_gives_way": asked_while_it_gives_way.run,
    "cut_off_while_it_joins": cut_off_while_it_joins.run,
    "written_before_it_was_agreed": written_before_it_was_agreed.run,
    "written_by_an_old_library": written_by_an_old_library.run,
    "written_under_an_old_ballot": written_under_an_old_ballot.run,
}
"""All of them, by name."""
