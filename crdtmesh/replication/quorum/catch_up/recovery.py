"""Voter recovery: decides when a node that has started, joined or lost its disk may count toward quorum.

A node may start with an empty disk under a name that is on the voter list. The writes that it had confirmed are gone,
so it must neither confirm nor be counted until it has caught up. With N voters, the steps are:

1. *Meet*: fetch the events of *one* other node. If this node has already counted toward quorum with its present disk,
   it is then done.
2. *Register*: otherwise the node adds itself to the voter list (`quorum.voter_registrations`), replacing the
   registration of its lost disk, if any.
3. *Catch up*: fetch the events and promises that `N - N // 2` other voters had after they learned the new list. Every
   majority of an older list, without the new registration, includes one of these voters, and they no longer respond to
   requests under an older list.

To fetch a peer's events, the node asks which events the peer has applied in each shard (TELL), and waits until
anti-entropy has delivered these *catch-up targets*. `tests/property/voter_list_model.py` shows what fails without each
rule.

Sometimes *no* voter counts toward quorum, for example after all nodes were restored from backups. A node then needs the
events of all other voters, because no better source exists. A node that has fetched them is called *complete*
(`VoterStatus.WHOLE`). While the voter list stays the same, the remaining nodes need only the events of one complete
node.

A sole voter counts toward quorum immediately. When other voters appear, it catches up with them like a new node,
because they may have been a separate mesh. A voter is *new* if it has never counted toward quorum on any disk. New
voters are left out of N. A sole voter also stays new if `expected_nodes` requires a majority of more than one node.

A peer may hold this node's entries before its registration is known here. Until the registration arrives, the peer is
recorded on disk as *unlisted*. New nodes bootstrap a mesh only if they are sure that no node has counted toward quorum
before. They therefore wait for any peer that may belong to another mesh (`quorum.catch_up.unknown_voters`). For
example, if n4 and n5 are partitioned from n1 to n3 before they have received the voter list, n4 and n5 wait for n1 to
n3.
"""

from typing import Final

from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.replication import messages as wire
from crdtmesh.replication.agreement.promises import Promises
from crdtmesh.replication.fields import body_of
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.levels import MAJORITY, MESH_SYSTEM
from crdtmesh.replication.log.checkpoint import StoredPeers
from crdtmesh.replication.outputs import Reconciled
from crdtmesh.replication.quorum import messages as quorum_wire
from crdtmesh.replication.quorum.catch_up.responses import PromiseResponses, send_marks, send_told
from crdtmesh.replication.quorum.catch_up.targets import EARLY_REQUESTS_MAX, CatchUpTargets
from crdtmesh.replication.quorum.catch_up.unknown_voters import UnknownVoters
from crdtmesh.replication.quorum.voter_lists import VoterLists, needed_of
from crdtmesh.replication.quorum.voter_registrations import VoterRegistrations, register
from crdtmesh.replication.state.shards.systems import System
from crdtmesh.replication.task_kinds import FlushStep
from crdtmesh.replication.updates import Updates

# Limit on how often this process replaces another disk's registration of its name on the voter list. Once is normally
# enough. Without a limit, two nodes that were given the same name by mistake would replace each other's registration
# forever.
REGISTRATIONS_MAX: Final = 64

# `Recovery` and `UnknownVoters` both send catch-up requests, and number them from the same random number. This bit is
# flipped for `UnknownVoters`, so that the responses can be told apart.
_UNKNOWN_VOTERS_BIT: Final = 1 << 26


