"""Embeds extra data in each write of an actor's state, so that the data and the state take effect atomically.

The data is the actor's history events. A *projection*, an actor that consumes other actors' events, also embeds its
read offsets and the rows of its SQL views.
"""

import json
from collections.abc import Sequence
from typing import Final

from crdtmesh.common.call_metadata import INEXACT_BASE, NO_ARGUMENT_METADATA, OMITTED_METADATA
from crdtmesh.crdts.core.values import VALUE_SIZE_BYTES_MAX
from crdtmesh.runtime.definition import FOLD_ACTION
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.messages import TurnEffects
from crdtmesh.runtime.model.objects import Activation, Turn
from crdtmesh.runtime.model.phases import TurnKind
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.runtime.state.history.archiving import ArchiveProgress, check_interval_ms
from crdtmesh.runtime.state.history.events import METADATA_SEPARATOR, decoded
from crdtmesh.runtime.state.history.reading import EventsLost, has_events_before
from crdtmesh.runtime.state.history.recording import (
    EVENT_BYTES_MAX,
    UPDATED,
    BaseSnapshot,
    Emitted,
    plain_event,
    recorded,
)
from crdtmesh.runtime.state.history.view_rows import ViewRowLog, find_row, next_row_id, upserted
from crdtmesh.runtime.state.linearizable_registers import is_nothing
from crdtmesh.runtime.state.opaque_state import OpaqueState
from crdtmesh.runtime.state.state_lineage import WRITES_MAX, Lineage
from crdtmesh.runtime.turns.writes.ballot_writes import write_state

# The size limit of a base snapshot: the state at the point where a history is truncated. Two snapshots share one entry
# for a while, and a snapshot is written together with the current state. The limit in both cases is 4 MiB, so a
# snapshot gets just under half of that.
BASE_BYTES_MAX: Final = 1_900_000

# The part of a stored value's size limit that is reserved for everything except the state and its events, such as
# operation ids.
_RESERVED_BYTES: Final = 32 * 1024

# Size limit for the call metadata that is stored with one history event, as JSON. gRPC allows about as much metadata
# for a call.
METADATA_BYTES_MAX: Final = 12 * 1024

# Prefixes of metadata keys that are not stored with an event. They control the call that produced the event, and would
# wrongly control the projection's call if they were passed on.
_CONTROL_METADATA: Final = ("crdtmesh.", "request-timeout")

_MS_NS: Final = 1_000_000


class TailFull(Exception):
    """A turn's history events or view rows do not fit into the actor's stored state. Nothing was recorded.

    The turn may be retried once a majority has confirmed the earlier events or rows, which can then be moved out.
    """


def history_time_ms(kernel: Kernel) -> int:
    """Returns the time for event timestamps and retention: the voters' median clock.

    Truncation is irreversible and reaches all nodes, so one node's wrong clock must neither expire events nor make new
    events look old.
    """
    return kernel.agreed_ms


def may_truncate(kernel: Kernel) -> bool:
    """Returns True if this node may truncate histories, because it has recently caught up with a majority.

    A node without a majority may have a wrong idea of the time, or lack the latest base snapshot.
    """
    return kernel.lease.is_current


def progress_of(activation: Activation, life: int) -> ArchiveProgress:
    """Returns an activation's progress in archiving its history events.

    `life` is the history's generation. If it has changed because the actor was recreated, the progress is reset.
    """
    archive = activation.archive
    if archive is None or archive.life != life:
        archive = activation.archive = ArchiveProgress(life)
    return archive


def record_turn(
    kernel: Kernel,
    activation: Activation,
    turn: Turn,
    lineage: Lineage,
    emitted: Sequence[Emitted],
    states: tuple[OpaqueState, OpaqueState],
) -> Lineage:
    """Appends a turn's history events to the metadata that is embedded in the actor's state (`Lineage`).

    An actor may already have a state when its history begins. If the actor rebuilds its state from events, that state
    is stored as a snapshot at sequence number 0. Otherwise a replay would wrongly start from the initial state.

    Args:
        states: before and after the turn.

    Raises:
        TailFull: earlier events still fill the state's value; the caller may retry.
        CrdtError, ReplicationError: nothing was recorded.
    """
    before, after = states
    definition, tail = activation.definition, lineage.events
    archive = activation.archive
    if tail.last and (archive is None or archive.is_large):
        lineage = _archive_large_tail(kernel, activation, lineage, before)
    caller = kernel.name_of(turn)
    metadata = _metadata_json(turn, after) if definition.records_states else ""
    if not emitted and len(turn.argument) > EVENT_BYTES_MAX:
        metadata = json.dumps({NO_ARGUMENT_METADATA: "1"})
    if metadata:
        caller += METADATA_SEPARATOR + metadata
    caller += METADATA_SEPARATOR  # see `Event.has_timed_id`
    ballot, now_ms = activation.claim.ballot, history_time_ms(kernel)
    if not tail.last and archive is not None and archive.life >= ballot.counter:
        # The state has expired, so the new history needs a higher generation number than the expired one. That number
        # is normally the ballot's counter, which is not higher here. Adding 1 is safe, because the counters of later
        # ballots follow the clock in milliseconds.
        ballot = ballot._replace(counter=archive.life + 1)
    call = (turn.action, turn.argument_type, turn.argument)
    result = recorded(lineage, call, emitted, caller=caller, ballot=ballot, wall_ms=now_ms)
    size_bytes = len(after.data) + result.events.size_bytes + _RESERVED_BYTES
    if size_bytes > VALUE_SIZE_BYTES_MAX and lineage.events.full_parts(tail.last):
        raise TailFull(f"the earlier events of actor {definition.address} are still being stored; call again")
    archive = progress_of(activation, result.events.life)
    if not tail.last and FOLD_ACTION in definition.actions and before[:2] != definition.initial[:2]:
        archive.beginning = storable(BaseSnapshot(0, before.type_url, before.data), size_bytes)
    return result


