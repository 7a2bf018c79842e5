"""Tracks which events of its peers a node still lacks after an absence, its own or theirs.

These are facts for `runtime.standing`, which chooses whom to ask and decides what waits.
"""

from collections.abc import Iterable
from typing import Final

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.levels import MESH_SYSTEM
from crdtmesh.replication.quorum.catch_up.event_lists import EventLists
from crdtmesh.replication.quorum.voter_lists import VoterLists
from crdtmesh.replication.state.shards.systems import System

LINKS_NS: Final = 5_000_000_000
"""How long a node that has just started or woken expects links."""


class Arrears:
    """What this node lacks of the events that its peers had when it asked them.

    Attributes:
        links_until_ns: until when this node expects links, because it has just started or woken.
    """

    def __init__(self, kernel: Kernel, voters: VoterLists, lists: EventLists) -> None:
        self._kernel: Final = kernel
        self._voters: Final = voters
        self._lists: Final = lists
        self.links_until_ns = kernel.now_ns + LINKS_NS
        # For each pending peer, the runs of which this node had events when it asked.
        self._known_runs: dict[str, set[bytes]] = {}

    def ask(self, peer: str) -> None:
        """Asks a peer which events it has now, if it is linked."""
        if peer in self._kernel.outbox.peers:
            mesh = self._kernel.systems.get(MESH_SYSTEM)
            self._known_runs[peer] = set() if mesh is None else _runs(mesh, [each.applied for each in mesh])
            self._lists.ask(peer)

    def peers(self) -> list[str]:
        """Returns the peers that have yet to list their events, or to send some."""
        if not self._lists.pending:
            return []
        for peer in self._lists.take_reached():
            del self._known_runs[peer]
        return list(self._lists.pending)

    def peers_in(self, system: str, shard: int | None = None) -> list[str]:
        """Like `peers`, for one system or one of its shards."""
        return [peer for peer, targets in self._lists.pending.items() if not targets.are_reached_in(system, shard)]

    def awaited_peers(self) -> list[str]:
        """Returns the peers that have listed events that this node lacks."""
        return self._lists.awaited_peers()

    def count(self, peer: str) -> int:
        """Returns how many events one of the `peers` has listed that this node lacks."""
        return self._lists.progress(peer).lacking

    @property
    def has_non_voters(self) -> bool:
        """Whether the mesh has a member that no quorum read asks."""
        return bool(self._voters.non_voters() - self._voters.of(MESH_SYSTEM))

    def may_lack(self, system: str, shard: int) -> bool:
        """Returns whether events of a shard are missing, or a non-voter may be about to bring some."""
        is_expected = self._kernel.now_ns < self.links_until_ns and self.has_non_voters
        return is_expected or bool(self.peers_in(system, shard))

    def may_be_new_run_of(self, peer: str, run: bytes) -> bool:
        """Returns whether one of the `peers` may have begun a run while it was away.

        A run that the peer has not listed belongs to another node, which has restarted since.
        """
        if run in self._known_runs[peer]:
            return False
        targets, mesh = self._lists.pending[peer], self._kernel.systems.get(MESH_SYSTEM)
        if mesh is None or not targets.is_complete:
            return True
        return run in _runs(mesh, [applied for _, applied in targets.by_system.get(MESH_SYSTEM, [])])

    def forget(self, peer: str) -> None:
        """Stops waiting for a peer."""
        self._lists.pending.pop(peer, None)
        self._known_runs.pop(peer, None)

    def on_round(self, staged_entries: int) -> None:
        """See `EventLists.on_round`. Stops waiting if the lists have stalled, so that no wait is endless."""
        if peers := self.peers():
            self._lists.on_round(staged_entries)
            if self._lists.has_stalled:
                for peer in peers:
                    self.forget(peer)


def _runs(system: System, contexts: Iterable[CausalContext]) -> set[bytes]:
    return {system.table.id_of(replica) for context in contexts for replica in context.replicas()}
