"""Warns of projections whose events have the same operation ids.

An id names the source, the handler's track and the projection's pass.

stored data: passes that began before 0.8.0 may have the same name, and must keep it (`history.generations`).
"""

from collections.abc import Sequence

from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.durable.projections.tracks import Track, Tracks, state_of
from crdtmesh.runtime.events import EventIdsShared
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.state.history.generations import pass_of
from crdtmesh.runtime.state.history.offsets import generation_of
from crdtmesh.runtime.state.linearizable_registers import live_lineage


class SharedIdAdvice:
    """Reports each pair of projections once."""

    def __init__(self, kernel: Kernel, tracks: Tracks) -> None:
        self._kernel = kernel
        self._tracks = tracks
        self._reported: set[frozenset[ActorAddress]] = set()

    def check(self, actor: ActorAddress, tracks: Sequence[Track]) -> None:
        """Compares a projection that starts at this node with the other projections of its sources."""
        for track in tracks:
            for other in self._tracks.by_source.get((actor.system, track.follow.source), []):
                is_namesake = other.actor != actor and other.follow.track == track.follow.track
                if is_namesake and self._pass_of(actor) == self._pass_of(other.actor):
                    self._report(actor, other.actor, track.follow.source)

    def _pass_of(self, actor: ActorAddress) -> int:
        replica, state = self._kernel.replica, state_of(actor)
        return pass_of(replica, state, generation_of(live_lineage(replica.written(state)).places))

    def _report(self, actor: ActorAddress, other: ActorAddress, source: str) -> None:
        pair = frozenset((actor, other))
        if pair not in self._reported:
            self._reported.add(pair)
            message = (
                "add ctx.ref to each idempotency key that uses ctx.operation_id, "
                f"because projection {other} gets the same ids for the events of {source!r}"
            )
            self._kernel.emit(EventIdsShared(actor, message))