class Recovery:
    """Decides whether this node counts toward quorum, and responds to the catch-up requests of peers.

    Args:
        updates: used to add this node's name to the voter list.
        registrations: the mesh's voter list, with the disk that registered each name.
        number: the random first request number.

    Attributes:
        unlisted: peers that have had a link and have not yet appeared as voters or non-voters.
        fetched_from: the peers whose events this process has fetched completely.
        members: the peers whose latest hellos showed that they may have counted toward quorum.
        handoff_id: the hash of the voter list under which this node fetched a majority's state in order to remove a
            voter; otherwise 0. Under that list it answers catch-up requests like a caught-up voter, even if it is not
            listed.
    """

    def __init__(
        self,
        kernel: Kernel,
        updates: Updates,
        voters: VoterLists,
        registrations: VoterRegistrations,
        promises: Promises,
        *,
        number: int,
    ) -> None:
        self._kernel = kernel
        self._updates = updates
        self._voters = voters
        self._registrations = registrations
        self._responses = PromiseResponses(kernel, promises)
        self._promises = promises
        self._counter = self._number = number
        self.unlisted: frozenset[str] = frozenset()
        self.fetched_from: set[str] = set()
        self.members: set[str] = set()
        self.handoff_id = 0
        self._unknown_voters = UnknownVoters(kernel, registrations, number=number ^ _UNKNOWN_VOTERS_BIT)
        # Whether this disk has every write that this node ever confirmed. Having data does not prove that, because a
        # node that crashes while catching up on an empty disk restarts with only part of the data.
        self._has_history = False
        # Whether this node is a first-time voter: it has never counted toward quorum, and does not replace a lost disk.
        self._is_new = False
        self._is_reconciled = False
        # Whether this node has counted toward quorum only while it was the only voter. If so, it must catch up like a
        # new node when other voters appear.
        self._was_alone = False
        # Whether this node has fetched all events of one peer, which it must do before it registers as a voter.
        self._has_met = False
        self._times_registered = 0
        # The requests that `_ask_all` has sent since the last periodic round.
        self._early_requests = 0
        # The responses to the current catch-up request. `_targets` holds, by peer, the events that are still being
        # fetched. Once they are applied, the peer moves to `_reached` if it counts toward quorum, and otherwise to
        # `_uncounted`. `_new` holds the peers that reported that they have never counted toward quorum.
        self._targets: dict[str, CatchUpTargets] = {}
        self._reached: set[str] = set()
        self._uncounted: set[str] = set()
        self._new: set[str] = set()
        # Whether this node has the events of a peer that had itself fetched the events of all voters.
        self._has_met_complete_peer = False
        # If no voter counts toward quorum, a node catches up by fetching the events of all voters. This is the hash of
        # the voter list under which this node did so, or 0.
        self._complete_under_id = 0
        # The catch-up requests (TELL) that this node has deferred, by peer. A request waits until both nodes have the
        # same voter list and this node is able to respond.
        self._waiting: dict[str, int] = {}

    def loaded(self, row: StoredPeers) -> None:
        """Restores from disk whether this node had caught up before its restart, and which peers may become voters."""
        # The row must name this node. A disk that was copied from another node may lack writes that this node
        # confirmed.
        self._has_history = row.reconciled_node == self._kernel.node
        self._is_new = self._kernel.node in row.unlisted
        self.unlisted = row.unlisted - {self._kernel.node}
        self._registrations.loaded(is_own=self._has_history or self._is_new or not self._others())
        self._was_alone = not self._others()
        if self._is_catching_up:
            self._ask_all()  # no peer is linked yet; this only puts the voter list's id into the request number

    @property
    def is_reconciled(self) -> bool:
        """Whether this node has caught up far enough to count toward quorum.

        A node that is not on the voter list needs only the events of one peer, or none if it is alone. Reading this
        property also checks for a new voter list (`follow`), and stores on disk that a catch-up has finished.
        """
        self.follow()
        if not self._is_reconciled and self._has_enough():
            self._settle()
        if self._registrations.is_listed:
            return self._is_reconciled or (self._is_new and not self._others())
        return self._is_reconciled or self._has_met or self._is_alone()

    def counts(self, system: str) -> bool:
        """Returns whether this node is a voter of the system and has caught up."""
        return self._kernel.node in self._voters.of(system) and self.is_reconciled

    @property
    def has_counted(self) -> bool:
        """Whether this process has caught up as a voter. It then fetches no more, even after it has withdrawn."""
        return self._is_reconciled

    @property
    def has_history(self) -> bool:
        """Whether this disk has counted toward quorum."""
        return self._has_history

    @property
    def has_first_state(self) -> bool:
        """Whether this disk has received all events of at least one other node, or has counted toward quorum before."""
        return self._has_history or self._has_met or bool(self._reached or self._uncounted)

    @property
    def is_new_without_majority(self) -> bool:
        """Whether this node is a first-time voter that cannot form a majority alone, because of `expected_nodes`."""
        return self._is_new and self._smallest_majority > 1

    @property
    def lost(self) -> frozenset[str]:
        """The voters that lost their disks, if these losses block catch-up. Empty otherwise.

        Catch-up is blocked if all other voters have responded but too few of them count toward quorum. The result then
        includes this node. Some acknowledged writes may exist only on the lost disks. The disks may reappear, for
        example if a volume was not mounted, so no node continues without an operator's decision.
        """
        others = self._others()
        if self.is_reconciled or not self._is_catching_up or not others <= self._reached | self._uncounted | self._new:
            return frozenset()
        return frozenset() if self.awaited else others & self._uncounted | {self._kernel.node}

    @property
    def awaited(self) -> frozenset[str]:
        """Peers that may belong to an existing mesh whose voter list has not arrived here.

        A node that has never counted toward quorum waits for them, so that it does not form a second mesh. The result
        has the peers whose responses show such a mesh, and the linked peers that have not responded. Unlinked peers
        that have not responded are added if the result is not empty, or if they could help to form a majority.
        """
        if not self._is_new or self._smallest_majority == 1:
            return frozenset()
        silent = self.unlisted.difference(self._unknown_voters.responded)
        found = self._unknown_voters.voters() | silent.intersection(self._kernel.outbox.peers)
        if found or len(silent | self._others() - self._new) >= self._smallest_majority:
            found |= silent
        return found - self._voters.non_voters()

    def awaited_peers(self) -> list[str]:
        """Returns the peers that have listed events which this node must still fetch to catch up."""
        return [peer for peer, targets in self._targets.items() if targets.are_awaited]

    def begin_again(self) -> None:
        """Restarts the catch-up, because this node was removed as a voter while away and may lack confirmed writes."""
        self.follow()  # update the request's list id first; peers never respond under an outdated list
        if not self._registrations.is_listed:  # it was removed, so it will register as a first-time voter
            self._has_history, self._times_registered = False, 0
            if self._kernel.node in self._voters.non_voters():  # it was demoted, and may register after a restart
                self._store()
        self._is_reconciled = self._has_met = False
        self._kernel.due.update((FlushStep.RECOVERY, FlushStep.COORDINATOR))
        self._ask_all()

    def reset(self) -> None:
        """Makes this node catch up like a new node, after this node has dissolved its mesh to join another."""
        self._has_history = self._is_new = self._is_reconciled = self._was_alone = self._has_met = False
        self._times_registered = self.handoff_id = self._complete_under_id = 0
        self.unlisted = frozenset()
        self.fetched_from.clear()
        self._waiting.clear()
        self._unknown_voters.forget()
        self._store()
        self._kernel.due.update((FlushStep.RECOVERY, FlushStep.COORDINATOR))
        self._ask_all()

    # --- the voter list

    def _others(self) -> frozenset[str]:
        return self._voters.everyone() - {self._kernel.node}

    def _is_alone(self) -> bool:
        """Returns whether this node knows no other voter and has no linked peer. That may change at any time."""
        return not self._others() and not self._kernel.outbox.peers

    @property
    def _smallest_majority(self) -> int:
        """The smallest possible majority, given `expected_nodes`. If it is 1, a node can form a mesh alone."""
        return needed_of(MAJORITY, frozenset({self._kernel.node}), self._kernel)

    @property
    def _is_catching_up(self) -> bool:
        """Whether this node is on the voter list but must still fetch the events of enough other voters."""
        registrations = self._registrations
        is_counted = self._is_reconciled or (self._has_history and not self._was_alone)
        return registrations.is_listed and not registrations.is_foreign and not is_counted

    def _has_enough(self) -> bool:
        if not self._registrations.is_listed or self._registrations.is_foreign:
            return False
        others = self._others()
        if not others:
            return not self._is_new or self._smallest_majority == 1
        if not self._is_catching_up:
            return bool(self._reached)
        # The second condition reads the response of every peer, so it comes last.
        return self._has_caught_up_with(others) and not self._has_met_another_mesh()

    def _has_caught_up_with(self, others: frozenset[str]) -> bool:
        older, reached = others - self._new, self._reached & others
        length = len(older) + 1
        if reached and len(reached) >= length - length // 2:
            return True
        return (self._is_first(older) or self._has_events_of_all(others)) and (bool(reached) or not self.awaited)

    def _has_met_another_mesh(self) -> bool:
        """Returns whether this node is new, and a peer that is on neither of its lists has reported unknown voters.

        A voter that already counts toward quorum is then no proof of the right mesh. It may have bootstrapped with this
        node, without knowing of that peer.
        """
        return bool(self.unlisted and self.unlisted & self.awaited & self._unknown_voters.voters())

    def _is_first(self, older: frozenset[str]) -> bool:
        """Returns whether the mesh is new, which means that no node has ever counted toward quorum.

        `older` has the other voters that may have counted before: all except those that reported being new. Such a
        voter may have crashed permanently. The mesh is still new if these voters are too few for a majority, and if
        each of them knew only voters that are listed here.
        """
        if not older or not self._is_new or self._reached:
            return not older
        if older & self.members:  # such a voter may have been a majority, whatever this node's `expected_nodes` says
            return False
        return len(older) < self._smallest_majority and all(map(self._unknown_voters.was_new, older))

    def _has_events_of_all(self, others: frozenset[str]) -> bool:
        """Returns whether this node has the events of all voters, in a mesh where no voter counted toward quorum.

        The events may have come from each voter, or from one peer that has already collected them all.
        """
        return self._has_met_complete_peer or (bool(self._uncounted) and others <= self._uncounted | self._new)

    def _settle(self) -> None:
        if self._has_events_of_all(self._others()):
            self._complete_under_id = self._registrations.configuration_id
        self._is_reconciled = self._has_history = True
        self._is_new = False
        self._was_alone = not self._others()
        self._targets.clear()
        self._unknown_voters.forget()
        self._store()
        self._kernel.due.update((FlushStep.RECOVERY, FlushStep.COORDINATOR, FlushStep.LEASE))

    def follow(self) -> None:
        """Rechecks whether this node must catch up if the voter list has changed. Complexity: O(1) if it has not."""
        was_listed = self._registrations.is_listed
        if not self._registrations.refresh():
            return
        if self._registrations.is_foreign:
            # another disk has registered under this node's name and may have confirmed writes
            if self._has_history or self._is_new:
                self._has_history = self._is_new = self._is_reconciled = self._was_alone = self._has_met = False
                self._store()
                self._ask_all()
            return
        if self._registrations.is_listed and not was_listed and not self._has_history:
            self._is_new = not self._times_registered
            self._store()
        if self._is_new and was_listed and not self._registrations.is_listed:
            self._is_new = False  # a node that stayed new could not hand a majority's state to the voters
            self._store()
        if self._was_alone and self._others():
            self._is_reconciled = False
        if self._is_catching_up or not (self._registrations.is_listed or self._has_met):
            self._ask_all()

    def _register(self) -> None:
        if self._times_registered < REGISTRATIONS_MAX:
            self._times_registered += 1
            register(self._updates, self._kernel.node, wall_ms=self._kernel.wall_ms)

    def _store(self) -> None:
        node = self._kernel.node
        unlisted = self.unlisted | {node} if self._is_new else self.unlisted
        self._kernel.keep(StoredPeers(node if self._has_history else "", unlisted).record())

    def _forget_listed(self) -> None:
        left = self.unlisted - self._voters.of(MESH_SYSTEM) - self._voters.non_voters()
        if left != self.unlisted:
            self.unlisted = left
            self._store()

    # --- requesting catch-up targets

    def _ask_all(self) -> None:
        """Asks all peers again which events they have, and discards earlier responses, which miss newer events.

        After many changes in a row, the requests are left to the next periodic round (`ask_again`).
        """
        self._counter += 1
        needs_same_list = self._is_catching_up
        self._number = (
            quorum_wire.request_number(self._registrations.configuration_id, self._counter)
            if needs_same_list
            else quorum_wire.plain_request_number(self._counter)
        )
        for peers in (self._targets, self._reached, self._uncounted, self._new):
            peers.clear()
        self._has_met_complete_peer = False
        if self._early_requests < EARLY_REQUESTS_MAX:
            self._early_requests += len(self._kernel.outbox)
            for peer in self._kernel.outbox.peers:
                self._ask(peer)

    def _ask(self, peer: str) -> None:
        if not self._is_reconciled and peer not in self._reached:
            self._targets.setdefault(peer, CatchUpTargets())
            self._kernel.due.add(FlushStep.RECOVERY)
            self._kernel.send_body(
                peer, wire.Kind.TELL, body_of(ReplicaTable(), quorum_wire.NUMBER.write, self._number)
            )

    def peer_up(self, peer: str) -> None:
        """Asks a newly linked peer which events it has, if this node still needs them to catch up.

        If the peer is not yet listed as a voter or non-voter, its name is stored on disk, because it may turn out to be
        a voter.
        """
        if peer in self._targets and self._targets[peer].is_complete:
            del self._targets[peer]  # the peer may have lost its disk, and with it the only copy of the listed events
        if peer not in self.unlisted | self._voters.of(MESH_SYSTEM) | self._voters.non_voters():
            self.unlisted |= {peer}
            self._store()
        self._ask(peer)
        self._ask_unknown_voter(peer)

    def _ask_unknown_voter(self, peer: str) -> None:
        if self._has_history or self._smallest_majority == 1:
            return
        # A non-voter never gets a history, and would ask all peers in every round.
        if self._registrations.is_listed or self._kernel.node not in self._voters.non_voters():
            self._unknown_voters.ask(peer)

    def peer_down(self, peer: str) -> None:
        """Handles a lost link: drops the peer's deferred catch-up request, and a response that is of no use."""
        self._responses.peer_down(peer)
        self._waiting.pop(peer, None)
        is_needed = self._registrations.is_listed or not self._has_met
        if peer in self._targets and not (is_needed and self._targets[peer].is_complete):
            del self._targets[peer]

    def on_mark(self, peer: str, system: System, mark: quorum_wire.Mark) -> None:
        """Handles MARK: records the events of one system that a peer has, which this node must fetch to catch up."""
        self._unknown_voters.on_mark(peer, system, mark)
        targets = self._targets.get(peer)
        if targets is not None and mark.number == self._number:
            targets.by_system[system.name] = [(system.shard(shard), applied) for shard, applied in mark.applied]

    def on_inherit(self, peer: str, inherit: quorum_wire.PromiseTransfer) -> None:
        """Adopts the Paxos promises that another voter sent in response to this node's catch-up request."""
        targets = self._targets.get(peer)
        if targets is not None and inherit.number == self._number:
            self._promises.inherit(inherit.promises)
            targets.add_part(inherit)

    def on_catch_up_end(self, peer: str, told: quorum_wire.Told) -> None:
        """Handles the end of a peer's catch-up response. If a message was lost, `ask_again` repeats the request."""
        self._unknown_voters.on_catch_up_end(peer, told)
        targets = self._targets.get(peer)
        if targets is None or told.number != self._number:
            return
        if quorum_wire.configuration_id_of(told.number) is not None and not told.marks:
            self._new.add(peer)
            targets.silent_rounds = 0
        else:
            targets.end(told.marks)
            targets.status = told.status

    def flush(self) -> None:
        """Advances the catch-up, and answers the deferred catch-up requests of peers.

        If a lost disk is still registered under this node's name, replaces that registration once this node has all
        events of one peer.
        """
        self.follow()
        if self.unlisted:
            self._forget_listed()
        for peer, number in list(self._waiting.items()):
            self.on_catch_up_request(peer, number)
        if self._registrations.is_foreign and self._has_met:
            self._register()
        if not self._is_reconciled:
            self._check_targets()
        if self._targets or (self._registrations.is_foreign and self._has_met):
            self._kernel.due.add(FlushStep.RECOVERY)

    def _check_targets(self) -> None:
        for peer, targets in list(self._targets.items()):
            if targets.are_reached:
                del self._targets[peer]
                (self._uncounted if targets.status is quorum_wire.VoterStatus.UNCOUNTED else self._reached).add(peer)
                self._has_met_complete_peer |= targets.status is quorum_wire.VoterStatus.WHOLE
                self.fetched_from.add(peer)
                self._meet()
        # A non-voter continues, because the first peer that it has caught up with may be as empty as itself.
        if self.is_reconciled and self._registrations.is_listed:
            self._targets.clear()

    def _meet(self) -> None:
        """Records that this node has all events of one other node, so that it may register as a voter.

        Does nothing if this node is already registered and still catching up. Also does nothing if no voter list is
        known and one node alone may form a mesh. Both nodes are then starting for the first time, and wait for a list.
        """
        if (
            not self._has_met
            and not self._is_catching_up
            and (self._registrations.configuration_id or self._smallest_majority > 1)
        ):
            self._has_met = True
            self._kernel.due.add(FlushStep.COORDINATOR)
            self._kernel.emit(Reconciled())

    def ask_again(self) -> None:
        """Repeats the catch-up requests whose responses are incomplete.

        Also asks the other peers again about their voter lists, because they may have joined a mesh meanwhile.
        """
        self._early_requests = 0
        if self._is_reconciled:
            return
        for peer in self._kernel.outbox.peers:
            targets = self._targets.get(peer)
            if targets is None or targets.take_repeat():
                self.peer_up(peer)
            elif targets.is_complete:
                self._ask_unknown_voter(peer)

    # --- responding to peers

    def on_catch_up_request(self, peer: str, number: int) -> None:
        """Handles a peer's catch-up request (TELL) by listing the events applied here in each shard.

        A request that names a voter list also asks for this node's Paxos promises. It is deferred until this node has
        the same list, and has either caught up or registered on that list. A first-time voter that has not caught up
        sends an empty response.
        """
        self._waiting.pop(peer, None)
        configuration_id = quorum_wire.configuration_id_of(number)
        if configuration_id is None:
            send_told(self._kernel, peer, number, send_marks(self._kernel, peer, number))
            return
        self.follow()
        is_counted = self._has_history or (configuration_id == self.handoff_id and not self._registrations.is_listed)
        can_respond = is_counted or self._is_new or self._is_catching_up
        if configuration_id != self._registrations.configuration_id or not can_respond:
            self._waiting[peer] = number  # `flush` retries after every relevant change
        elif self._is_new:
            send_told(self._kernel, peer, number, 0)
        elif not is_counted:
            self._responses.send(peer, number, quorum_wire.VoterStatus.UNCOUNTED)
        elif configuration_id == self._complete_under_id:
            self._responses.send(peer, number, quorum_wire.VoterStatus.WHOLE)
        else:
            self._responses.send(peer, number, quorum_wire.VoterStatus.COUNTED)
