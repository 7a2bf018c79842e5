"""Gaps: events that a projection should have applied and never will.

The node that truncates or deletes a history compares it with the offsets of the projections that follow it, and records
the events that they have not applied. It must do so at that moment, because nothing remains of a deleted history. An
event may still be in flight to the projection, so the projection's owner removes an event from the gap if it is applied
after all. The owner also records the events that were skipped.

The gaps are stored in a hidden, replicated entry next to the projection's state. They are listed until an operator
drops them or rebuilds the projection.
"""

from collections.abc import Mapping
from contextlib import suppress
from hashlib import blake2b
from typing import Any, Final, NamedTuple

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.hidden import companion_kinds
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress, address_of, state_key
from crdtmesh.runtime.definition import OPAQUE_TYPE, ActorDefinition
from crdtmesh.runtime.durable.projections.lag import unapplied
from crdtmesh.runtime.durable.projections.tracks import MAP_TYPE, ProjectionSource, Tracks, owner_of
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.state.history.offsets import offset_in
from crdtmesh.runtime.state.history.reading import EventsLost, tail_in
from crdtmesh.runtime.state.linearizable_registers import live_lineage

GAPS_MARK: Final[str] = companion_kinds.GAPS.mark

# The most ranges of missed events that are recorded separately for one projection. Further missed events are only
# counted, in one overflow record for each handler and cause.
GAPS_MAX: Final = 256

DELETED: Final = "the source was deleted"
TRUNCATED: Final = "the source's history expired"
SKIPPED: Final = "an operator skipped it"
TOO_LARGE: Final = "the source's state or metadata was too large for an event"
NO_ARGUMENT: Final = "the call's argument was too large for an event"
NOT_ACCEPTED: Final = "the event has no value, and the handler needs one"
UNKNOWN_CLASS: Final = "no host knows the event class {name!r:.64}; if it was renamed, declare @evolves(was=...)"


class Gap(NamedTuple):
    """A range of events of one followed actor (the *source*) that a projection has not applied and never will.

    Attributes:
        action: the handler.
        track: the handler's permanent name (`projections.tracks`).
        followed: the followed actor or template.
        source: the key of the source's state; empty if the gap only counts the events missed beyond `GAPS_MAX` ranges.
        life: the generation of the source's history, which changes when the source is deleted and recreated.
        first, last: the range of sequence numbers that contains the missed events.
        missed: how many events there were.
        cause: one of the constants above.
        at_ms: when the latest missed event was recorded.
    """

    action: str
    track: str
    followed: str
    source: str
    life: int
    first: int
    last: int
    missed: int
    cause: str
    at_ms: int

    def describe(self, system: str) -> str:
        """Describes the missed events and their cause, for operators."""
        if not self.source:
            return f"missed {self.missed} more events of {system}/{self.followed}: {self.cause}"
        source = address_of(system, self.source)
        if self.first == self.last:
            return f"missed event {self.first} of {source}: {self.cause}"
        return f"missed {self.missed} events between {self.first} and {self.last} of {source}: {self.cause}"


class GapTotal(NamedTuple):
    """How many events of an actor or template a projection has missed, and the description of the latest gap."""

    actor: ActorAddress
    source: str
    missed: int
    latest: str


def gaps_key(actor: ActorAddress) -> EntryKey:
    """Returns the key of the entry that lists the events that a projection has missed."""
    return EntryKey(actor.system, f"{state_key(actor)}{GAPS_MARK}", MAP_TYPE)


def unknown_classes(names: set[str], projection: ActorDefinition, action: str, of_source: set[str] | None) -> set[str]:
    """Returns the event classes among `names` that a handler ignores although nobody can have meant it to.

    A handler may ignore the classes that its source or another handler knows. One that names no class takes all events.
    """
    if of_source is None or not projection.handler(action).events:
        return set()
    return names.difference([""], of_source, *[handler.events for handler in projection.handlers])


def _id(following: ProjectionSource, source: str, life: int, cause: str) -> str:
    names = (*following.actor, following.follow.track, following.follow.source, source, str(life), cause)
    return blake2b("\0".join(names).encode(), digest_size=6).hexdigest()


def _gap_of(stored: Any) -> Gap | None:
    is_gap = isinstance(stored, list | tuple) and [*map(type, stored)] == [
        str,
        str,
        str,
        str,
        int,
        int,
        int,
        int,
        str,
        int,
    ]
    return Gap(*stored) if is_gap else None


