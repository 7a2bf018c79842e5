"""Keeps the nodes of a mesh that has taken another's origin from deciding values until they have that mesh's state.

Two meshes merge without consensus. Until its voter list and values have arrived, the mesh that has decided less would
still be a majority by itself, and its later ballots would replace the other's values. A link that fails after the hello
prolongs that indefinitely. So the node that takes the origin first lists its own mesh's members in a replicated map:

    key      founded merging       LWWMap   NODE: the peer of the other mesh that was met, called its *source*

At a listed node, a majority must include a voter that is not listed (`needed_of`). The node removes its own name once
it has caught up with its source or with another member that is not listed, or once an operator has removed its source.
"""

import asyncio
from contextlib import suppress
from typing import Final

from crdtmesh.engine.engine import Engine, wall_clock_ms
from crdtmesh.replication.errors import ReplicationError

_POLL_S: Final = 0.2


class Merge:
    """Ends this node's part in a merge. It polls, because no event signals arriving state."""

    def __init__(self, engine: Engine, node: str) -> None:
        self._engine = engine
        self._node = node
        self._merging = engine.replica.bootstrap.merging
        self._timer: asyncio.TimerHandle | None = None
        # The members with which the catch-up round may finish. It is repeated if they change.
        self._peers: set[str] = set()
        self._round = 0
        self.follow()

    @property
    def lost_source(self) -> str:
        """The peer whose state this node lacks, if no node that has that state is linked; otherwise empty."""
        source = self._merging.sources.get(self._node, "")
        return "" if {source, *self._peers}.intersection(self._engine.replica.lease.linked_peers()) else source

    def follow(self) -> None:
        """Reads the map. Call it after each change."""
        self._merging.follow()
        if self._timer is None and self._node in self._merging.sources:
            self._peers.clear()
            self._timer = asyncio.get_running_loop().call_later(_POLL_S, self._poll)

    def close(self) -> None:
        """Stops polling."""
        if self._timer is not None:
            self._timer.cancel()

    def _poll(self) -> None:
        self._timer = None
        if (source := self._merging.sources.get(self._node)) is None:
            return
        self._engine.woken()
        if source in self._engine.replica.succession.removed or self._has_caught_up(source):
            with suppress(ReplicationError):  # the next poll tries again
                self._merging.finish(wall_ms=wall_clock_ms())
        if self._node in self._merging.sources:
            self._timer = asyncio.get_running_loop().call_later(_POLL_S, self._poll)

    def _has_caught_up(self, source: str) -> bool:
        replica = self._engine.replica
        lease, listed = replica.lease, self._merging.sources.keys() - {source}
        lease.want(self._engine.watches.clock_ns())
        peers = set(replica.succession.members()) - listed - {self._node}
        if peers != self._peers:
            self._peers, self._round = peers, lease.begin_catch_up()
        return any(lease.has_caught_up_with(self._round, [peer]) for peer in peers)
