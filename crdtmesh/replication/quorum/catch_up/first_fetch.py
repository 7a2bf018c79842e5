"""Tracks whether a node that started empty has the data of its linked peers.

The node is *fetching* until it has the events that each linked peer has listed (`event_lists`). Voters and non-voters
are treated alike: a voter may have lost its disk, and a non-voter may have the only copy.

This only delays the node's duties (`node.voting.first_state`). `recovery` alone decides when a voter counts toward
quorum.
"""

from typing import Final

from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.quorum.catch_up.event_lists import EventLists, Progress


class FirstFetch:
    """The catch-up targets of a node's linked peers, from `begin` to `end`.

    Attributes:
        fetched: the peers whose listed events had all arrived at the last call of `sources`.
    """

    def __init__(self, kernel: Kernel, lists: EventLists) -> None:
        self._kernel: Final = kernel
        self._lists: Final = lists
        self.is_active = False
        self.fetched: set[str] = set()
        # The peers that need not be asked again.
        self._finished: set[str] = set()

    def begin(self) -> None:
        """Asks all linked peers for their events, and discards their earlier responses."""
        self.end()
        self.is_active = True
        for peer in self._kernel.outbox.peers:
            self.peer_up(peer)

    def end(self) -> None:
        """Stops asking, so that peers that link later no longer make this node wait."""
        self.is_active = False
        self._lists.pending.clear()
        self._finished.clear()
        self.fetched.clear()

    def ask_again(self, peer: str) -> None:
        """Discards a peer's list of events, and asks for a new one as soon as the peer is linked."""
        self._finished.discard(peer)
        self.fetched.discard(peer)
        if peer in self._kernel.outbox.peers:
            self._lists.pending.pop(peer, None)
            self.peer_up(peer)

    def sources(self) -> list[str]:
        """Returns the linked peers that have yet to list their events, or have listed events that this node lacks."""
        for peer in self._lists.take_reached():
            self._finished.add(peer)
            self.fetched.add(peer)
        return list(self._lists.pending)

    def awaited_peers(self) -> list[str]:
        """Returns the peers that have listed events that this node lacks."""
        return self._lists.awaited_peers()

    def progress(self) -> Progress:
        """Returns the progress with the peer of whose events this node lacks the most."""
        return max([Progress(0, 0), *map(self._lists.progress, self._lists.pending)])

    # --- inputs

    def peer_up(self, peer: str) -> None:
        """Asks a newly linked peer for its events."""
        if self.is_active and peer not in self._finished:
            self.sources()  # so that a finished list does not count as a stalled one
            self._lists.ask(peer)

    def peer_down(self, peer: str) -> None:
        """Stops waiting for a peer. If events are missing, asks the others again, which may have got them since."""
        if peer in self.sources() and self._lists.pending.pop(peer).is_complete:
            finished, self._finished = self._finished, set()
            for other in self._kernel.outbox.peers:
                if other in finished:
                    self.peer_up(other)

    def on_round(self, staged_entries: int) -> None:
        """See `EventLists.on_round`. A node that has all events of one peer stops waiting if the others stall."""
        if not self.sources():
            return
        self._lists.on_round(staged_entries)
        if self._finished and self._lists.has_stalled:
            self._finished.update(self._lists.pending)
            self._lists.pending.clear()
