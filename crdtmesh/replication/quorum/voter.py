"""The voter's side of the quorum protocol: confirms events, promises ballots, and sends its states of entries.

A response waits until pending writes are committed, so it means that the state is applied *and on disk*. A request is
queued if its events have not arrived, if this node does not count toward quorum yet, or if the requester has a
different voter list. The removal of a voter also waits until this node has all events of the requester. Queued requests
are checked again when more events are applied or the voter list changes.

A request whose number has no hash of a voter list gets a response only while its sender is on this node's voter
list. Without that rule a write could be lost:

    n0 to n2 vote. n2 is removed, then n1. n2 has not learned of this and writes. n1 confirms: two of three.
    n0 is now a majority by itself, and lacks the write.
"""

from collections.abc import Sequence
from typing import Final

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.replication import messages as wire
from crdtmesh.replication.agreement.ballots import NO_BALLOT, Ballot
from crdtmesh.replication.agreement.promises import Promises
from crdtmesh.replication.anti_entropy.read_repair import can_repair, entry_messages, owners_of, requested_entries
from crdtmesh.replication.fields import body_of
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.levels import REMOVAL_KEY
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.quorum import messages as quorum_wire
from crdtmesh.replication.quorum.catch_up.recovery import Recovery
from crdtmesh.replication.quorum.lease.voter_clock import COUNTED_CLOCK
from crdtmesh.replication.quorum.voter_handoff import VoterHandoff
from crdtmesh.replication.quorum.voter_registrations import VoterRegistrations
from crdtmesh.replication.state.shards.shard import Shard
from crdtmesh.replication.task_kinds import FlushStep

# Limit on the queued requests of one peer, at about 300 bytes each. A peer sends one request per commit, or a few
# hundred a second, so the limit covers a timeout of 5 s.
REQUESTS_PER_PEER_MAX: Final = 4_096


