"""Tracks: a permanent identity for each handler of a projection, which survives renaming the handler's method.

A projection stores an offset for each pair of handler and followed actor. The offsets are stored under the name of the
handler's *track*, which is the method's original name. When a host declares a changed set of methods, the methods are
matched to the stored tracks by name and by the events that they take. If that is ambiguous, the handler waits and the
projection says why, because a wrong guess would count events twice or never.

The tracks are stored in a hidden, replicated entry next to the projection's state. They also tell nodes without a host
which actors are followed, so that these nodes can report lag and missed events.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from hashlib import blake2b
from typing import Any, Final, NamedTuple

from crdtmesh.common.entry_keys import INSTANCE_SEPARATOR
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.replication.hidden import companion_kinds
from crdtmesh.replication.hidden.kind import SEPARATOR
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.address import ActorAddress, address_of, state_key
from crdtmesh.runtime.definition import OPAQUE_TYPE, Follow, Handler
from crdtmesh.runtime.state.history.offsets import SOURCE_BYTES

FOLLOWS_MARK: Final[str] = companion_kinds.TRACK_START.mark
"""Marks the keys of a projection's hidden entries, which hold its handlers, their start times and its missed events."""

TRACKS_MARK: Final[str] = companion_kinds.TRACKS.mark
MAP_TYPE: Final[str] = companion_kinds.TRACKS.type_name
SINCE_TYPE: Final[str] = companion_kinds.TRACK_START.type_name

# How many earlier names of a handler's method are remembered. More than one is needed, because hosts of two or three
# releases of the program may run at the same time.
_NAMES_MAX: Final = 8


class ProjectionSource(NamedTuple):
    """A projection, and an actor or template that one of its handlers follows."""

    actor: ActorAddress
    follow: Follow

    @property
    def state(self) -> EntryKey:
        """The entry of the projection's state."""
        return state_of(self.actor)

    @property
    def since(self) -> EntryKey:
        """The key of the entry with the time from which the handler gets events. Unused if `from_start` is set."""
        name = self.name_of(ActorAddress(self.actor.system, self.follow.source)).hex()
        return EntryKey(self.actor.system, f"{state_key(self.actor)}{FOLLOWS_MARK}{name}", SINCE_TYPE)

    def name_of(self, source: ActorAddress) -> bytes:
        """Returns the name under which the projection stores this handler's offset in a followed actor's history."""
        track = self.follow.track or self.follow.action
        return blake2b("\0".join((track, *source)).encode(), digest_size=SOURCE_BYTES).digest()

    def since_ms(self, replica: Replica) -> int | None:
        """Returns the time from which the handler gets events, or None if this node has not received it yet."""
        if self.follow.from_start:
            return self.follow.since_ms
        entry = replica.read(self.since)
        since_ms = None if entry is None else entry.value()
        return since_ms if isinstance(since_ms, int) else None

    def sources(self, replica: Replica) -> Iterable[EntryKey]:
        """Yields the state entries of the followed actor, or of all instances of the followed template."""
        system, name = self.actor.system, self.follow.source
        yield EntryKey(system, name, OPAQUE_TYPE)
        yield from replica.keys(system, f"{name}{INSTANCE_SEPARATOR}", OPAQUE_TYPE)


def state_of(actor: ActorAddress) -> EntryKey:
    """Returns the entry of a projection's state."""
    return EntryKey(actor.system, state_key(actor), OPAQUE_TYPE)


def tracks_key(actor: ActorAddress) -> EntryKey:
    """Returns the key of the entry that stores the permanent identities (tracks) of a projection's handlers."""
    return EntryKey(actor.system, f"{state_key(actor)}{TRACKS_MARK}", MAP_TYPE)


def owner_of(companion: EntryKey) -> ActorAddress:
    """Returns the actor that a hidden entry, such as a projection's tracks or gaps, belongs to."""
    return address_of(companion.system, companion.key.partition(SEPARATOR)[0])


class Track(NamedTuple):
    """The permanent identity of a projection's handler, for one followed actor or template.

    Offsets are stored under the track's name, so they survive a renaming of the handler's method.

    Attributes:
        follow: its latest declaration, with the track's name.
        events: the names of the event classes that it takes; empty if it takes all, or if that is unknown.
        earlier: the earlier names of its method, latest first.
        is_active: the projection's latest declaration includes this handler.
        adopted_ms: the track's creation time if it may inherit offsets stored under an unknown method name
            (`projections.adoption`); otherwise 0.
    """

    follow: Follow
    events: tuple[str, ...] = ()
    earlier: tuple[str, ...] = ()
    is_active: bool = True
    adopted_ms: int = 0

    @property
    def key(self) -> str:
        """The key of this track in the map of a projection's tracks."""
        return f"{self.follow.source}\0{self.follow.track}"

    def put(self) -> Operation:
        """Returns the map operation that stores this handler identity."""
        follow = self.follow
        routes: list[PlainValue] = [list(route) for route in follow.routes]
        declared: list[PlainValue] = [follow.action, follow.source, follow.from_start, routes, follow.since_ms]
        value = [*declared, follow.track, list(self.events), list(self.earlier), self.is_active, self.adopted_ms]
        return Operation("put", (self.key, value))

    def continued_by(self, follow: Follow, handler: Handler) -> Track:
        """Returns this handler identity, updated to the handler's latest declaration.

        The name under which its offsets are stored stays the same, and the method's former names go into `earlier`.
        """
        names = [
            name for name in dict.fromkeys((self.follow.action, *handler.was, *self.earlier)) if name != follow.action
        ]
        follow = follow._replace(track=self.follow.track)
        return Track(follow, handler.events, tuple(names[:_NAMES_MAX]), True, self.adopted_ms)


