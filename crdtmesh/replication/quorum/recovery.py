"""Recovery of a voter: after a start, on a new seat or a new disk, it counts once it has the events of the others.

A start may bring an empty disk under a name that is on the voter list. The writes that such a node had confirmed are
gone, so until it has caught up it neither confirms nor is counted. The steps:

1. *Meet*: it needs the events of *one* other node. A node that still has the disk on which it counted counts again.
2. Any other node takes a seat on the list (`quorum.voter_registrations`), in place of the one that its lost disk had.
3. *Catch up*: it needs the events and promises that `N - N // 2` others had once they knew the new list. These meet
   every majority of a list without its seat, and after their answer they answer no more questions under such a list.

For it each peer is asked for its E of every shard (TELL); these are the marks to reach. The data itself comes by
anti-entropy. `tests/property/voter_list_model.py` shows the failure without each rule.

When *none* of the voters counts, as after a restore of all nodes, it needs the events of all others: there is nothing
else. It is *whole* then, and the events of one whole node are enough for those that come after it under this list.

A node that is alone on the list counts at once. When it sees others there, it catches up with them like a new node:
they may have been a mesh of their own. Nodes that are as new as this one are left out of N: they have never counted.
With `expected_nodes` a node that is alone has never counted either: it was no majority.

A peer may have entries of this node before its place on the voter list is known here. It is remembered as *unlisted*
until then, on the disk too. New nodes found a mesh where no node can have counted. None of them does that without a
peer that may be of another mesh (`quorum.unknown_voters`): n4 and n5, which were cut off from n1 to n3 before they had
the voter list, wait for these.
"""

from typing import Final

from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.replication import messages as wire
from crdtmesh.replication.agreement.promises import Promises
from crdtmesh.replication.fields import body_of
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.levels import MAJORITY, MESH_SYSTEM
from crdtmesh.replication.log.checkpoint import PeersRow
from crdtmesh.replication.outputs import Reconciled
from crdtmesh.replication.quorum import messages as quorum_wire
from crdtmesh.replication.quorum.catch_up_targets import CatchUpTargets
from crdtmesh.replication.quorum.unknown_voters import UnknownVoters
from crdtmesh.replication.quorum.voter_lists import VoterLists, needed_of
from crdtmesh.replication.quorum.voter_registrations import VoterRegistrations, take_seat
from crdtmesh.replication.state.systems import System
from crdtmesh.replication.task_kinds import FlushStep
from crdtmesh.replication.updates import Updates

# Seats that one run takes in place of another disk's. Once is enough; two running nodes of one name, which is a
# mistake, would replace each other's for ever.
SEATS_MAX: Final = 64

# Far from the questions that are counted on from the same number.
_STRANGERS_BIT: Final = 1 << 26


