"""Lag of projections: the stored events that they have not applied yet, computed from this node's replica.

Any node can compute the lag, so it is reported even while no host runs the projection. When a source (a followed actor)
changes, it is only marked. Each request for the figures measures a bounded number of marked sources, so the result is a
lower bound if very many sources have changed.
"""

from collections.abc import Iterator
from typing import Final, NamedTuple

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.state.operation_ids import SEPARATOR
from crdtmesh.runtime.address import ActorAddress, address_of
from crdtmesh.runtime.durable.projection_tracks import ProjectionSource, Tracks
from crdtmesh.runtime.state.history.offsets import generation_of, offset_in
from crdtmesh.runtime.state.history.reading import events_after, last_event_before, tail_in
from crdtmesh.runtime.state.linearizable_registers import live_lineage

# Bounds the cost of measuring a projection's lag. The actors that a handler follows are in three sets: lagging,
# changed, and never checked. One measurement checks at most this many actors from each set, at about 30 µs each.
MEASURED_MAX: Final = 128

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
    name = following.name_of(address_of(source.system, source.key))
    offset = offset_in(replica, following.state, places, name, tail.life)[0]
    last = min(last, tail.last)
    if offset is None or offset >= last:
        return Unapplied()
    after = max(after, tail.begin, offset or start_of(replica, following, source))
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


class _Backlog:
    """The followed actors (*sources*) whose events a projection's handler may not have applied yet.

    Attributes:
        changed: sources that have changed since they were measured, in order.
        behind: sources that had unapplied events when they were measured.
        unseen: yields the sources that the initial scan has not measured yet.
        offsets_life: the generation of the projection's offsets when last measured; it changes if the projection is
            rebuilt.
    """

    def __init__(self, sources: Iterator[EntryKey]) -> None:
        self.changed: dict[EntryKey, None] = {}
        self.behind: dict[EntryKey, Unapplied] = {}
        self.unseen = sources
        self.offsets_life = 0


def _first(keys: Iterator[EntryKey]) -> list[EntryKey]:
    found: list[EntryKey] = []
    for key in keys:
        found.append(key)
        if len(found) == MEASURED_MAX:
            break
    return found


class LagMeter:
    """Measures the lag of all projections. It tracks nothing until `measure` is first called."""

    def __init__(self, replica: Replica, tracks: Tracks) -> None:
        self._replica = replica
        self._tracks = tracks
        self._backlogs: dict[ProjectionSource, _Backlog] = {}

    def changed(self, key: EntryKey) -> None:
        """If a changed entry is the state of an actor that projections follow, queues that actor for `measure`."""
        if self._backlogs and SEPARATOR not in key.key:
            for following in self._tracks.following(key):
                if (backlog := self._backlogs.get(following)) is not None:
                    backlog.changed[key] = None

    def measure(self) -> dict[tuple[ActorAddress, str], Unapplied]:
        """Counts the events that are not applied yet, by projection and followed actor or template."""
        before, self._backlogs = self._backlogs, {}
        totals: dict[tuple[ActorAddress, str], Unapplied] = {}
        for followings in self._tracks.by_source.values():
            for following in followings:
                name = following.actor, following.follow.source
                found = [totals.get(name, Unapplied()), *self._update(following, before.get(following))]
                times = [each.oldest_ms for each in found if each.oldest_ms]
                totals[name] = Unapplied(sum([each.events for each in found]), 0, min(times) if times else 0)
        return totals

    def _update(self, following: ProjectionSource, backlog: _Backlog | None) -> list[Unapplied]:
        replica = self._replica
        places = live_lineage(replica.written(following.state)).places
        if backlog is None or backlog.offsets_life not in (0, generation_of(places)):
            backlog = _Backlog(iter(following.sources(replica)))
        backlog.offsets_life = generation_of(places)
        self._backlogs[following] = backlog
        for key in dict.fromkeys(
            [*_first(iter(backlog.behind)), *_first(iter(backlog.changed)), *_first(backlog.unseen)]
        ):
            backlog.changed.pop(key, None)
            backlog.behind.pop(key, None)
            found = unapplied(replica, following, key, tail_in(replica, key).last, 0, places)
            if found.events:
                backlog.behind[key] = found
        return list(backlog.behind.values())
