"""Counts the stored events of one source that a projection has not applied yet, from this node's replica."""

from typing import Final, NamedTuple

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.address import address_of
from crdtmesh.runtime.durable.projections.tracks import ProjectionSource
from crdtmesh.runtime.state.history.offsets import offset_in
from crdtmesh.runtime.state.history.reading import events_after, last_event_before, tail_in
from crdtmesh.runtime.state.history.tail import Tail
from crdtmesh.runtime.state.linearizable_registers import live_lineage

# To compute the lag of a handler that wants only the events of some actions (`Follow.routes`), at most this many events
# are read and filtered. All further events are counted as wanted.
_FILTERED_MAX: Final = 256


class Unapplied(NamedTuple):
    """The events of one actor that a projection has not applied yet.

    `events` is their count. `first` and `oldest_ms` are the sequence number and the time of the earliest.
    """

    events: int = 0
    first: int = 0
    oldest_ms: int = 0


def start_of(replica: Replica, following: ProjectionSource, source: EntryKey) -> int:
    """Returns the offset at which a handler that has no stored offset starts in a followed actor's history."""
    since_ms = following.since_ms(replica)
    if since_ms is None:
        return tail_in(replica, source).last
    return last_event_before(replica, source, since_ms) if since_ms else 0


def position_of(replica: Replica, following: ProjectionSource, source: EntryKey, tail: Tail, places: bytes) -> int:
    """Returns the sequence number after which a handler's unapplied events begin in a followed actor's history.

    `tail` is that actor's latest events, and `places` the encoded offsets from the projection's state.
    """
    name = following.name_of(address_of(source.system, source.key))
    offset = offset_in(replica, following.state, places, name, tail.life)[0]
    return tail.last if offset is None else max(tail.begin, offset or start_of(replica, following, source))


def unapplied(
    replica: Replica,
    following: ProjectionSource,
    source: EntryKey,
    last: int,
    after: int = 0,
    places: bytes | None = None,
) -> Unapplied:
    """Counts the events of a followed actor that a projection's handler wants and has not applied yet.

    Only sequence numbers above `after` and up to `last` are considered.

    Args:
        places: the encoded offsets from the projection's state, if the caller has already read them.
    """
    tail = tail_in(replica, source)
    if places is None:
        places = live_lineage(replica.written(following.state)).places
    last = min(last, tail.last)
    after = max(after, position_of(replica, following, source, tail, places))
    if after >= last:
        return Unapplied()
    follow = following.follow
    read = events_after(replica, source, after, most=min(last - after, _FILTERED_MAX if follow.routes else 1)).events
    wanted = [(place, event.at_ms) for place, event in read if follow.action_for(event.action)]
    if wanted:
        return Unapplied(len(wanted) + last - after - len(read), wanted[0][0], wanted[0][1])
    # The handler wants none of the events that were read. Unwanted events do not advance its offset, so they may be old
    # without implying any lag. Check the latest events instead.
    if follow.routes and read and read[-1][0] < last:
        return unapplied(replica, following, source, last, max(read[-1][0], last - _FILTERED_MAX), places)
    return Unapplied(last - after - len(read), after + len(read) + 1, 0)