def _track_of(stored: Any) -> Track | None:
    try:
        action, source, from_start, routes, since_ms, name, events, earlier, is_active, adopted_ms = stored
        pairs = tuple([(str(called), str(target)) for called, target in routes])
        follow = Follow(str(action), str(source), bool(from_start), pairs, int(since_ms), str(name))
        return Track(follow, tuple(map(str, events)), tuple(map(str, earlier)), bool(is_active), int(adopted_ms))
    except TypeError, ValueError:
        return None


class Tracks:
    """The stored handler identities (`Track`) of all projections, indexed by projection and by followed actor."""

    def __init__(self, replica: Replica) -> None:
        self._replica = replica
        self._stored: dict[ActorAddress, list[Track]] = {}
        self.by_source: dict[tuple[str, str], list[ProjectionSource]] = {}
        for key in list(replica.marked(MAP_TYPE, TRACKS_MARK)):
            self.read(owner_of(key))

    def read(self, actor: ActorAddress) -> list[Track]:
        """Reads the stored identities of a projection's handlers from the replica, and updates the index."""
        entry = self._replica.read(tracks_key(actor))
        stored = None if entry is None else entry.value()
        found = [_track_of(stored[name]) for name in sorted(stored)] if isinstance(stored, Mapping) else []
        tracks = [track for track in found if track is not None]
        if tracks != self._stored.get(actor, []):
            self._stored[actor] = tracks
            self.by_source = {}
            for each in sorted(self._stored):
                for following in self.active(each):
                    self.by_source.setdefault((each.system, following.follow.source), []).append(following)
        return tracks

    def active(self, actor: ActorAddress) -> list[ProjectionSource]:
        """Returns the handlers in a projection's latest declaration."""
        return [ProjectionSource(actor, track.follow) for track in self._stored.get(actor, []) if track.is_active]

    def following(self, source: EntryKey) -> Sequence[ProjectionSource]:
        """Returns the handlers that follow the actor with this state."""
        return self.by_source.get((source.system, source.key.partition(INSTANCE_SEPARATOR)[0]), [])


def _overlap(track: Track, handler: Handler) -> bool:
    return not track.events or not handler.events or not set(track.events).isdisjoint(handler.events)


# The rules that match a declared handler to a `Track`, the stored identity under which it keeps its offsets. The
# strongest rule comes first. Equal event classes rank above an equal name, so that two methods keep their offsets if
# they swap names.
_RULES: Final[tuple[Callable[[Track, Handler], bool], ...]] = (
    lambda track, handler: track.follow.action == handler.action and track.events == handler.events,
    lambda track, handler: track.follow.action in handler.was,
    lambda track, handler: track.is_active and bool(track.events) and track.events == handler.events,
    lambda track, handler: track.follow.action == handler.action,
    lambda track, handler: not {handler.action, *handler.was}.isdisjoint(track.earlier) and _overlap(track, handler),
    lambda track, handler: track.is_active and _overlap(track, handler),
)


def match_tracks(
    stored: Sequence[Track], handlers: Sequence[Handler]
) -> tuple[dict[str, Track], dict[str, list[Track]]]:
    """Finds the stored identity (track) that each declared handler continues, for one followed actor or template.

    Returns:
        Two dicts keyed by action: the track of each matched handler, and the candidate tracks of each ambiguous
        handler. A handler that is in neither dict is new.
    """
    matched: dict[str, Track] = {}
    free = list(stored)
    for rule in _RULES:
        left = [handler for handler in handlers if handler.action not in matched]
        pairs = [(handler.action, track) for handler in left for track in free if rule(track, handler)]
        for action, track in pairs:
            if len([pair for pair in pairs if pair[0] == action or pair[1] == track]) == 1:
                matched[action] = track
                free.remove(track)
    ambiguous: dict[str, list[Track]] = {}
    for handler in handlers:
        possible = [track for track in free if track.is_active and _overlap(track, handler)]
        if possible and handler.action not in matched:
            ambiguous[handler.action] = possible
    return matched, ambiguous
