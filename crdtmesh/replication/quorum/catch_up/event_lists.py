"""Asks linked peers which replication events they have (TELL), and tracks whether anti-entropy has brought them.

A peer's list is fixed when it responds, so its constant writes prolong no wait. Unlike the lease, the exchange needs no
prompt answers, which queue behind the repair on a slow line.
"""

from typing import Final, NamedTuple

from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.replication import messages as wire
from crdtmesh.replication.fields import body_of
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.quorum import messages as quorum_wire
from crdtmesh.replication.quorum.catch_up.targets import CatchUpTargets
from crdtmesh.replication.state.shards.systems import System

STALL_NS_MAX: Final = 60_000_000_000
"""After this long without progress, the listed events may never arrive. Their peers' disks may hang."""


class Progress(NamedTuple):
    """How many replication events a peer has listed, and how many of them this node lacks."""

    lacking: int
    listed: int


class EventLists:
    """The requests for lists, and their responses.

    Args:
        number: the random base of the request numbers.

    Attributes:
        pending: the list of each peer that was asked, until `take_reached` or the owner removes it.
    """

    def __init__(self, kernel: Kernel, *, number: int) -> None:
        self._kernel: Final = kernel
        self._last_number = number
        self._numbers: dict[str, int] = {}
        self.pending: Final[dict[str, CatchUpTargets]] = {}
        # The entries staged and the events lacking at the last round, and when either number last changed.
        self._counts = (0, 0)
        self._progress_ns = 0

    def ask(self, peer: str) -> None:
        """Asks a linked peer for its events, and discards its earlier list."""
        if not self.pending:
            self._progress_ns = self._kernel.now_ns
            self._numbers.clear()
        self._last_number += 1
        self._numbers[peer] = quorum_wire.plain_request_number(self._last_number)
        self.pending[peer] = CatchUpTargets()
        self._send(peer)

    def take_reached(self) -> list[str]:
        """Removes and returns the peers whose listed events have all arrived."""
        reached = [peer for peer, targets in self.pending.items() if targets.are_reached]
        for peer in reached:
            del self.pending[peer]
        return reached

    def awaited_peers(self) -> list[str]:
        """Returns the peers that have listed events that this node lacks."""
        return [peer for peer, targets in self.pending.items() if targets.are_awaited]

    def progress(self, peer: str) -> Progress:
        """Returns the progress with a pending peer."""
        lacking = listed = 0
        for shards in self.pending[peer].by_system.values():
            for shard, applied in shards:
                lacking += len(applied.difference(shard.applied))
                listed += len(applied)
        return Progress(lacking, listed)

    @property
    def has_stalled(self) -> bool:
        """Whether nothing has arrived for `STALL_NS_MAX`."""
        return self._progress_ns + STALL_NS_MAX <= self._kernel.now_ns

    def on_mark(self, peer: str, system: System, mark: quorum_wire.Mark) -> None:
        """Records which events of one system a peer has."""
        if (targets := self._incomplete(peer, mark.number)) is not None:
            targets.by_system[system.name] = [(system.shard(shard), applied) for shard, applied in mark.applied]

    def on_catch_up_end(self, peer: str, told: quorum_wire.Told) -> None:
        """Handles the end of a peer's list."""
        if (targets := self._incomplete(peer, told.number)) is not None:
            targets.end(told.marks)

    def on_round(self, staged_entries: int) -> None:
        """Records the progress, and repeats the unanswered requests.

        `staged_entries` counts the entries that shard transfers have brought. Their events are applied only at the end
        of a shard, which may take longer than `STALL_NS_MAX`.
        """
        counts = staged_entries, sum(self.progress(peer).lacking for peer in self.pending)
        if counts != self._counts:
            self._counts = counts
            self._progress_ns = self._kernel.now_ns
        for peer, targets in self.pending.items():
            if targets.take_repeat():
                self._send(peer)

    def _send(self, peer: str) -> None:
        body = body_of(ReplicaTable(), quorum_wire.NUMBER.write, self._numbers[peer])
        self._kernel.send_body(peer, wire.Kind.TELL, body)

    def _incomplete(self, peer: str, number: int) -> CatchUpTargets | None:
        targets = self.pending.get(peer)
        return None if targets is None or targets.is_complete or number != self._numbers[peer] else targets