class Voter:
    """Responds to the quorum requests of peers."""

    def __init__(
        self,
        kernel: Kernel,
        recovery: Recovery,
        handoff: VoterHandoff,
        registrations: VoterRegistrations,
        promises: Promises,
    ) -> None:
        self._kernel = kernel
        self._handoff = handoff
        self._registrations = registrations
        self._promises = promises
        self._recovery = recovery
        self._queued: dict[Shard, dict[tuple[str, int], quorum_wire.Request]] = {}
        self._per_peer: dict[str, int] = {}
        # For each peer, the hash of the latest voter list that it is known to have shared with this node.
        self._shared_ids: dict[str, int] = {}
        # For each shard with queued requests, its revision when they were last checked.
        self._revisions: dict[Shard, int] = {}
        # The id of the voter list at the last check of the queued requests. None makes the next flush check all of
        # them.
        self._configuration_id: int | None = None

    def ask(self, peer: str, shard: Shard, request: quorum_wire.Request, *, is_known: bool) -> bool:
        """Responds to a request or queues it. Returns False if it was dropped because the peer's queue is full.

        Args:
            is_known: whether this node has the shard's system. If not, the request is never queued, and the requester
                has to repeat it.
        """
        self._drop_superseded(peer, request)
        if self._recovery.is_reconciled:
            if self._respond(peer, shard, request):
                return True
            if (
                isinstance(request, quorum_wire.Confirm)
                and request.is_urgent
                and not self._is_of_another_list(peer, request)
            ):
                lacks = quorum_wire.Lacks(shard.number, request.number, shard.applied)
                self._kernel.send_body(
                    peer, wire.Kind.LACKS, body_of(shard.table, quorum_wire.LACKS.write, lacks), shard.system
                )
        if not is_known:
            return True
        self._kernel.due.add(FlushStep.VOTER)
        queued = self._queued.setdefault(shard, {})
        if (peer, request.number) in queued:
            queued[peer, request.number] = request
            return True
        count = self._per_peer.get(peer, 0)
        if count >= REQUESTS_PER_PEER_MAX:
            return False
        self._per_peer[peer] = count + 1
        queued[peer, request.number] = request
        return True

    def peer_down(self, peer: str) -> None:
        """Drops a peer's queued requests. The peer repeats them over its next link."""
        self._shared_ids.pop(peer, None)
        if self._per_peer.pop(peer, 0):
            for queued in self._queued.values():
                for key in [key for key in queued if key[0] == peer]:
                    del queued[key]

    def flush(self) -> None:
        """Responds to the queued requests that have become answerable. Complexity: O(1) if the queue is empty."""
        if not self._queued:
            return
        self._kernel.due.add(FlushStep.VOTER)
        if not self._recovery.is_reconciled:
            self._configuration_id = None
            return
        is_news, self._configuration_id = (
            self._configuration_id != self._registrations.configuration_id,
            self._registrations.configuration_id,
        )
        for shard, queued in list(self._queued.items()):
            if is_news or self._revisions.get(shard) != shard.revision:
                self._revisions[shard] = shard.revision
                for key, request in list(queued.items()):
                    if self._respond(key[0], shard, request):
                        del queued[key]
                        self._per_peer[key[0]] -= 1
            if not queued:
                del self._queued[shard]
                self._revisions.pop(shard, None)

    def recheck_all(self) -> None:
        """Makes the next `flush` check all queued requests."""
        self._configuration_id = None

    def _drop_superseded(self, peer: str, request: quorum_wire.Request) -> None:
        """Drops a peer's queued requests under earlier voter lists, once the peer is seen to use this node's list.

        The peer has repeated them under the current list. They would never be answered, and would fill its queue.
        """
        own = self._registrations.configuration_id
        if self._shared_ids.get(peer) == own or quorum_wire.configuration_id_of(request.number) != own:
            return
        self._shared_ids[peer] = own
        for queued in self._queued.values():
            for key in [key for key in queued if key[0] == peer and quorum_wire.configuration_id_of(key[1]) != own]:
                del queued[key]
                self._per_peer[peer] -= 1

    def _is_of_another_list(self, peer: str, request: quorum_wire.Request) -> bool:
        """Returns whether the requester would count a response toward a majority of a different voter list."""
        configuration_id, own = quorum_wire.configuration_id_of(request.number), self._registrations.configuration_id
        return (
            configuration_id != own if configuration_id is not None else bool(own) and not self._registrations.has(peer)
        )

    def _respond(self, peer: str, shard: Shard, request: quorum_wire.Request) -> bool:
        if self._is_of_another_list(peer, request):
            return False
        if isinstance(request, quorum_wire.Read):
            if request.ballot is None and self._has_promised(peer, shard, request, [request.name]):
                return True
            if not request.name.type_name:
                source = COUNTED_CLOCK if self._kernel.is_clock_counted else NO_BALLOT.replica_id
                self._refuse(peer, request, Ballot(self._kernel.wall_ms, source))
            if request.ballot is None or self._promise(peer, shard, request, request.ballot):
                self._send_entry(peer, shard, request)
            return True
        if not request.events.issubset(shard.applied):
            return False
        if request.claims:
            if shard.system == REMOVAL_KEY.system and not self._may_confirm_removal(peer, request):
                return False
            self._accept(peer, shard, request)
            return True
        if quorum_wire.has_no_ballot(request.number):
            names = [shard.entries.name_of(number) for number in owners_of(shard, request.events)]
            if self._has_promised(peer, shard, request, names):
                return True
        body = body_of(ReplicaTable(), quorum_wire.NUMBER.write, request.number)
        self._kernel.send_body(peer, wire.Kind.CONFIRMED, body)
        return True

    def _has_promised(
        self, peer: str, shard: Shard, request: quorum_wire.Request, names: Sequence[tuple[str, str]]
    ) -> bool:
        """Refuses a request without a ballot if this voter has promised a ballot for one of its entries.

        Applies only to requests that ask for this check (`has_no_ballot`). Returns True if the request was refused.
        """
        if not quorum_wire.has_no_ballot(request.number):
            return False
        highest = max((self._promises.of(EntryKey(shard.system, *name)) for name in names), default=NO_BALLOT)
        if highest > NO_BALLOT:
            self._refuse(peer, request, highest)
        return highest > NO_BALLOT

    def _refuse(self, peer: str, request: quorum_wire.Request, ballot: Ballot) -> None:
        body = body_of(ReplicaTable(), quorum_wire.REFUSED.write, quorum_wire.Refused(request.number, ballot))
        self._kernel.send_body(peer, wire.Kind.REFUSED, body)

    def _may_confirm_removal(self, peer: str, confirm: quorum_wire.Confirm) -> bool:
        """Returns whether a request may be confirmed now. Only the removal of a voter has to wait.

        It waits until this node has all events of the requesting peer, so that no write is lost with the removed voter.
        The first call starts fetching them (`voter_handoff`).
        """
        is_removal = any(claim.name == REMOVAL_KEY[1:] for claim in confirm.claims)
        return not is_removal or self._handoff.has_all_of(peer, confirm.number)

    def _promise(self, peer: str, shard: Shard, read: quorum_wire.Read, ballot: Ballot) -> bool:
        """Promises a ballot and returns True, or sends REFUSED with the higher promised ballot and returns False.

        The promise is on disk before any response leaves.
        """
        promised = self._promises.promise(EntryKey(shard.system, *read.name), ballot)
        if promised == ballot:
            return True
        self._refuse(peer, read, promised)
        return False

    def _accept(self, peer: str, shard: Shard, confirm: quorum_wire.Confirm) -> None:
        """Sends ACCEPTED, listing the written entries for which this voter has promised a higher ballot."""
        refused = tuple(
            index
            for index, claim in enumerate(confirm.claims)
            if self._promises.of(EntryKey(shard.system, *claim.name)) > claim.ballot
        )
        body = body_of(ReplicaTable(), quorum_wire.ACCEPTED.write, quorum_wire.Accepted(confirm.number, refused))
        self._kernel.send_body(peer, wire.Kind.ACCEPTED, body)

    def _send_entry(self, peer: str, shard: Shard, read: quorum_wire.Read) -> None:
        """Sends the entry's events that the requester lacks, followed by the set of events applied here (HAS).

        Sends nothing if the requester is too far behind (`can_repair`). It repeats its request while anti-entropy
        repairs or transfers the shard.
        """
        if not can_repair(shard, read.name, read.applied):
            return
        numbers = requested_entries(shard, read.name, shard.applied.difference(read.applied))
        messages: list[bytes] = []
        events = CausalContext(shard.table)
        if numbers:
            messages, events = entry_messages(
                shard, read.applied, numbers, options=self._kernel.options, clock=self._kernel.systems.clock.time
            )
        for message in messages:
            self._kernel.send(peer, message)
        body = body_of(
            shard.table, quorum_wire.HAS.write, quorum_wire.Has(shard.number, read.number, shard.applied, events)
        )
        self._kernel.send_body(peer, wire.Kind.HAS, body, shard.system)
