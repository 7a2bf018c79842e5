"""Voter handoff: before a voter is removed, the remaining voters obtain all events of a majority.

The majorities of two lists that differ by one node intersect. If the lists differ by two nodes, they may not:

    n1 and n2, of three voters, confirm a write. n1 leaves, then n2. n0 is a majority by itself, and lacks the write.

The node that performs a removal therefore first fetches all events and Paxos promises of a majority (`take_over`). Each
voter then fetches them from that node before it confirms the removal (`has_all_of`). Both steps ask peers which events
they have (TELL) under the current voter list, as `recovery` does.
"""

from collections.abc import Hashable, Iterator

from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.replication import messages as wire
from crdtmesh.replication.agreement.promises import Promises
from crdtmesh.replication.fields import body_of
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.levels import MAJORITY, MESH_SYSTEM
from crdtmesh.replication.outputs import LevelTimeout, ReadAt
from crdtmesh.replication.quorum import messages as quorum_wire
from crdtmesh.replication.quorum.catch_up.recovery import Recovery
from crdtmesh.replication.quorum.catch_up.targets import CatchUpTargets
from crdtmesh.replication.quorum.coordinator.requests import count
from crdtmesh.replication.quorum.voter_lists import VoterLists, needed_of
from crdtmesh.replication.quorum.voter_registrations import VoterRegistrations
from crdtmesh.replication.state.shards.systems import System
from crdtmesh.replication.task_kinds import FlushStep, Timer


class _HandoffRequest:
    """One catch-up before a voter's removal: the peers that were asked, and those whose events have all arrived.

    If this node performs the removal, `ticket` identifies the caller. If a peer performs it, `about` has the numbers of
    the peer's requests that had arrived when the catch-up began.
    """

    __slots__ = ("about", "number", "reached", "targets", "ticket")

    def __init__(self, number: int, *, ticket: Hashable = None, about: frozenset[int] = frozenset()) -> None:
        self.number = number
        self.ticket = ticket
        self.about = about
        self.targets: dict[str, CatchUpTargets] = {}
        self.reached: dict[str, None] = {}

    def check_targets(self) -> bool:
        """Moves the peers whose reported events are all applied here to `reached`. Returns True if there were any."""
        reached = [peer for peer, targets in self.targets.items() if targets.are_reached]
        for peer in reached:
            del self.targets[peer]
            self.reached[peer] = None
        return bool(reached)