class Recovery:
    """Decides whether this node counts.

    Args:
        updates: put this node's name on the voter list.
        seats: the list of the mesh, by disks.
        number: random; names the question, and the next ones are counted on from it.

    Attributes:
        unlisted: peers that had a link, and were on no voter list since.
        heir_of: label of a voter list without this node, which has the events of a majority of that list; 0 for none.
    """

    def __init__(
        self,
        kernel: Kernel,
        updates: Updates,
        voters: VoterLists,
        seats: VoterRegistrations,
        promises: Promises,
        *,
        number: int,
    ) -> None:
        self._kernel = kernel
        self._updates = updates
        self._voters = voters
        self._seats = seats
        self._promises = promises
        self._counter = self._number = number
        self.unlisted: frozenset[str] = frozenset()
        self.heir_of = 0
        self._strangers = UnknownVoters(kernel, seats, number=number ^ _STRANGERS_BIT)
        # This disk has all that it ever confirmed. Data alone does not say so: a node that crashes while it catches up
        # on an empty disk comes back with a part.
        self._has_history = False
        # Its seat has never counted, and stands in no other one's place.
        self._is_new = False
        self._is_reconciled = False
        # It has counted, but only while it was alone on the list.
        self._was_alone = False
        self._has_met = False
        self._seats_taken = 0
        # Of the open question: the marks that peers have told; the peers whose marks are reached, and of these those
        # that don't count; and the peers that are new.
        self._marks: dict[str, CatchUpTargets] = {}
        self._reached: set[str] = set()
        self._uncounted: set[str] = set()
        self._new: set[str] = set()
        self._has_met_whole = False
        # Label of the list under which this node is whole; 0 for none.
        self._whole = 0
        # Peers whose question waits until both have one list, and this node can answer.
        self._waiting: dict[str, int] = {}

    def loaded(self, row: PeersRow) -> None:
        """Takes up the peers that an earlier run on this disk knew."""
        # A copy of another node's disk has not reconciled for this one.
        self._has_history = row.reconciled_node == self._kernel.node
        self._is_new = self._kernel.node in row.unlisted
        self.unlisted = row.unlisted - {self._kernel.node}
        self._seats.loaded(is_own=self._has_history or self._is_new or not self._others())
        self._was_alone = not self._others()
        if self._is_catching_up:
            self._ask_all()  # under this list, from the first peer on

    @property
    def is_reconciled(self) -> bool:
        """Whether this node's copy may be counted."""
        self.follow()
        if not self._is_reconciled and self._has_enough():
            self._settle()
        if self._seats.is_listed:
            return self._is_reconciled or (self._is_new and not self._others())
        return self._is_reconciled or self._has_met or self._is_alone()

    def counts(self, system: str) -> bool:
        """Whether this node is a voter of a system, and may be counted."""
        return self._kernel.node in self._voters.of(system) and self.is_reconciled

    @property
    def has_first_state(self) -> bool:
        """Whether this disk has the events of one other node, or has counted."""
        return self._has_history or self._has_met or bool(self._reached or self._uncounted)

    @property
    def is_no_majority(self) -> bool:
        """Whether this node has never counted, and can't by itself, since more nodes are expected."""
        return self._is_new and self._floor > 1

    @property
    def lost(self) -> frozenset[str]:
        """The voters that lost their disks, this node among them, where these are too many to catch up with the others.

        All others have told their events, and that is not enough: the lost disks alone may have acknowledged writes.
        The disks may be found again, as a volume that was not mounted, so no node goes on without them by itself.
        """
        others = self._others()
        if self.is_reconciled or not self._is_catching_up or not others <= self._reached | self._uncounted | self._new:
            return frozenset()
        return frozenset() if self.awaited else others & self._uncounted | {self._kernel.node}

    @property
    def awaited(self) -> frozenset[str]:
        """Peers that may count on a list that is not known here; a new node founds no mesh without them.

        Peers that have not told their events are among them while they have a link, or could be a majority.
        """
        if not self._is_new or self._floor == 1:
            return frozenset()
        unheard = self.unlisted.difference(self._strangers.told)
        found = self._strangers.voters() | unheard.intersection(self._kernel.outbox.peers)
        if found or len(unheard | self._others() - self._new) >= self._floor:
            found |= unheard
        return found - self._voters.abstaining()

    def begin_again(self) -> None:
        """This node was taken off the list while it was away: the others may have confirmed writes that it lacks."""
        self.follow()  # a question under the list that it was taken off would never be answered
        if not self._seats.is_listed:  # its next seat stands in no other one's place
            self._has_history, self._seats_taken = False, 0
        self._is_reconciled = self._has_met = False
        self._kernel.due.update((FlushStep.RECOVERY, FlushStep.COORDINATOR))
        self._ask_all()

    def begin_anew(self) -> None:
        """Begins anew in the mesh that this node has given way to: it has never counted there, on any disk."""
        self._has_history = self._is_new = self._is_reconciled = self._was_alone = self._has_met = False
        self._seats_taken = self.heir_of = self._whole = 0
        self.unlisted = frozenset()
        self._waiting.clear()
        self._strangers.forget()
        self._keep()
        self._kernel.due.update((FlushStep.RECOVERY, FlushStep.COORDINATOR))
        self._ask_all()

    # --- the voter list

    def _others(self) -> frozenset[str]:
        return self._voters.everyone() - {self._kernel.node}

    def _is_alone(self) -> bool:
        """Whether no other node is known. Not for good: the lists of others may come yet."""
        return not self._others() and not self._kernel.outbox.peers

    @property
    def _floor(self) -> int:
        """How many nodes any majority has; with 1 each node is a mesh from its first moment."""
        return needed_of(MAJORITY, frozenset({self._kernel.node}), self._kernel)

    @property
    def _is_catching_up(self) -> bool:
        """Whether this node needs the events of many others, under one list."""
        seats = self._seats
        is_counted = self._is_reconciled or (self._has_history and not self._was_alone)
        return seats.is_listed and not seats.is_foreign and not is_counted

    def _has_enough(self) -> bool:
        if not self._seats.is_listed or self._seats.is_foreign:
            return False
        others = self._others()
        if not others:
            return not self._is_new or self._floor == 1
        if not self._is_catching_up:
            return bool(self._reached)
        older, reached = others - self._new, self._reached & others
        length = len(older) + 1
        if reached and len(reached) >= length - length // 2:
            return True
        return (self._is_first(older) or self._is_whole(others)) and (bool(reached) or not self.awaited)

    def _is_first(self, older: frozenset[str]) -> bool:
        """Whether no node has counted yet; `older` are the other voters that have not said that they are new.

        Some may have crashed for good. They were new if they knew of no further nodes, and were no majority together.
        """
        if not older or not self._is_new or self._reached:
            return not older
        return len(older) < self._floor and all(map(self._strangers.was_new, older))

    def _is_whole(self, others: frozenset[str]) -> bool:
        """Whether none of the voters counted, and this node has the events of all of them."""
        return self._has_met_whole or (bool(self._uncounted) and others <= self._uncounted | self._new)

    def _settle(self) -> None:
        if self._is_whole(self._others()):
            self._whole = self._seats.label
        self._is_reconciled = self._has_history = True
        self._is_new = False
        self._was_alone = not self._others()
        self._marks.clear()
        self._strangers.forget()
        self._keep()
        self._kernel.due.update((FlushStep.RECOVERY, FlushStep.COORDINATOR, FlushStep.LEASE))

    def follow(self) -> None:
        """Takes up the voter list as it is. Complexity: O(1) while it is the same."""
        was_listed = self._seats.is_listed
        if not self._seats.look():
            return
        if self._seats.is_foreign:
            if self._has_history or self._is_new:  # another disk has counted under this name
                self._has_history = self._is_new = self._is_reconciled = self._was_alone = self._has_met = False
                self._keep()
                self._ask_all()
            return
        if self._seats.is_listed and not was_listed and not self._has_history:
            self._is_new = not self._seats_taken
            self._keep()
        if self._was_alone and self._others():
            self._is_reconciled = False
        if self._is_catching_up or not (self._seats.is_listed or self._has_met):
            self._ask_all()

    def _take_seat(self) -> None:
        if self._seats_taken < SEATS_MAX:
            self._seats_taken += 1
            take_seat(self._updates, self._kernel.node, wall_ms=self._kernel.wall_ms)

    def _keep(self) -> None:
        node = self._kernel.node
        unlisted = self.unlisted | {node} if self._is_new else self.unlisted
        self._kernel.keep(PeersRow(node if self._has_history else "", unlisted).record())

    def _forget_listed(self) -> None:
        left = self.unlisted - self._voters.of(MESH_SYSTEM) - self._voters.abstaining()
        if left != self.unlisted:
            self.unlisted = left
            self._keep()

    # --- asking

    def _ask_all(self) -> None:
        """Asks all peers anew: answers to an earlier question tell nothing of the events that came since."""
        self._counter += 1
        is_labelled = self._is_catching_up
        self._number = (
            quorum_wire.labelled(self._seats.label, self._counter)
            if is_labelled
            else quorum_wire.unlabelled(self._counter)
        )
        for told in (self._marks, self._reached, self._uncounted, self._new):
            told.clear()
        self._has_met_whole = False
        for peer in self._kernel.outbox.peers:
            self._ask(peer)

    def _ask(self, peer: str) -> None:
        if not self._is_reconciled and peer not in self._reached:
            self._marks.setdefault(peer, CatchUpTargets())
            self._kernel.due.add(FlushStep.RECOVERY)
            self._kernel.tell(peer, wire.Kind.TELL, body_of(ReplicaTable(), quorum_wire.NUMBER.write, self._number))

    def peer_up(self, peer: str) -> None:
        """Asks a peer for its marks."""
        if peer not in self.unlisted | self._voters.of(MESH_SYSTEM) | self._voters.abstaining():
            self.unlisted |= {peer}
            self._keep()
        self._ask(peer)
        self._ask_stranger(peer)

    def _ask_stranger(self, peer: str) -> None:
        if not self._has_history and self._floor > 1:
            self._strangers.ask(peer)

    def peer_down(self, peer: str) -> None:
        """Forgets the marks of a peer that has not sent all of them."""
        self._waiting.pop(peer, None)
        if peer in self._marks and not self._marks[peer].is_complete:
            del self._marks[peer]

    def on_mark(self, peer: str, system: System, mark: quorum_wire.Mark) -> None:
        """Takes the marks of one system; those of an earlier answer to the same question are as good."""
        self._strangers.on_mark(peer, system, mark)
        marks = self._marks.get(peer)
        if marks is not None and mark.number == self._number:
            marks.by_system[system.name] = [(system.shard(shard), applied) for shard, applied in mark.applied]

    def on_inherit(self, peer: str, inherit: quorum_wire.PromiseTransfer) -> None:
        """Takes over the ballots that a voter has promised."""
        marks = self._marks.get(peer)
        if marks is not None and inherit.number == self._number:
            self._promises.inherit(inherit.promises)
            marks.parts.add(inherit.part)

    def on_told(self, peer: str, told: quorum_wire.Told) -> None:
        """All marks of a peer should be here; if one was lost the peer is asked again."""
        self._strangers.on_told(peer, told)
        marks = self._marks.get(peer)
        if marks is None or told.number != self._number:
            return
        if quorum_wire.label_of(told.number) is not None and not told.marks:
            self._new.add(peer)
        else:
            marks.end(told.marks)
            marks.standing = told.standing

    def flush(self) -> None:
        """Looks which marks are reached, and answers or asks the questions that have become possible."""
        self.follow()
        if self.unlisted:
            self._forget_listed()
        for peer, number in list(self._waiting.items()):
            self.on_tell(peer, number)
        if self._seats.is_foreign and self._has_met:
            self._take_seat()
        if not self._is_reconciled:
            self._look()
        if self._marks or (self._seats.is_foreign and self._has_met):
            self._kernel.due.add(FlushStep.RECOVERY)

    def _look(self) -> None:
        for peer, marks in list(self._marks.items()):
            if marks.are_reached:
                del self._marks[peer]
                (self._uncounted if marks.standing is quorum_wire.VoterStatus.UNCOUNTED else self._reached).add(peer)
                self._has_met_whole |= marks.standing is quorum_wire.VoterStatus.WHOLE
                self._meet()
        if self.is_reconciled:
            self._marks.clear()

    def _meet(self) -> None:
        """Notes that all events of one other node are here. If neither knows voters, both are new, and meet later."""
        if not self._has_met and not self._is_catching_up and (self._seats.label or self._floor > 1):
            self._has_met = True
            self._kernel.due.add(FlushStep.COORDINATOR)
            self._kernel.emit(Reconciled())

    def ask_again(self) -> None:
        """Asks peers again that did not answer in full; and strangers, which may have joined a mesh since."""
        if self._is_reconciled:
            return
        for peer in self._kernel.outbox.peers:
            if peer not in self._marks or not self._marks[peer].is_complete:
                self.peer_up(peer)
            else:
                self._ask_stranger(peer)

    # --- answering

    def on_tell(self, peer: str, number: int) -> None:
        """Tells a peer the applied events of each shard; if it asks under a voter list, once this node has that."""
        self._waiting.pop(peer, None)
        label, parts, standing = quorum_wire.label_of(number), 0, quorum_wire.VoterStatus.COUNTED
        if label is not None:
            self.follow()
            is_counted = self._has_history or (label == self.heir_of and not self._seats.is_listed)
            if label != self._seats.label or not (is_counted or self._is_new or self._is_catching_up):
                self._waiting[peer] = number  # each change that makes an answer possible has `flush` called
                return
            if self._is_new:
                self._tell(peer, number, 0)
                return
            if not is_counted:
                standing = quorum_wire.VoterStatus.UNCOUNTED
            elif label == self._whole:
                standing = quorum_wire.VoterStatus.WHOLE
            parts = self._bequeath(peer, number)
        self._tell(peer, number, parts + self._send_marks(peer, number), standing)

    def _tell(
        self, peer: str, number: int, count: int, standing: quorum_wire.VoterStatus = quorum_wire.VoterStatus.COUNTED
    ) -> None:
        body = body_of(ReplicaTable(), quorum_wire.write_told, quorum_wire.Told(number, count, standing))
        self._kernel.tell(peer, wire.Kind.TOLD, body)

    def _bequeath(self, peer: str, number: int) -> int:
        """Sends all promises of this node; in how many messages."""
        promises, most = self._promises.all(), quorum_wire.PROMISES_PER_MESSAGE_MAX
        parts = [tuple(promises[first : first + most]) for first in range(0, len(promises), most)]
        for part, some in enumerate(parts):
            body = body_of(ReplicaTable(), quorum_wire.INHERIT.write, quorum_wire.PromiseTransfer(number, part, some))
            self._kernel.tell(peer, wire.Kind.INHERIT, body)
        return len(parts)

    def _send_marks(self, peer: str, number: int) -> int:
        """Sends the applied events of each shard; of how many systems."""
        systems = self._kernel.systems
        marks = 0
        for name in systems.names:
            system = systems.get(name)
            assert system is not None
            applied = tuple((shard.number, shard.applied) for shard in system if shard.applied)
            if applied:
                marks += 1
                body = body_of(system.table, quorum_wire.MARK.write, quorum_wire.Mark(number, applied))
                self._kernel.tell(peer, wire.Kind.MARK, body, name)
        return marks