def state_events(activation: Activation, turn: Turn, states: tuple[OpaqueState, OpaqueState]) -> Sequence[Emitted]:
    """Returns the event that records the whole state after a turn, for actors that Spawn calls "sourceable".

    A sourceable actor passes its state to projections after every handler call, even if the state is unchanged.
    """
    before, after = states
    if activation.claim.has_ballot and (after != before or turn.kind is TurnKind.HANDLER):
        return (plain_event(after.type_url, after.data),)
    return ()


def _metadata_json(turn: Turn, state: OpaqueState) -> str:
    extra = turn.extra
    given = {} if extra is None else extra.metadata
    metadata = {name: given[name] for name in sorted(given) if not name.startswith(_CONTROL_METADATA)}
    text = json.dumps(metadata, separators=(",", ":")) if metadata else ""
    if len(text) > METADATA_BYTES_MAX or len(state.data) > EVENT_BYTES_MAX:
        return json.dumps({OMITTED_METADATA: "1"})
    return text


def repeats_row(kernel: Kernel, activation: Activation, turn: Turn, state: OpaqueState) -> bool:
    """Whether an equal state that a turn has assigned is a new row. `init` adds none, as it runs at each activation."""
    table = kernel.view_tables.get(activation.definition.address)
    return table is not None and not table.key_field and turn.kind is TurnKind.HANDLER and bool(state.type_url)


def record_row(
    kernel: Kernel,
    activation: Activation,
    lineage: Lineage,
    states: tuple[OpaqueState, OpaqueState],
    handler_state: bytes | None,
) -> Lineage:
    """Adds a projection's new state as a row of its view table. New rows are embedded in the state (`Lineage`).

    If this node cannot store the row, or rows are missing for earlier states, the table is marked as partial.
    An actor without a table keeps its lineage.

    Raises:
        TailFull: the caller may retry.
    """
    before, after = states
    key, definition, log = activation.key, activation.definition, lineage.rows
    assert key is not None
    table = kernel.view_tables.get(definition.address)
    if table is None or not activation.claim.has_ballot:
        return lineage if log is None else lineage._replace(rows=log._replace(is_partial=True))
    if log is None:
        # A new table needs a higher generation number (`epoch`) than a table that has expired with the state. The
        # ballot's counter is used if it is high enough.
        epoch = max(activation.claim.ballot.counter, 0 if activation.rows is None else activation.rows.epoch + 1)
        log = ViewRowLog(epoch, table.key_field, 0, before[:2] != definition.initial[:2])
    elif log.key_field != table.key_field:
        log = log._replace(is_partial=True)
    value = after.type_url, after.data
    if handler_state is not None:
        # The host has copied unknown fields from the previous state. They belong to this row only if it is that state.
        row = find_row(kernel.replica, key, log, next_row_id(log, table, value))
        if row is None or row.data != before.data:
            value = after.type_url, handler_state
    log = upserted(kernel.replica, key, log, table, value, history_time_ms(kernel))
    confirmed = 0 if activation.rows is None else activation.rows.confirmed
    waiting = [len(row.data) for row in log.pending if row.revision > confirmed]
    if len(waiting) > 1 and sum(waiting) + len(after.data) + _RESERVED_BYTES > VALUE_SIZE_BYTES_MAX:
        raise TailFull(f"the earlier rows of actor {definition.address} are still being stored; call again")
    return lineage._replace(rows=log)


