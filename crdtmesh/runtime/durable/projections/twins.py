"""Finds tracks that two owners of a projection have created concurrently for the same handler.

An owner creates the track `hear`, and is partitioned before a majority has it. The next owner runs a release that has
renamed the method, creates the track `listen`, and applies events. When the first owner returns, it must not continue
`hear`, which has no offsets, because it would apply those events again.

Such *twins* are active tracks for the same source and events. A projection may also declare two such handlers on
purpose, so an owner stores a marker beside the tracks for each pair that it has declared together. Readers of the
tracks skip the markers, as they skip any value that is not a track.
"""

from collections.abc import Mapping, Sequence
from itertools import combinations

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import ActorDefinition
from crdtmesh.runtime.durable.projections.adoption import StoredOffsets
from crdtmesh.runtime.durable.projections.tracks import Track, tracks_key


def unused_twins(replica: Replica, definition: ActorDefinition, stored: Sequence[Track]) -> list[Track]:
    """Returns the tracks to remove: of each pair of twins, one that has never been used."""
    found: list[Track] = []
    for first, second in _unmarked_pairs(replica, definition.address, stored):
        declared = [
            follow
            for follow in definition.follows
            if follow.source == first.follow.source and definition.handler(follow.action).events == first.events
        ]
        if len(declared) > 1 or first in found or second in found:  # stored data: 0.2.0 marked no declared pair
            continue
        offsets = StoredOffsets(replica, definition.address)
        unused = [track for track in (first, second) if not offsets.is_used(track.follow, track.follow.track)]
        found += unused[:1]
    return found


def missing_markers(replica: Replica, actor: ActorAddress, declared: Sequence[Track]) -> list[Operation]:
    """Returns the operations that record which of these tracks were declared together, and so are not twins."""
    pairs = _unmarked_pairs(replica, actor, declared)
    return [Operation("put", (_marker(first, second), True)) for first, second in pairs]


def _unmarked_pairs(replica: Replica, actor: ActorAddress, tracks: Sequence[Track]) -> list[tuple[Track, Track]]:
    pairs = [
        (first, second)
        for first, second in combinations([track for track in tracks if track.is_active], 2)
        if first.follow.source == second.follow.source and first.events == second.events
    ]
    entry = replica.read(tracks_key(actor)) if pairs else None
    stored = None if entry is None else entry.value()
    if not isinstance(stored, Mapping):
        return pairs
    return [(first, second) for first, second in pairs if _marker(first, second) not in stored]


def _marker(first: Track, second: Track) -> str:
    return "\0".join(sorted([first.key, second.key]))
