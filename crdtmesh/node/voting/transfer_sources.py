"""Decides whether a joining node's copy is incomplete, also without links and after a restart.

A member becomes a *source* with its hello, before any state arrives. The copy is complete once the node has all events
of a source whose own copy is complete, or once no source is left. Only `members remove` gives a source up.

Joining nodes announce their sources, and adopt those of their linked peers. Without that:

    n2 has a tenth of n1's data when n1 is switched off. n3 starts, fetches all that n2 has, and takes it for the
    cluster's state.

A founder that waits for `expected_nodes` is no member yet, but may have data. It is a *new source*, which does not keep
other nodes from forming the cluster without it.
"""

from crdtmesh.node.voting.join_record import JoinRecord
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.announcements import Announcements


class TransferSources:
    """Maintains the sources in a node's `JoinRecord`."""

    def __init__(self, node: str, record: JoinRecord, replica: Replica, announcements: Announcements) -> None:
        self._record = record
        self._fetch = replica.first_fetch
        self._linked = replica.lease.linked_peers
        self._announcements = announcements
        # The names that are not adopted from peers: this node, and the nodes that an operator has removed.
        self._ignored = {node}
        # The peers whose copies were incomplete when they last listed their events.
        self._incomplete: set[str] = set()

    @property
    def names(self) -> list[str]:
        """The sorted names of all peers whose data this node waits for."""
        return sorted(self._record.sources | self._record.new_sources)

    def add(self, peer: str) -> None:
        """Makes a member a source. Its earlier list of events is discarded, because it may have been empty then."""
        self._record.is_complete = False
        self._record.sources.add(peer)
        self._incomplete.discard(peer)
        self._fetch.ask_again(peer)

    def remove(self, name: str) -> bool:
        """Gives up a node that is permanently gone. Returns True if it was the last one whose data this node lacks."""
        was_last = self.names == [name]
        self._ignored.add(name)
        self._drop({name})
        return was_last

    def update(self, *, is_new: bool) -> None:
        """Follows the transfer and the peers' announcements. With `is_new`, any peer that has data is a source."""
        record = self._record
        if record.is_complete:
            return
        pending = self._fetch.sources()
        for peer in self._linked():
            self._follow(peer, is_pending=peer in pending)
        if is_new:
            record.new_sources.update(self._fetch.awaited_peers())
        has_complete_copy = not self._fetch.fetched.isdisjoint(record.sources - self._incomplete)
        self._drop(record.sources if has_complete_copy else self._fetch.fetched)

    def _follow(self, peer: str, *, is_pending: bool) -> None:
        sources = self._record.sources
        theirs = self._announcements.join_of(peer)
        if theirs is not None and not theirs.is_complete:
            self._incomplete.add(peer)
            sources.update(theirs.sources - self._ignored - self._fetch.fetched)
        elif theirs is not None and sources and (peer in self._incomplete or peer not in sources):
            self.add(peer)
        elif peer in sources and not (is_pending or peer in self._fetch.fetched):
            self._fetch.ask_again(peer)  # its transfer has stalled, but no other peer has supplied the data

    def _drop(self, names: set[str]) -> None:
        record = self._record
        if record.sources and record.sources <= names:
            record.is_complete = True
            record.new_sources.clear()
        record.new_sources -= names
        record.sources -= names