class VoterHandoff:
    """Fetches the events of a majority before this node performs or confirms the removal of a voter.

    Args:
        registrations: the mesh's voter list, with the disk that registered each name.
        recovery: responds to the catch-up requests of peers.
        number: the random first request number.
    """

    def __init__(
        self,
        kernel: Kernel,
        voters: VoterLists,
        registrations: VoterRegistrations,
        promises: Promises,
        recovery: Recovery,
        *,
        number: int,
    ) -> None:
        self._kernel = kernel
        self._voters = voters
        self._registrations = registrations
        self._promises = promises
        self._recovery = recovery
        self._counter = number
        self._configuration_id = registrations.configuration_id
        self._own: _HandoffRequest | None = None
        self._pulls: dict[str, _HandoffRequest] = {}

    # --- commands

    def take_over(self, ticket: Hashable, *, timeout_ns: int, now_ns: int) -> None:
        """Fetches all events and Paxos promises of a majority, before a voter is removed; see `Replica.take_over`."""
        self.follow()
        if self._own is not None:  # preempt the earlier handoff; its caller retries
            self._end(LevelTimeout(self._own.ticket, 0, self._needed(), is_preempted=True))
        self._own = _HandoffRequest(self._next(), ticket=ticket)
        self._kernel.timers.arm_by((Timer.LEVEL, self._own.number), now_ns + timeout_ns)
        for peer in self._kernel.outbox.peers:
            self.peer_up(peer)
        self._complete_ready()

    def has_all_of(self, peer: str, request: int) -> bool:
        """Returns whether this node has caught up with a peer that asks it to confirm the removal of a voter.

        The first call for a request starts a new catch-up. That catch-up also counts for the peer's earlier requests,
        because otherwise a request and its retry would keep restarting it.
        """
        pull = self._pulls.get(peer)
        if pull is None or request not in pull.about:
            about = frozenset({request}) if pull is None else pull.about | {request}
            pull = self._pulls[peer] = _HandoffRequest(self._next(), about=about)
            self._ask(peer, pull)
        return peer in pull.reached

    def awaited_peers(self) -> list[str]:
        """Returns the peers that have listed events which this node must still fetch before a removal."""
        requests = [request for request in (self._own, *self._pulls.values()) if request is not None]
        return [peer for request in requests for peer, targets in request.targets.items() if targets.are_awaited]

    # --- responses from peers

    def on_mark(self, peer: str, system: System, mark: quorum_wire.Mark) -> None:
        """Handles MARK: records the events of one system that a peer has, which this node must fetch."""
        for targets in self._asked(peer, mark.number):
            targets.by_system[system.name] = [(system.shard(shard), applied) for shard, applied in mark.applied]

    def on_inherit(self, peer: str, inherit: quorum_wire.PromiseTransfer) -> None:
        """Handles INHERIT: merges a peer's promised ballots into this node's."""
        for targets in self._asked(peer, inherit.number):
            self._promises.inherit(inherit.promises)
            targets.add_part(inherit)

    def on_catch_up_end(self, peer: str, told: quorum_wire.Told) -> None:
        """Handles the end of a peer's catch-up response. It is ignored if the peer does not count toward quorum yet."""
        for targets in self._asked(peer, told.number):
            if told.marks and told.status is not quorum_wire.VoterStatus.UNCOUNTED:
                targets.end(told.marks)

    def _asked(self, peer: str, number: int) -> Iterator[CatchUpTargets]:
        for request in (self._own, self._pulls.get(peer)):
            if request is not None and request.number == number and peer in request.targets:
                yield request.targets[peer]

    # --- the peers, and time

    def peer_up(self, peer: str) -> None:
        """If this node is removing a voter, asks a linked peer for its events, unless they have all been fetched."""
        if self._own is not None and peer not in self._own.reached:
            self._ask(peer, self._own)

    def peer_down(self, peer: str) -> None:
        """Stops catching up with a peer that asked to remove a voter. The peer asks again over its next link."""
        self._pulls.pop(peer, None)

    def ask_again(self) -> None:
        """Repeats the catch-up requests whose responses are incomplete.

        A second response would replace a complete one. Under steady writes, this node might then never catch up.
        """
        for peer in self._kernel.outbox.peers:
            for request in (self._own, self._pulls.get(peer)):
                if request is None or (targets := request.targets.get(peer)) is None:
                    continue
                if not targets.is_complete and not targets.take_arriving():
                    self._ask(peer, request)

    def follow(self) -> None:
        """Aborts the catch-ups that precede voter removals if the voter list has changed. Complexity: O(1) if not."""
        if self._configuration_id == self._registrations.configuration_id:
            return
        self._configuration_id = self._registrations.configuration_id
        self._recovery.handoff_id = 0
        self._pulls.clear()
        if self._own is not None:
            self._end(LevelTimeout(self._own.ticket, 0, self._needed(), is_preempted=True))

    def flush(self) -> bool:
        """Completes the catch-ups whose events have arrived. Returns True if a peer's request can now be confirmed.

        Complexity: O(open requests).
        """
        self.follow()
        if self._own is not None and self._own.check_targets():
            self._complete_ready()
        has_news = sum(pull.check_targets() for pull in self._pulls.values() if pull.targets) > 0
        if any(request.targets for request in (self._own, *self._pulls.values()) if request is not None):
            self._kernel.due.add(FlushStep.HANDOVER)
        return has_news

    def on_due(self, number: int) -> None:
        """Times out the catch-up that precedes this node's removal of a voter, if it has this request number."""
        if self._own is not None and self._own.number == number:
            self._end(LevelTimeout(self._own.ticket, self._acks(self._own), self._needed()))

    # --- helpers

    def _next(self) -> int:
        self._counter += 1
        return quorum_wire.request_number(self._registrations.configuration_id, self._counter)

    def _ask(self, peer: str, request: _HandoffRequest) -> None:
        request.targets.setdefault(peer, CatchUpTargets())
        self._kernel.due.add(FlushStep.HANDOVER)
        body = body_of(ReplicaTable(), quorum_wire.NUMBER.write, request.number)
        self._kernel.send_body(peer, wire.Kind.TELL, body)

    def _needed(self) -> int:
        return needed_of(MAJORITY, self._voters.of(MESH_SYSTEM), self._kernel)

    def _acks(self, request: _HandoffRequest) -> int:
        return count(request.reached, self._voters.of(MESH_SYSTEM)) + self._recovery.counts(MESH_SYSTEM)

    def _complete_ready(self) -> None:
        own = self._own
        if own is None or self._acks(own) < self._needed():
            return
        self._own = None
        self._recovery.handoff_id = self._registrations.configuration_id
        self._kernel.due.add(FlushStep.RECOVERY)
        self._kernel.timers.cancel((Timer.LEVEL, own.number))
        self._kernel.answer_settled(ReadAt(own.ticket, False, None, 0))

    def _end(self, event: LevelTimeout) -> None:
        self._own = None
        self._kernel.answer(event)
