"""Migrates projection offsets from older releases, which keyed them by a hash of the method name.

stored data: any store may still have such offsets, so this module stays.

Offsets are now keyed by *track*, a handler's permanent name (`projections.tracks`). The track takes the old method name
if that is known: the method was not renamed, `was=` states the name, or a host on another node still uses it. If the
method was renamed during the upgrade, the old name is lost. Its offsets are then recognised by the generation (the
creation id) of the followed actor's history, which is stored with each offset.
"""

from collections.abc import Sequence
from typing import Final

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.address import ActorAddress, address_of
from crdtmesh.runtime.definition import Follow
from crdtmesh.runtime.durable.projections.tracks import FOLLOWS_MARK, SINCE_TYPE, ProjectionSource, Track, state_of
from crdtmesh.runtime.state.history.offsets import all_offsets
from crdtmesh.runtime.state.history.reading import last_event_before, tail_in
from crdtmesh.runtime.state.linearizable_registers import live_lineage

UNKNOWN: Final = -1
"""Marks a projection offset that cannot be migrated, because it is unclear which old offset is the handler's."""


class StoredOffsets:
    """Matches the offsets that an older release stored for a projection to the projection's current handlers.

    `is_used` and `adopted` may scan all actors that the projection follows.
    """

    def __init__(self, replica: Replica, actor: ActorAddress) -> None:
        self._replica = replica
        self._actor = actor
        state = state_of(actor)
        self.offsets = all_offsets(replica, state, live_lineage(replica.written(state)).places)

    def is_used(self, follow: Follow, name: str) -> bool:
        """Whether the projection has stored a start time, or an offset in a followed actor, under this method name."""
        following = ProjectionSource(self._actor, follow._replace(track=name))
        if self._replica.read(following.since) is not None:
            return True
        names = {source for source, _ in self.offsets}
        for key in following.sources(self._replica) if names else ():
            if following.name_of(address_of(key.system, key.key)) in names:
                return True
        return False

    def orphaned_since_ms(self, tracks: Sequence[Track]) -> int | None:
        """Returns the earliest start time that is stored for a handler other than these, or None if there is none.

        A start time is the time from which a handler gets events. It is orphaned if its method was renamed.
        """
        known = {ProjectionSource(self._actor, track.follow).since for track in tracks}
        prefix = f"{state_of(self._actor).key}{FOLLOWS_MARK}"
        times: list[int] = []
        for key in self._replica.companions(EntryKey(self._actor.system, prefix, SINCE_TYPE)):
            entry = None if key in known else self._replica.read(key)
            if entry is not None and isinstance(since_ms := entry.value(), int):
                times.append(since_ms)
        return min(times) if times else None

    def adopted(self, tracks: Sequence[Track]) -> dict[tuple[bytes, int], int]:
        """Finds the offsets that an older release stored for handlers that have since been renamed.

        The result is keyed by the offset's new name and by the generation of the followed actor's history. Each old
        offset stores a generation too, which is how it is matched to its actor.

        Actors that were created in the same millisecond can share a generation. Their offsets can be assigned only if
        the projection had applied all their events. Otherwise they are UNKNOWN until the program states the method's
        old name with `was=`.
        """
        orphans = dict(self.offsets)
        found: dict[tuple[bytes, int], int] = {}
        heirs: dict[int, list[tuple[bytes, EntryKey, int]]] = {}
        for track in tracks:
            following = ProjectionSource(self._actor, track.follow)
            earlier = [ProjectionSource(self._actor, track.follow._replace(track=each)) for each in track.earlier]
            for key in following.sources(self._replica):
                source = address_of(key.system, key.key)
                life, name = tail_in(self._replica, key).life, following.name_of(source)
                orphans.pop((name, life), None)
                stated = [orphans.pop((each.name_of(source), life), 0) for each in earlier]
                if any(stated):
                    found[name, life] = max(stated)
                elif life and track.adopted_ms:
                    heirs.setdefault(life, []).append((name, key, track.adopted_ms))
        by_life: dict[int, list[int]] = {}
        for (_, life), offset in orphans.items():
            by_life.setdefault(life, []).append(offset)
        for life, offsets in by_life.items():
            candidates = heirs.get(life, [])
            ends = [last_event_before(self._replica, key, adopted_ms) for _, key, adopted_ms in candidates]
            if len(candidates) == len(offsets) == 1:
                ends = offsets
            for (name, _, _), end in zip(candidates, ends, strict=True):
                found[name, life] = end if sorted(ends) == sorted(offsets) else UNKNOWN
        return found
