"""Pipelining of a projection's events: which of them may be at the host together.

An event is checked against its source's offset before it is dispatched (`deduplication`). Only an event of the same
source and handler can change that offset, so events of different sources overlap at any host.

The next event of the same source is *chained*: it names the turn before it, and the host gives it back unless that turn
has succeeded. Otherwise the node would have to refuse its result, and with it every later turn in flight, because they
all build on the host's copy of the state. A host that does not chain turns gets one event of a source at a time.
"""

from typing import Final

from crdtmesh.common.call_metadata import EVENT_METADATA, SKIP_METADATA, TIMED_METADATA
from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.messages import CallExtra
from crdtmesh.runtime.model.event_window import AHEAD_NS, EventWindow
from crdtmesh.runtime.model.objects import Activation, Turn
from crdtmesh.runtime.origins import Origin
from crdtmesh.runtime.state.history.generations import pass_of, with_time
from crdtmesh.runtime.state.history.offsets import delivery_in, generation_of, source_prefix
from crdtmesh.runtime.state.linearizable_registers import live_lineage
from crdtmesh.runtime.turns.deduplication.deduplication import Deduplication, Verdict

# An event that has waited this long shows that the handlers are much slower than the window was made for.
_OVERDUE_NS: Final = 5 * AHEAD_NS


def may_overlap(replica: Replica, deduplication: Deduplication, activation: Activation, turn: Turn) -> bool:
    """Whether an event may be dispatched while other turns are in flight. Sets its `predecessor` if it is chained."""
    if activation.key is None or activation.claim.needs_reload:
        return False
    prefix = source_prefix(turn.operation_id)
    for earlier in reversed(activation.in_flight):
        if earlier.operation_id.startswith(prefix):
            if not (activation.host.chains_turns and earlier is activation.in_flight[-1] and _is_next(turn, earlier)):
                return False
            turn.predecessor = earlier
            return True
    entry = replica.written(activation.key)
    if entry is not None and entry.is_hidden:  # the offsets have expired, but the turns in flight still build on them
        return False
    return deduplication.find(activation, turn).verdict is Verdict.RUN


def _is_next(turn: Turn, earlier: Turn) -> bool:
    """Whether the handler must get an event once an earlier event of the same source has been applied."""
    delivery, before = delivery_in(turn.operation_id), delivery_in(earlier.operation_id)
    if delivery is None or before is None or SKIP_METADATA in turn.metadata:
        return False
    return delivery.life == before.life and before.place == delivery.before < delivery.place


def extra_for_host(replica: Replica, state: EntryKey, turn: Turn) -> CallExtra:
    """Returns an event's optional fields, with an operation id that is the same in every attempt until a rebuild.

    The ballot in a delivery's id changes with each activation, so the name of the projection's pass takes its place.
    """
    delivery, extra = delivery_in(turn.operation_id), turn.extra
    assert extra is not None
    if delivery is None:
        return extra
    if turn.predecessor is not None:
        turn.projection_pass = turn.predecessor.projection_pass
    else:
        generation = generation_of(live_lineage(replica.written(state)).places)
        turn.projection_pass = pass_of(replica, state, generation)
    metadata, name = dict(extra.metadata), turn.projection_pass
    if metadata.pop(TIMED_METADATA, ""):
        name = with_time(name, metadata.get(f"{EVENT_METADATA}.at", ""))
    metadata[OPERATION_METADATA] = delivery._replace(ballot=name).operation_id
    return extra._replace(metadata=metadata)


def has_failed_predecessor(turn: Turn) -> bool:
    """Whether a host has run a chained event although the event before it was not applied."""
    return turn.predecessor is not None and not turn.predecessor.has_written


def record_answer(activation: Activation, window: EventWindow, turn: Turn, now_ns: int) -> list[Turn]:
    """Measures a turn that a projection's host has answered. Returns the events to recall so that calls can pass."""
    excess: list[Turn] = []
    is_event = turn.origin is Origin.EVENT
    if window.begin_message(now_ns):
        size = window.size()
        if is_event and now_ns - turn.queued_ns > _OVERDUE_NS:
            waiting = [*activation.in_flight, *activation.mailbox]
            events = [each for each in waiting if each.origin is Origin.EVENT]
            if 2 * size < len(events) < len(waiting):
                excess = events[size:]
    if is_event and not turn.is_recalled:
        window.record_event(turn.queued_ns)
    return excess
