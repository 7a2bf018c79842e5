"""Tracks whether a node that started empty has the data of its linked peers.

The node asks each linked peer which events it has (TELL), and is *fetching* until each has responded and anti-entropy
has delivered those events. Only a peer's first list counts, so constant writes do not prolong the wait. Voters and
non-voters are treated alike: a voter may have lost its disk, and a non-voter may have the only copy.

This only delays the node's duties (`node.voting.first_state`). `recovery` alone decides when a voter counts toward
quorum.
"""

from typing import Final, NamedTuple

from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.replication import messages as wire
from crdtmesh.replication.fields import body_of
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.quorum import messages as quorum_wire
from crdtmesh.replication.quorum.catch_up_targets import CatchUpTargets
from crdtmesh.replication.state.systems import System

STALL_NS_MAX: Final = 60_000_000_000
"""How long a node that has all events of one peer waits for the others without progress. Their disks may hang."""


class Progress(NamedTuple):
    """How many replication events a peer has listed, and how many of them this node lacks."""

    lacking: int
    listed: int


class FirstFetch:
    """The catch-up targets of a node's linked peers, from `begin` to `end`.

    Args:
        number: the random base of the request numbers.

    Attributes:
        fetched: the peers whose listed events had all arrived at the last call of `sources`.
    """

    def __init__(self, kernel: Kernel, *, number: int) -> None:
        self._kernel: Final = kernel
        self._number = number
        self.is_active = False
        self.fetched: set[str] = set()
        # The linked peers whose events were incomplete at the last check, and the peers that need not be asked again.
        self._targets: dict[str, CatchUpTargets] = {}
        self._finished: set[str] = set()
        # The entries staged and the events lacking at the last round, and when either number last changed.
        self._counts = (0, 0)
        self._progress_ns = 0

    def begin(self) -> None:
        """Asks all linked peers for their events, and discards their earlier responses."""
        self.end()
        self.is_active = True
        self._number = quorum_wire.plain_request_number(self._number + 1)
        for peer in self._kernel.outbox.peers:
            self.peer_up(peer)

    def end(self) -> None:
        """Stops asking, so that peers that link later no longer make this node wait."""
        self.is_active = False
        self._targets.clear()
        self._finished.clear()
        self.fetched.clear()

    def ask_again(self, peer: str) -> None:
        """Discards a peer's list of events, and asks for a new one as soon as the peer is linked."""
        self._finished.discard(peer)
        self.fetched.discard(peer)
        if peer in self._kernel.outbox.peers:
            self._targets.pop(peer, None)
            self.peer_up(peer)

    def sources(self) -> list[str]:
        """Returns the linked peers that have yet to list their events, or have listed events that this node lacks."""
        for peer in [peer for peer, targets in self._targets.items() if targets.are_reached]:
            del self._targets[peer]
            self._finished.add(peer)
            self.fetched.add(peer)
        return list(self._targets)

    def awaited_peers(self) -> list[str]:
        """Returns the peers that have listed events that this node lacks."""
        return [peer for peer, targets in self._targets.items() if targets.are_awaited]

    def progress(self) -> Progress:
        """Returns the progress with the peer of whose events this node lacks the most."""
        return max([Progress(0, 0), *[_progress_of(targets) for targets in self._targets.values()]])

    # --- inputs

    def peer_up(self, peer: str) -> None:
        """Asks a newly linked peer for its events."""
        if self.is_active and peer not in self._finished:
            if not self.sources():
                self._progress_ns = self._kernel.now_ns
            self._targets[peer] = CatchUpTargets()
            self._ask(peer)

    def peer_down(self, peer: str) -> None:
        """Stops waiting for a peer. If events are missing, asks the others again, which may have got them since."""
        if peer in self.sources() and self._targets.pop(peer).is_complete:
            finished, self._finished = self._finished, set()
            for other in self._kernel.outbox.peers:
                if other in finished:
                    self.peer_up(other)

    def on_mark(self, peer: str, system: System, mark: quorum_wire.Mark) -> None:
        """Records which events of one system a peer has."""
        if (targets := self._incomplete(peer, mark.number)) is not None:
            targets.by_system[system.name] = [(system.shard(shard), applied) for shard, applied in mark.applied]

    def on_told(self, peer: str, told: quorum_wire.Told) -> None:
        """Handles the end of a peer's list."""
        if (targets := self._incomplete(peer, told.number)) is not None:
            targets.end(told.marks)

    def on_round(self, staged_entries: int) -> None:
        """Repeats the unanswered requests, and stops waiting after `STALL_NS_MAX`.

        `staged_entries` counts the entries that shard transfers have brought. Their events are applied only at the end
        of a shard, which may take longer than the limit.
        """
        if not self.sources():
            return
        counts = staged_entries, sum(_progress_of(targets).lacking for targets in self._targets.values())
        if counts != self._counts:
            self._counts = counts
            self._progress_ns = self._kernel.now_ns
        if self._finished and self._progress_ns + STALL_NS_MAX <= self._kernel.now_ns:
            self._finished.update(self._targets)
            self._targets.clear()
        for peer, targets in self._targets.items():
            if targets.take_repeat():
                self._ask(peer)

    def _ask(self, peer: str) -> None:
        self._kernel.send_body(peer, wire.Kind.TELL, body_of(ReplicaTable(), quorum_wire.NUMBER.write, self._number))

    def _incomplete(self, peer: str, number: int) -> CatchUpTargets | None:
        targets = self._targets.get(peer)
        return None if targets is None or targets.is_complete or number != self._number else targets


def _progress_of(targets: CatchUpTargets) -> Progress:
    lacking = listed = 0
    for shards in targets.by_system.values():
        for shard, applied in shards:
            lacking += len(applied.difference(shard.applied))
            listed += len(applied)
    return Progress(lacking, listed)