class Gaps:
    """Records, for all projections, the ranges of events that they have missed (*gaps*).

    Attributes:
        by_actor: the gaps of each projection, keyed by the ids that operators see.
    """

    def __init__(self, kernel: Kernel, tracks: Tracks) -> None:
        self._kernel = kernel
        self._replica = kernel.replica
        self._tracks = tracks
        self.by_actor: dict[ActorAddress, dict[str, Gap]] = {}
        for key in list(self._replica.marked(MAP_TYPE, GAPS_MARK)):
            self.changed(key)

    def changed(self, key: EntryKey) -> None:
        """Reloads the list of events that a projection has missed, if this changed entry holds such a list."""
        if not key.key.endswith(GAPS_MARK):
            return
        entry = self._replica.read(key)
        stored = None if entry is None else entry.value()
        items = sorted(stored.items()) if isinstance(stored, Mapping) else []
        self.by_actor[owner_of(key)] = {name: gap for name, each in items if (gap := _gap_of(each)) is not None}

    def events_lost(self, lost: EventsLost, now_ns: int = 0) -> None:
        """Records events that are about to be deleted as missed, for each projection that has not applied them."""
        del now_ns
        cause = DELETED if lost.is_deleted else TRUNCATED
        for following in self._tracks.following(lost.state):
            life = tail_in(self._replica, lost.state).life
            known = self.by_actor.get(following.actor, {}).get(_id(following, lost.state.key, life, cause))
            found = unapplied(self._replica, following, lost.state, lost.last, 0 if known is None else known.last)
            if found.events:
                self.add(following, lost.state, life, (found.first, lost.last, found.events), cause)

    def add(
        self, following: ProjectionSource, source: EntryKey, life: int, span: tuple[int, int, int], cause: str
    ) -> None:
        """Records missed events. `span` has the first and the last sequence number, and the number of events."""
        first, last, missed = span
        gaps, follow, key = self.by_actor.get(following.actor, {}), following.follow, source.key
        if _id(following, key, life, cause) not in gaps and len(gaps) >= GAPS_MAX:
            key, life = "", 0
        name = _id(following, key, life, cause)
        if (known := gaps.get(name)) is not None:
            first, last, missed = min(first, known.first), max(last, known.last), missed + known.missed
        now_ms = self._kernel.agreed_ms
        gap = Gap(follow.action, follow.track, follow.source, key, life, first, last, missed, cause, now_ms)
        with suppress(ReplicationError):  # no gap is lost, because a read-only node cannot delete or skip events either
            self._store(following.actor, name, gap)

    def applied(self, following: ProjectionSource, source: EntryKey, life: int, first: int, last: int) -> None:
        """Stops listing these events as missed, because they were in flight and the projection has applied them."""
        gaps = self.by_actor.get(following.actor)
        for cause in (DELETED, TRUNCATED) if gaps else ():
            name = _id(following, source.key, life, cause)
            gap = None if gaps is None else gaps.get(name)
            if gap is None or first > gap.last or last < gap.first:
                continue
            gap = gap._replace(last=first - 1) if first > gap.first else gap._replace(first=last + 1)
            missed = min(gap.missed, gap.last - gap.first + 1)
            with suppress(ReplicationError):
                self._store(following.actor, name, gap._replace(missed=missed) if missed > 0 else None)

    def verify(self, actor: ActorAddress) -> None:
        """Corrects a projection's list of missed events, by removing events that its offsets show as applied.

        The node that deleted a followed actor may have had outdated offsets, and so may have listed applied events as
        missed.
        """
        deleted = [gap for gap in self.by_actor.get(actor, {}).values() if gap.cause == DELETED and gap.source]
        for following in self._tracks.active(actor) if deleted else ():
            places = live_lineage(self._replica.written(following.state)).places
            for gap in deleted:
                if (gap.track, gap.followed) == (following.follow.track, following.follow.source):
                    name = following.name_of(address_of(actor.system, gap.source))
                    offset = offset_in(self._replica, following.state, places, name, gap.life)[0]
                    if offset:
                        self.applied(following, EntryKey(actor.system, gap.source, OPAQUE_TYPE), gap.life, 1, offset)

    def totals(self) -> list[GapTotal]:
        """Counts the missed events by projection and followed actor or template. Complexity: O(n log n) for n gaps."""
        found: dict[tuple[ActorAddress, str], GapTotal] = {}
        for actor, gaps in self.by_actor.items():
            for gap in sorted(gaps.values(), key=lambda each: each.at_ms):
                before = found.get((actor, gap.followed))
                missed = gap.missed + (0 if before is None else before.missed)
                found[actor, gap.followed] = GapTotal(actor, gap.followed, missed, gap.describe(actor.system))
        return list(found.values())

    def find(self, name: str) -> ActorAddress | None:
        """Returns the projection whose range of missed events has this id; None if there is none."""
        for actor, gaps in self.by_actor.items():
            if name in gaps:
                return actor
        return None

    def drop(self, actor: ActorAddress, name: str, *, wall_ms: int) -> None:
        """Removes the record of a range of missed events, at an operator's request.

        Raises:
            ReplicationError: nothing was changed.
        """
        del wall_ms
        self._store(actor, name, None)

    def _store(self, actor: ActorAddress, name: str, gap: Gap | None) -> None:
        operation = Operation("remove", (name,)) if gap is None else Operation("put", (name, list(gap)))
        self._replica.update(gaps_key(actor), [operation], ticket=None, wall_ms=self._kernel.wall_ms)
        gaps = self.by_actor.setdefault(actor, {})
        if gap is None:
            gaps.pop(name, None)
        else:
            gaps[name] = gap
