"""What a write of an opaque state does for the actor's event history: recording, base snapshots and retention."""

from collections.abc import Sequence
from typing import Final

from crdtmesh.common.call_metadata import INEXACT_BASE
from crdtmesh.crdts.core.values import VALUE_SIZE_BYTES_MAX
from crdtmesh.runtime.definition import FOLD_ACTION
from crdtmesh.runtime.registry.kernel import Kernel, Need
from crdtmesh.runtime.registry.records import Activation, Turn
from crdtmesh.runtime.state.history.archiving import ArchiveProgress, check_interval_ms
from crdtmesh.runtime.state.history.reading import EventsLost, has_events_before
from crdtmesh.runtime.state.history.recording import UPDATED, BaseSnapshot, Emitted, recorded
from crdtmesh.runtime.state.opaque_state import OpaqueState
from crdtmesh.runtime.state.state_lineage import WRITES_MAX, Lineage
from crdtmesh.runtime.turns.ballot_writes import write_state

# A base snapshot shares a write of 4 MiB with the state, and an entry of 4 MiB with the previous snapshot.
BASE_BYTES_MAX: Final = 1_900_000

# Room in a state's value for everything but the state and the events.
_RESERVED_BYTES: Final = 32 * 1024

_MS_NS: Final = 1_000_000


class TailFull(Exception):
    """A turn's events do not fit until a majority has confirmed the earlier events. Nothing was recorded."""


def has_new_format(kernel: Kernel) -> bool:
    """Returns True if all nodes understand split blocks, event metadata and view rows."""
    return kernel.keeps_work


def history_time_ms(kernel: Kernel) -> int:
    """Returns the time for event timestamps and retention."""
    return kernel.wall_ms


def progress_of(kernel: Kernel, activation: Activation, life: int) -> ArchiveProgress:
    """Returns an activation's progress in the history of this generation."""
    moving = activation.moving
    if moving is None or moving.life != life:
        moving = activation.moving = ArchiveProgress(life)
    moving.may_split = has_new_format(kernel)
    return moving


def record_turn(
    kernel: Kernel,
    activation: Activation,
    turn: Turn,
    lineage: Lineage,
    emitted: Sequence[Emitted],
    states: tuple[OpaqueState, OpaqueState],
) -> Lineage:
    """Returns the lineage with a turn's events.

    If the history begins on a state that already exists, that state becomes the base snapshot at sequence number 0.
    Without it, a rebuild would start from the initial state.

    Args:
        states: before and after the turn.

    Raises:
        TailFull: the caller may try again.
        CrdtError, ReplicationError: nothing was recorded.
    """
    before, after = states
    definition, tail = activation.definition, lineage.events
    moving = activation.moving
    if tail.last and (moving is None or moving.is_large):
        lineage = _make_room(kernel, activation, lineage, before)
    result = recorded(
        lineage,
        turn.call[2:5],
        emitted,
        caller=kernel.name_of(turn),
        ballot=activation.claim.ballot,
        wall_ms=history_time_ms(kernel),
    )
    size_bytes = len(after.data) + result.events.size_bytes + _RESERVED_BYTES
    if size_bytes > VALUE_SIZE_BYTES_MAX and lineage.events.full_parts(tail.last):
        raise TailFull(f"the earlier events of actor {definition.address} are still being stored; call again")
    moving = progress_of(kernel, activation, result.events.life)
    if not tail.last and FOLD_ACTION in definition.actions and before[:2] != definition.initial[:2]:
        moving.beginning = storable(BaseSnapshot(0, before.type_url, before.data), size_bytes)
    return result


def _make_room(kernel: Kernel, activation: Activation, lineage: Lineage, state: OpaqueState) -> Lineage:
    """Archives the confirmed part of a large tail by a write of its own, if it could crowd out the turn's events."""
    tail = lineage.events
    moving = progress_of(kernel, activation, tail.life)
    archivable_bytes = sum([len(part) for _, part in tail.full_parts(moving.confirmed)])
    if archivable_bytes < VALUE_SIZE_BYTES_MAX // 8 or activation.claim.write_count >= WRITES_MAX:
        return lineage
    activation.unconfirmed = write_state(kernel.replica, activation, state, lineage, wall_ms=kernel.wall_ms)
    assert activation.latest is not None, "a turn has an open view"
    return activation.latest[2]


def storable(base: BaseSnapshot, value_bytes: int) -> BaseSnapshot:
    """Returns the snapshot, or a marker that makes rebuilds refuse if it is too large to be written with the state."""
    if len(base.data) > min(BASE_BYTES_MAX, 2 * BASE_BYTES_MAX - value_bytes):
        return BaseSnapshot(base.place, INEXACT_BASE, b"")
    return base


def record_update(kernel: Kernel, activation: Activation, turn: Turn, lineage: Lineage) -> Lineage:
    """Returns the lineage with an event for a change that did not come from one of the actor's actions."""
    progress_of(kernel, activation, lineage.events.life)
    caller, ballot = kernel.name_of(turn), activation.claim.ballot
    return recorded(lineage, (UPDATED, "", b""), (), caller=caller, ballot=ballot, wall_ms=history_time_ms(kernel))


def check_retention(kernel: Kernel, activation: Activation) -> None:
    """Schedules the truncation of expired events, if a check is due."""
    moving, key, definition = activation.moving, activation.key, activation.definition
    if moving is None or key is None or kernel.now_ns < moving.check_ns:
        return
    moving.check_ns = kernel.now_ns + check_interval_ms(definition.history_ms) * _MS_NS
    before_ms = history_time_ms(kernel) - definition.history_ms
    last = moving.expire(kernel.replica, key, before_ms, is_folded=FOLD_ACTION in definition.actions)
    if last:
        kernel.pass_on(Need.EVENTS_LOST, EventsLost(key, last), kernel.now_ns)


def needs_truncation(kernel: Kernel, activation: Activation, lineage: Lineage) -> bool:
    """Returns True if a state must be written although it is unchanged, because its history has expired events."""
    history_ms, key = activation.definition.history_ms, activation.key
    assert key is not None
    if not history_ms or not has_events_before(kernel.replica, key, history_time_ms(kernel) - history_ms):
        return False
    progress_of(kernel, activation, lineage.events.life)
    check_retention(kernel, activation)
    return True


def end_generation(activation: Activation) -> None:
    """Makes an activation take a new ballot after its state was deleted.

    The ballot names the generation of a history and of a projection's offsets. Under the same ballot, projections
    would mistake the events of the recreated actor for events that they have already applied.
    """
    activation.claim.write_count = max(activation.claim.write_count, WRITES_MAX)
    activation.claim.has_news = True
