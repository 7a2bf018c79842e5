"""Starts the projections that this node owns, and tracks which actors their handlers follow.

A *source* is an actor whose events a handler consumes, and a *track* is a handler's stored, permanent identity.

When a node becomes the owner of a projection, it reads the projection's tracks from a majority, matches the declared
handlers to them (`projections.tracks`), and has a majority store the result. It then checks every source once, because
the projection may have missed events from any of them. It checks them all again if the projection's state is deleted.
"""

from collections.abc import Callable, Hashable, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from crdtmesh.common.entry_keys import INSTANCE_SEPARATOR
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.hidden.kind import SEPARATOR
from crdtmesh.replication.levels import MAJORITY
from crdtmesh.replication.outputs import EntryKey, EventRun
from crdtmesh.replication.state.entries.named_entries import PackedBatch
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import MESH_SYSTEM, OPAQUE_TYPE, ActorDefinition, Follow
from crdtmesh.runtime.durable.calls.scheduled_calls import ScheduledCalls
from crdtmesh.runtime.durable.projections.adoption import StoredOffsets
from crdtmesh.runtime.durable.projections.shared_ids import SharedIdAdvice
from crdtmesh.runtime.durable.projections.tracks import (
    FOLLOWS_MARK,
    TRACKS_MARK,
    ProjectionSource,
    Track,
    Tracks,
    match_tracks,
    owner_of,
    state_of,
    tracks_key,
)
from crdtmesh.runtime.durable.projections.twins import missing_markers, unused_twins
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.runtime.state.history.blocks import EVENTS_MARK
from crdtmesh.runtime.state.history.offsets import generation_of
from crdtmesh.runtime.state.linearizable_registers import is_nothing, live_lineage

ASK_TIMEOUT_NS: Final = 5_000_000_000

# Before a projection starts, the record of its handlers is read from a majority. This is the pause before that step is
# retried.
_RESOLVE_AGAIN_NS: Final = 500_000_000


def is_followed(key: EntryKey) -> bool:
    """Whether a change of this entry can concern projections.

    That holds for every opaque state outside `_mesh`, because it may have events. It also holds for the entries that
    record a projection's handlers, their start times and their missed events.
    """
    if key.system == MESH_SYSTEM:
        return False
    return FOLLOWS_MARK in key.key if SEPARATOR in key.key else key.type_name == OPAQUE_TYPE


class MajorityRequests:
    """Callbacks that wait for the outcome of a request to a majority."""

    def __init__(self) -> None:
        self._waiting: dict[Hashable, Callable[[bool], None]] = {}
        self._last = 0

    def ticket(self, done: Callable[[bool], None]) -> Hashable:
        """Returns a token that identifies a new request to the replica. `done` gets True if the request succeeds."""
        self._last += 1
        ticket = ("follow", self._last)
        self._waiting[ticket] = done
        return ticket

    def answered(self, ticket: Hashable, *, is_confirmed: bool) -> None:
        """Runs the callback of the request with this ticket. Tickets of other components are ignored."""
        if (done := self._waiting.pop(ticket, None)) is not None:
            done(is_confirmed)


class OwnedProjection:
    """The in-memory state of a projection that this node runs. It is discarded if the owner or declaration changes.

    Attributes:
        since_ms: when this node became the owner.
        is_resolving: the read of its tracks (the stored identities of its handlers) has started or is complete.
        tracks: the tracks that a majority has stored.
        followings: the handlers that get events; empty until the tracks are stored.
        ambiguous: the handlers that wait because they match several stored tracks, each with a message for operators.
        adopted: the offsets that renamed handlers inherit from an older release (`StoredOffsets.adopted`).
        offsets_life: the generation of its offsets, which changes if its state is deleted; 0 if it has none.
        has_state: its state is stored. `init` may store one before there are offsets.
        checked_version: the version of the state entry when `offsets_life` was last read.
    """

    def __init__(self, definition: ActorDefinition, since_ms: int) -> None:
        self.definition = definition
        self.since_ms = since_ms
        self.is_resolving = False
        self.tracks: list[Track] = []
        self.followings: list[ProjectionSource] = []
        self.ambiguous: dict[ProjectionSource, str] = {}
        self.adopted: dict[tuple[bytes, int], int] = {}
        self.offsets_life = 0
        self.has_state = False
        self.checked_version = -1