def skip_event(kernel: Kernel, activation: Activation, turn: Turn) -> None:
    """Advances a projection's offset past the event that a turn delivers, without changing the state.

    Raises:
        CrdtError, ReplicationError: nothing was changed.
    """
    assert activation.key is not None
    entry = kernel.replica.written(activation.key)
    stored_value = None if entry is None else opaque.current(entry.store)
    state, lineage = opaque.from_plain(stored_value), opaque.lineage_of(stored_value)
    if entry is None or entry.is_hidden or is_nothing(stored_value):
        state, lineage = activation.definition.initial, lineage.restarted()
    turn.run = write_state(
        kernel.replica, activation, state, lineage, operation_id=turn.operation_id, wall_ms=kernel.wall_ms
    )
    turn.has_written = True
    activation.forget_copy()


def _archive_large_tail(kernel: Kernel, activation: Activation, lineage: Lineage, state: OpaqueState) -> Lineage:
    """Makes room in an actor's stored state for the history events of the current turn.

    Events that a majority has confirmed can be moved out of the state. If they take an eighth of its size limit, this
    moves them in a separate write. Returns the state's embedded metadata afterwards.
    """
    tail = lineage.events
    archive = progress_of(activation, tail.life)
    archivable_bytes = sum([len(part) for _, part in tail.full_parts(archive.confirmed)])
    if archivable_bytes < VALUE_SIZE_BYTES_MAX // 8 or activation.claim.write_count >= WRITES_MAX:
        return lineage
    activation.unconfirmed = write_state(kernel.replica, activation, state, lineage, wall_ms=kernel.wall_ms)
    assert activation.latest is not None, "a turn has an open view"
    return activation.latest[2]


def requested_base(activation: Activation, effects: TurnEffects | None, lineage: Lineage) -> BaseSnapshot | None:
    """Returns the snapshot that a host has computed to replace expired events; None if it is absent or outdated."""
    base, archive = None if effects is None else effects.beginning, activation.archive
    return base if base is not None and archive is not None and archive.accepts(base, lineage.events) else None


def storable(base: BaseSnapshot, value_bytes: int) -> BaseSnapshot:
    """Returns the snapshot that replaces a history's expired events, or an `INEXACT_BASE` marker if it is too large.

    The snapshot must fit into one write with the current state. A state cannot be rebuilt from a history whose snapshot
    is the marker.
    """
    if len(base.data) > min(BASE_BYTES_MAX, 2 * BASE_BYTES_MAX - value_bytes):
        return BaseSnapshot(base.place, INEXACT_BASE, b"")
    return base


def record_update(kernel: Kernel, activation: Activation, turn: Turn, lineage: Lineage) -> Lineage:
    """Records a history event for a change that bypassed the actor's handlers, such as `State.Update`."""
    progress_of(activation, lineage.events.life)
    caller, ballot = kernel.name_of(turn), activation.claim.ballot
    return recorded(lineage, (UPDATED, "", b""), (), caller=caller, ballot=ballot, wall_ms=history_time_ms(kernel))


def ends_with_update(lineage: Lineage) -> bool:
    """Returns True if the latest event that is embedded in a state comes from `record_update`."""
    parts = lineage.events.parts
    events = decoded(parts[-1]) if parts else []
    return bool(events) and events[-1].action == UPDATED


def check_retention(kernel: Kernel, activation: Activation) -> None:
    """Schedules the deletion of an actor's events that are past their retention time, if a check is due.

    Does nothing unless the node has recently caught up with a majority (`may_truncate`).
    """
    archive, key, definition = activation.archive, activation.key, activation.definition
    if archive is None or key is None or not definition.history_ms or kernel.now_ns < archive.check_ns:
        return
    if not may_truncate(kernel):
        return
    archive.check_ns = kernel.now_ns + check_interval_ms(definition.history_ms) * _MS_NS
    is_folded, now_ms = FOLD_ACTION in definition.actions, history_time_ms(kernel)
    last = archive.expire(kernel.replica, key, definition.history_ms, is_folded=is_folded, now_ms=now_ms)
    if last:
        kernel.upward.events_lost(EventsLost(key, last), kernel.now_ns)


def needs_truncation(kernel: Kernel, activation: Activation, lineage: Lineage) -> bool:
    """Returns True if a state must be written although it is unchanged, because its history has expired events.

    In that case it also schedules their deletion (`check_retention`).
    """
    history_ms, key = activation.definition.history_ms, activation.key
    assert key is not None
    if not history_ms or not has_events_before(kernel.replica, key, history_time_ms(kernel) - history_ms):
        return False
    progress_of(activation, lineage.events.life)
    check_retention(kernel, activation)
    return True


def end_generation(activation: Activation, deleted: Lineage) -> None:
    """Makes an activation take a new ballot if its deleted state had history events, offsets or view rows.

    Events, offsets and rows take their generation number from the ballot's counter. If a recreated actor kept the
    ballot, its events would have the same generation and sequence numbers as those of the deleted actor. Projections
    would then skip them as duplicates.
    """
    if deleted.events.last or deleted.places or deleted.rows is not None:
        activation.claim.write_count = max(activation.claim.write_count, WRITES_MAX)
        activation.claim.needs_reload = True
        activation.offsets = None
