"""Handover before the voter list gets shorter: the voters of the next list get all events of a majority.

Majorities of two lists that differ by one node meet. Those of lists that differ by two need not:

    n1 and n2, of three voters, confirm a write. n1 leaves, then n2. n0 is a majority by itself, and lacks the write.

So the node that takes another one off the list has all events and promises of a majority of the list (`take_over`).
Each voter takes over the same from that node before it confirms the removal (`has_all_of`). For both, a peer is asked
for its marks (TELL) under the voter list, as in `recovery`.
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
from crdtmesh.replication.quorum.catch_up_targets import CatchUpTargets
from crdtmesh.replication.quorum.recovery import Recovery
from crdtmesh.replication.quorum.requests import count
from crdtmesh.replication.quorum.voter_lists import VoterLists, needed_of
from crdtmesh.replication.quorum.voter_registrations import VoterRegistrations
from crdtmesh.replication.state.systems import System
from crdtmesh.replication.task_kinds import FlushStep, Timer


class _Question:
    """A question for marks: for a removal by this node (`ticket`), or for one by a peer (its question `about`)."""

    __slots__ = ("about", "marks", "number", "reached", "ticket")

    def __init__(self, number: int, *, ticket: Hashable = None, about: int = 0) -> None:
        self.number = number
        self.ticket = ticket
        self.about = about
        self.marks: dict[str, CatchUpTargets] = {}
        self.reached: dict[str, None] = {}

    def look(self) -> bool:
        """Whether more of the peers' marks are reached than before."""
        reached = [peer for peer, marks in self.marks.items() if marks.are_reached]
        for peer in reached:
            del self.marks[peer]
            self.reached[peer] = None
        return bool(reached)


class VoterHandoff:
    """This node's part in handovers.

    Args:
        seats: the list of the mesh, by disks.
        recovery: answers the questions of others.
        number: random; questions are counted on from it.
    """

    def __init__(
        self,
        kernel: Kernel,
        voters: VoterLists,
        seats: VoterRegistrations,
        promises: Promises,
        recovery: Recovery,
        *,
        number: int,
    ) -> None:
        self._kernel = kernel
        self._voters = voters
        self._seats = seats
        self._promises = promises
        self._recovery = recovery
        self._counter = number
        self._label = seats.label
        self._own: _Question | None = None
        self._pulls: dict[str, _Question] = {}

    # --- commands

    def take_over(self, ticket: Hashable, *, timeout_ns: int, now_ns: int) -> None:
        """Brings all events and promises of a majority of the voters here; see `Replica.take_over`."""
        self.follow()
        if self._own is not None:  # its caller tries again
            self._end(LevelTimeout(self._own.ticket, 0, self._needed(), is_overtaken=True))
        self._own = _Question(self._next(), ticket=ticket)
        self._kernel.timers.arm_by((Timer.LEVEL, self._own.number), now_ns + timeout_ns)
        self._ask_all()
        self._judge()

    def has_all_of(self, peer: str, question: int) -> bool:
        """Whether this node has all events that a peer had when it asked to confirm a removal; else asks for them."""
        pull = self._pulls.get(peer)
        if pull is None or pull.about != question:
            pull = self._pulls[peer] = _Question(self._next(), about=question)
            self._ask(peer, pull)
        return peer in pull.reached

    # --- what peers tell

    def on_mark(self, peer: str, system: System, mark: quorum_wire.Mark) -> None:
        """Takes the marks of one system."""
        for marks in self._asked(peer, mark.number):
            marks.by_system[system.name] = [(system.shard(shard), applied) for shard, applied in mark.applied]

    def on_inherit(self, peer: str, inherit: quorum_wire.PromiseTransfer) -> None:
        """Takes over the ballots that a peer has promised."""
        for marks in self._asked(peer, inherit.number):
            self._promises.inherit(inherit.promises)
            marks.parts.add(inherit.part)

    def on_told(self, peer: str, told: quorum_wire.Told) -> None:
        """All of an answer should be here, but for that of a voter that does not count yet."""
        for marks in self._asked(peer, told.number):
            if told.marks and told.standing is not quorum_wire.VoterStatus.UNCOUNTED:
                marks.end(told.marks)

    def _asked(self, peer: str, number: int) -> Iterator[CatchUpTargets]:
        for question in (self._own, self._pulls.get(peer)):
            if question is not None and question.number == number and peer in question.marks:
                yield question.marks[peer]

    # --- the peers, and time

    def peer_up(self, peer: str) -> None:
        """Asks a peer that has a link again."""
        if self._own is not None and peer not in self._own.reached:
            self._ask(peer, self._own)

    def peer_down(self, peer: str) -> None:
        """Forgets the removal of a peer, which asks anew over its next link."""
        self._pulls.pop(peer, None)

    def ask_again(self) -> None:
        """Asks peers again that did not answer in full."""
        if self._own is not None:
            self._ask_all()
        for peer, pull in self._pulls.items():
            if peer in pull.marks and not pull.marks[peer].is_complete:
                self._ask(peer, pull)

    def follow(self) -> None:
        """Drops the answers under an earlier voter list. Complexity: O(1) while the list is the same."""
        if self._label == self._seats.label:
            return
        self._label = self._seats.label
        self._recovery.heir_of = 0
        self._pulls.clear()
        if self._own is not None:
            self._end(LevelTimeout(self._own.ticket, 0, self._needed(), is_overtaken=True))

    def flush(self) -> bool:
        """Looks which marks are reached; whether more removals can be confirmed. Complexity: O(open questions)."""
        self.follow()
        if self._own is not None and self._own.look():
            self._judge()
        has_news = sum(pull.look() for pull in self._pulls.values() if pull.marks) > 0
        if any(question.marks for question in (self._own, *self._pulls.values()) if question is not None):
            self._kernel.due.add(FlushStep.HANDOVER)
        return has_news

    def on_due(self, number: int) -> None:
        """The time of a question is over."""
        if self._own is not None and self._own.number == number:
            self._end(LevelTimeout(self._own.ticket, self._acks(self._own), self._needed()))

    # --- inside

    def _next(self) -> int:
        self._counter += 1
        return quorum_wire.labelled(self._seats.label, self._counter)

    def _ask_all(self) -> None:
        for peer in self._kernel.outbox.peers:
            self.peer_up(peer)

    def _ask(self, peer: str, question: _Question) -> None:
        question.marks.setdefault(peer, CatchUpTargets())
        self._kernel.due.add(FlushStep.HANDOVER)
        body = body_of(ReplicaTable(), quorum_wire.NUMBER.write, question.number)
        self._kernel.tell(peer, wire.Kind.TELL, body)

    def _needed(self) -> int:
        return needed_of(MAJORITY, self._voters.of(MESH_SYSTEM), self._kernel)

    def _acks(self, question: _Question) -> int:
        return count(question.reached, self._voters.of(MESH_SYSTEM)) + self._recovery.counts(MESH_SYSTEM)

    def _judge(self) -> None:
        own = self._own
        if own is None or self._acks(own) < self._needed():
            return
        self._own = None
        self._recovery.heir_of = self._seats.label
        self._kernel.due.add(FlushStep.RECOVERY)
        self._kernel.timers.cancel((Timer.LEVEL, own.number))
        self._kernel.answer_settled(ReadAt(own.ticket, False, None, 0))

    def _end(self, event: LevelTimeout) -> None:
        self._own = None
        self._kernel.answer(event)
