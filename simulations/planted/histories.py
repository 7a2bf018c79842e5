"""Planted bugs of the histories of actors; one for each rule of `crdtmesh.runtime.state.history.archiving`."""

from collections.abc import Sequence
from typing import Any

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.update import Part
from crdtmesh.runtime.state.history.archiving import ArchiveProgress
from crdtmesh.runtime.state.history.recording import recorded
from crdtmesh.runtime.state.history.tail import Tail
from crdtmesh.runtime.state.state_lineage import Lineage
from crdtmesh.runtime.turns.writes import history_writes
from simulations.blackbox.bare_events import ledger_history
from simulations.planted.patching import Patch
from simulations.planted.replication import Planted


def write_events_behind_their_state(patch: Patch) -> None:
    """Violates: a history event is stored atomically with its turn's state."""
    waiting: dict[int, tuple[Any, Any]] = {}

    def late_recorded(history: Lineage, call: Any, emitted: Any, *, ballot: Any, **rest: Any) -> Lineage:
        late = waiting.get(history.events.life)
        after = original(history, call, emitted, ballot=ballot, **rest)
        waiting[after.events.life] = call, emitted
        return after if late is None else original(history, *late, ballot=ballot, **rest)

    original = recorded
    patch.setattr(history_writes, "recorded", late_recorded)


def copy_events_before_they_count(patch: Patch) -> None:
    """Violates: only events that a majority has confirmed are archived."""

    def step(self: ArchiveProgress, replica: Replica, state: EntryKey, tail: Tail) -> tuple[Tail, list[Part]]:
        self.confirmed = tail.last
        return original(self, replica, state, tail)

    original = ArchiveProgress.step
    patch.setattr(ArchiveProgress, "step", step)


def put_events_beside_after_they_left(patch: Patch) -> None:
    """Violates: one replication event both archives history events and removes them from the actor's state."""

    def step(self: ArchiveProgress, replica: Replica, state: EntryKey, tail: Tail) -> tuple[Tail, list[Part]]:
        after, beside = original(self, replica, state, tail)
        late, waiting[self] = waiting.get(self, []), beside
        return after, late

    waiting: dict[ArchiveProgress, list[Part]] = {}
    original = ArchiveProgress.step
    patch.setattr(ArchiveProgress, "step", step)


def keep_histories_by_the_own_clock(patch: Patch) -> None:
    """Violates: timestamps and retention follow the voters' median clock."""
    patch.setattr(history_writes, "history_time_ms", lambda kernel: kernel.wall_ms)


PLANTED: Sequence[Planted] = (
    Planted(keep_histories_by_the_own_clock, scenario="history_with_a_wrong_clock"),
    Planted(copy_events_before_they_count, scenario="event_of_a_preempted_turn"),
    Planted(put_events_beside_after_they_left, scenario="dead_after_it_moved_events"),
    Planted(write_events_behind_their_state, history=ledger_history),
)
"""Those that the checkers of actors catch."""