class ProjectionSources:
    """Starts the projections that this node owns, and finds the handlers that consume a changed actor's events.

    Args of the constructor:
        schedules: the scheduler's heap, into which followed actors are put when they may have new events.
        owns: returns whether this node runs an actor's durable work.
        arm: is called when something may be due earlier.
        scan: starts a check of all sources of a handler.

    Attributes:
        owned: the projections whose events this node delivers.
        observers: are called with each changed opaque state and companion entry.
        on_reset: is called with a projection whose state was deleted.
    """

    def __init__(
        self,
        kernel: Kernel,
        schedules: ScheduledCalls,
        owns: Callable[[ActorAddress], bool],
        arm: Callable[[], None],
        scan: Callable[[ProjectionSource], None],
    ) -> None:
        self._kernel = kernel
        self._replica = kernel.replica
        self._schedules = schedules
        self._owns = owns
        self._arm = arm
        self._start_scan = scan
        self._declared: dict[ActorAddress, ActorDefinition] = {}
        self._by_source: dict[tuple[str, str], list[ProjectionSource]] = {}
        self.requests = MajorityRequests()
        self.tracks = Tracks(kernel.replica)
        self._shared_ids = SharedIdAdvice(kernel, self.tracks)
        self.owned: dict[ActorAddress, OwnedProjection] = {}
        self.observers: list[Callable[[EntryKey], None]] = []
        self.on_reset: Callable[[ActorAddress], None] = lambda _: None

    def of(self, source: EntryKey) -> Sequence[ProjectionSource]:
        """Returns the handlers on this node that follow the actor with this state."""
        return self._by_source.get((source.system, source.key.partition(INSTANCE_SEPARATOR)[0]), [])

    def declare(self, definition: ActorDefinition) -> None:
        """Records a host's definition of an actor that is or was a projection.

        If its handlers have changed, stops the projection until `owners_changed` starts it again.
        """
        actor = definition.address
        before = self._declared.get(actor)
        if before is not None and (before.follows, before.handlers) == (definition.follows, definition.handlers):
            self._declared[actor] = definition  # its retry policies may have changed
            if actor in self.owned:
                self.owned[actor].definition = definition
            return
        # An actor that used to be a projection is registered too, so that its stored handlers get marked as inactive.
        if definition.follows or before is not None or self.tracks.active(actor):
            self._declared[actor] = definition
            self._release(actor)

    def owners_changed(self) -> None:
        """Starts the projections that this node now owns, and stops those that it no longer owns."""
        for actor, definition in self._declared.items():
            if not self._owns(actor):
                self._release(actor)
            elif actor not in self.owned:
                self.owned[actor] = OwnedProjection(definition, self._kernel.agreed_ms)
                self._schedules.schedule_at(0, tracks_key(actor))

    def owns(self, following: ProjectionSource) -> bool:
        """Whether this node delivers events to a handler. Stops the projection if this node may no longer run it."""
        owned = self.owned.get(following.actor)
        if owned is not None and not self._owns(following.actor):
            self._release(following.actor)
            return False
        return owned is not None and following in owned.followings

    def _release(self, actor: ActorAddress) -> None:
        if self.owned.pop(actor, None) is not None:
            self._index()

    def _index(self) -> None:
        self._by_source = {}
        for actor, owned in self.owned.items():
            for following in owned.followings:
                self._by_source.setdefault((actor.system, following.follow.source), []).append(following)

    def changed(self, key: EntryKey) -> bool:
        """Handles a changed entry that may concern projections, such as the state of an actor that they follow.

        Returns True if it has scheduled work, so that the caller must re-arm the scheduler's timer.
        """
        if key.key.endswith(TRACKS_MARK):
            self.tracks.read(owner_of(key))
        for observer in self.observers:
            observer(key)
        self._kernel.upward.projection_changed(key)
        if not self.owned:
            return False
        if EVENTS_MARK in key.key:
            key = EntryKey(key.system, key.key.partition(SEPARATOR)[0], OPAQUE_TYPE)
        if not is_followed(key):
            return False
        is_reset = SEPARATOR not in key.key and self._check_reset(ActorAddress(key.system, key.key))
        if SEPARATOR in key.key or self.of(key):
            self._schedules.schedule_at(0, key)
            return True
        return is_reset

    def wanted_rows(self, batch: PackedBatch) -> list[bytes]:
        """Returns the transferred rows for `changed`: all states, if this node runs a projection."""
        return batch.all_if(batch.type_name == OPAQUE_TYPE and bool(self.owned))

    def _check_reset(self, actor: ActorAddress) -> bool:
        """Starts a projection again if its state or offsets were deleted, and returns True in that case."""
        owned = self.owned.get(actor)
        if owned is None:
            return False
        entry = self._replica.written(state_of(actor))
        version = -1 if entry is None else entry.version
        if version == owned.checked_version:  # one loop iteration may report the same version several times
            return False
        owned.checked_version = version
        before, owned.offsets_life = owned.offsets_life, self._offsets_life(actor)
        had_state, owned.has_state = owned.has_state, self._has_state(actor)
        is_deleted = had_state and not owned.has_state
        if before in (0, owned.offsets_life) and not is_deleted:
            return False
        self._release(actor)
        self.on_reset(actor)
        self.owners_changed()
        return True

    def _has_state(self, actor: ActorAddress) -> bool:
        entry = self._replica.written(state_of(actor))
        return entry is not None and not is_nothing(opaque.current(entry.store))

    def _offsets_life(self, actor: ActorAddress) -> int:
        return generation_of(live_lineage(self._replica.written(state_of(actor))).places)

    def begin(self, key: EntryKey) -> None:
        """Takes the next step in starting a projection. `key` is one of its hidden entries, which has become due.

        If the entry records the projection's handlers (its *tracks*), it is read from a majority. If it holds a
        handler's start time, all actors that the handler follows are checked for new events.
        """
        actor = owner_of(key)
        owned = self.owned.get(actor)
        if owned is None:
            return
        for following in owned.followings:
            if key == following.since:
                self._scan(owned, following)
        if key != tracks_key(actor):
            return
        if owned.tracks and not self.tracks.read(actor):  # the actor was deleted, but its host still declares it
            with suppress(ReplicationError):
                self._write(key, [track.put() for track in owned.tracks])
        if owned.is_resolving:
            return
        if not self._kernel.lease.is_current:  # this node may lack offsets that an older release stored elsewhere
            self._resolve_later(owned)
            return
        owned.is_resolving = True
        ticket = self.requests.ticket(partial(self._resolve, owned))
        self._replica.read_at(key, level=MAJORITY, ticket=ticket, timeout_ns=ASK_TIMEOUT_NS, now_ns=self._kernel.now_ns)

    def _scan(self, owned: OwnedProjection, following: ProjectionSource) -> None:
        """Schedules a check for new events at all actors that a handler follows.

        If the time from which the handler gets events is not stored yet, stores that time first.
        """
        if following.since_ms(self._replica) is None:
            try:
                self._write(following.since, [Operation("set", (owned.since_ms,))])
            except ReplicationError:
                self._schedules.schedule_after(following.since, now_ns=self._kernel.now_ns)
            return  # the write of the start time triggers this method again
        self._start_scan(following)

    def _write(self, key: EntryKey, operations: Sequence[Operation]) -> EventRun | None:
        return self._replica.update(key, operations, ticket=None, wall_ms=self._kernel.wall_ms).event

    def _resolve_later(self, owned: OwnedProjection) -> None:
        owned.is_resolving = False
        key = tracks_key(owned.definition.address)
        self._schedules.schedule_after(key, now_ns=self._kernel.now_ns, after_ns=_RESOLVE_AGAIN_NS)
        self._arm()

    def _resolve(self, owned: OwnedProjection, is_read: bool) -> None:
        """Matches a projection's declared handlers to their stored identities (tracks), and writes the updated tracks.

        Called when the read of the tracks from a majority has ended; `is_read` says whether it succeeded.
        """
        actor = owned.definition.address
        if self.owned.get(actor) is not owned:
            return
        if not is_read:
            self._resolve_later(owned)
            return
        key, stored = tracks_key(actor), self.tracks.read(actor)
        twins = unused_twins(self._replica, owned.definition, stored)
        tracks, ambiguous = self._matched(owned, [track for track in stored if track not in twins])
        try:
            if not stored:
                self._adopt_start_times(actor, tracks)
            changes = [Operation("remove", (twin.key,)) for twin in twins]
            changes += [track.put() for track in tracks if track not in stored or track in twins]
            changes += missing_markers(self._replica, actor, tracks)
            run = self._write(key, changes) if changes else None
        except ReplicationError:
            self._resolve_later(owned)
            return
        ticket = self.requests.ticket(partial(self._start, owned, tracks, ambiguous))
        if changes:
            now_ns = self._kernel.now_ns
            self._replica.acknowledge(ticket, key, run, level=MAJORITY, timeout_ns=ASK_TIMEOUT_NS, now_ns=now_ns)
        else:
            self.requests.answered(ticket, is_confirmed=True)

    def _matched(self, owned: OwnedProjection, stored: list[Track]) -> tuple[list[Track], dict[ProjectionSource, str]]:
        """Updates the stored identities (tracks) of a projection's handlers to its current declaration.

        Returns the tracks, and the handlers that must wait because they match several tracks, each with a message.
        """
        definition, actor = owned.definition, owned.definition.address
        has_offsets = bool(self._offsets_life(actor))
        legacy = None if stored else StoredOffsets(self._replica, actor)
        tracks: list[Track] = []
        waiting: dict[ProjectionSource, str] = {}
        for source in sorted({each.source for each in (*definition.follows, *[track.follow for track in stored])}):
            follows = {follow.action: follow for follow in definition.follows if follow.source == source}
            known = [track for track in stored if track.follow.source == source]
            matched, ambiguous = match_tracks(known, [definition.handler(action) for action in follows])
            names = {track.follow.track for track in known}
            for action, follow in follows.items():
                handler = definition.handler(action)
                if action in matched:
                    track = matched[action].continued_by(follow, handler)
                    tracks.append(track if has_offsets else track._replace(adopted_ms=0))
                elif has_offsets and action in ambiguous:
                    waiting[ProjectionSource(actor, follow)] = _ambiguity(action, ambiguous[action])
                else:
                    name, is_certain = (action, True) if legacy is None else self._legacy_name(owned, legacy, follow)
                    while name in names:
                        name += "+"
                    names.add(name)
                    adopted_ms = owned.since_ms if has_offsets and not is_certain else 0
                    tracks.append(Track(follow._replace(track=name), handler.events, handler.was, True, adopted_ms))
            undecided = [track for each in ambiguous.values() for track in each] if has_offsets else []
            left = [track for track in known if track not in matched.values()]
            tracks += [track if track in undecided else track._replace(is_active=False) for track in left]
        return tracks, waiting

    def _legacy_name(self, owned: OwnedProjection, offsets: StoredOffsets, follow: Follow) -> tuple[str, bool]:
        """Chooses the name for a handler's offsets, in a projection that is new or that an older release created.

        stored data: older releases used the method's name, which may have changed since. Returns the name, and
        whether it is certain to be the right one.
        """
        definition = owned.definition
        if not follow.action:  # projections of the Spawn protocol store their offsets without a method name
            return "", True
        earlier = list(definition.handler(follow.action).was)
        used = [name for name in (follow.action, *earlier) if offsets.is_used(follow, name)]
        if used:
            return used[0], True
        return (earlier[0] if len(earlier) == 1 else follow.action), False

    def _adopt_start_times(self, actor: ActorAddress, tracks: Sequence[Track]) -> None:
        """Restores the start times of handlers that may have been renamed during an upgrade.

        A handler gets only the events after its start time.

        stored data: older releases kept that time under the method's name, so a rename orphans it. Each such handler
        gets the earliest orphaned start time.
        """
        heirs = [track for track in tracks if track.adopted_ms and not track.follow.from_start]
        since_ms = StoredOffsets(self._replica, actor).orphaned_since_ms(tracks) if heirs else None
        for track in heirs if since_ms is not None else ():
            self._write(ProjectionSource(actor, track.follow).since, [Operation("set", (since_ms,))])

    def _start(
        self, owned: OwnedProjection, tracks: list[Track], ambiguous: dict[ProjectionSource, str], is_stored: bool
    ) -> None:
        actor = owned.definition.address
        if self.owned.get(actor) is not owned:
            return
        if not is_stored:
            self._resolve_later(owned)
            return
        declared = {(follow.action, follow.source) for follow in owned.definition.follows}
        running = [each for each in tracks if each.is_active and (each.follow.action, each.follow.source) in declared]
        owned.followings = [ProjectionSource(actor, track.follow) for track in running]
        owned.tracks, owned.ambiguous = tracks, ambiguous
        owned.offsets_life = self._offsets_life(actor)
        owned.has_state = self._has_state(actor)
        if any(track.adopted_ms for track in running):
            owned.adopted = StoredOffsets(self._replica, actor).adopted(tracks)
        self._index()
        for following in owned.followings:
            self._schedules.schedule_at(0, following.since)
        self._shared_ids.check(actor, running)
        self._arm()


def _ambiguity(action: str, possible: Sequence[Track]) -> str:
    names = " or ".join([repr(track.follow.action) for track in possible])
    return (
        f"it is not clear whether {action!r} continues the removed method {names}; say so with "
        f"@follows(..., was={possible[0].follow.action!r}), or start again with crdtmesh actors rebuild"
    )
