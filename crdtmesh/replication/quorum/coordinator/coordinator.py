"""Coordinates quorum writes and reads: sends requests to voters, counts their responses, and reports timeouts.

This module has the reads and the Paxos prepare phase. `writes` has the writes, and follows the same rules.

Reads. A quorum read asks voters for the entry's events that this node has not applied, and joins them. It then sends
each voter the events that the voter lacked (write-back) and waits for confirmation, as a write does. Every voter that
was counted therefore has the state that the read returns.

Widening. At first a request goes only to as many linked voters as the level needs. Voters that were slow recently are
chosen last. After `HEDGE_NS` the other voters are asked too (a hedged request). After a fifth of the timeout, or two
seconds at most, the request is *widened*: it is resent to all voters until they respond. A voter that lacks the events
of a widened write reports that, and the coordinator sends it the entries. A read is repeated at doubling intervals.

Ballots. A write under a ballot carries a *claim* for each entry: the entry's name and the ballot. A voter accepts the
claim unless it has promised a higher ballot. `prepare` asks a majority to promise a ballot. After the first refusal it
retries at once with a higher ballot. After later refusals it backs off for a random time, so that two nodes do not
preempt each other forever.

Counting. Only responses from nodes on the current voter list are counted, and each voter is counted once. A voter is
identified by the authenticated name of its link. This node is included if it counts toward quorum and has the events on
disk. If the list changes, all requests are sent again, because responses under two different lists do not form a
majority.
"""

from collections.abc import Collection, Hashable
from random import Random
from typing import Final

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.replication.agreement.ballots import NO_BALLOT, Ballot
from crdtmesh.replication.agreement.promises import Promises
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.levels import MAJORITY, Level
from crdtmesh.replication.outputs import Committed, EntryKey, LevelTimeout, ReadAt
from crdtmesh.replication.quorum import messages as quorum_wire
from crdtmesh.replication.quorum.catch_up.recovery import Recovery
from crdtmesh.replication.quorum.coordinator.ballot_selection import BallotSelection
from crdtmesh.replication.quorum.coordinator.request_sender import RequestSender
from crdtmesh.replication.quorum.coordinator.requests import (
    HEDGE_NS,
    WIDEN_NS_MAX,
    WIDEN_PART,
    Batch,
    QuorumRead,
    RequestNumbers,
    Waiter,
    count,
)
from crdtmesh.replication.quorum.coordinator.voter_selection import VoterSelection
from crdtmesh.replication.quorum.coordinator.write_back import applied_at, stale_peers
from crdtmesh.replication.quorum.coordinator.writes import QuorumWrites
from crdtmesh.replication.quorum.voter_lists import VoterLists, needed_of
from crdtmesh.replication.quorum.voter_registrations import VoterRegistrations
from crdtmesh.replication.state.entries.events import EntryName
from crdtmesh.replication.state.entries.keyspace import shard_number
from crdtmesh.replication.state.shards.shard import Shard
from crdtmesh.replication.task_kinds import FlushStep, Timer

# Delay before a read is repeated after the voter list has changed. The change takes about 30 ms to reach all voters.
# Until then, a voter that does not know the request's system may drop the request.
LIST_PROPAGATION_NS: Final = 100_000_000


class Coordinator:
    """Runs the quorum writes and reads of this node.

    Args:
        recovery: decides whether this node counts toward quorum.
        registrations: provides the hash that identifies the current voter list.
        promises: the ballots that this node has promised as a voter.
        rng: for the backoff under ballot contention, and for the first request number.

    Attributes:
        writes: waits for the voters to confirm writes, including the write-backs of reads.
        behind_ms: for each voter, how far its wall clock was behind this node's. Voters report their clocks when they
            respond to a read of a key prefix.
    """

    def __init__(
        self,
        kernel: Kernel,
        voters: VoterLists,
        recovery: Recovery,
        registrations: VoterRegistrations,
        promises: Promises,
        *,
        rng: Random,
    ) -> None:
        self._kernel = kernel
        self._registrations = registrations
        self._voters = voters
        self._recovery = recovery
        self._ballots = BallotSelection(kernel, voters, promises, rng=rng)
        self._numbers = RequestNumbers(registrations.configuration_id, rng)
        self._reads: dict[int, QuorumRead] = {}
        self.behind_ms: dict[str, int] = {}
        self._choice = VoterSelection(kernel, voters, recovery)
        self._sender = RequestSender(kernel)
        self.writes: Final = QuorumWrites(kernel, voters, recovery, self._choice, self._ballots, self._numbers)

    # --- commands

    def prepare(
        self, ticket: Hashable, key: EntryKey, ballot: Ballot | None, *, above: Ballot, timeout_ns: int, now_ns: int
    ) -> None:
        """Asks a majority to promise a ballot, and joins their states of the entry; see `Replica.prepare`.

        If `ballot` is None, this is a plain quorum read, unless this node or a voter has already promised a ballot for
        the entry.
        """
        if ballot is not None or self._ballots.has_promised(key):
            ballot = self._ballots.first(key, ballot or NO_BALLOT, above)
        ballot = ballot or NO_BALLOT
        self.read(ticket, key, level=MAJORITY, timeout_ns=timeout_ns, now_ns=now_ns, ballot=ballot)

    def read(  # noqa: PLR0913 - options by name
        self,
        ticket: Hashable,
        key: EntryKey,
        *,
        level: Level,
        timeout_ns: int,
        now_ns: int,
        shows_value: bool = True,
        shard: int | None = None,
        ballot: Ballot | None = None,
        needs_clocks: bool = False,
    ) -> None:
        """Joins the states of an entry from enough voters for the level, and writes the result back to them.

        If the key's type is empty, all entries of the shard with that key prefix are read. With a ballot, the read is a
        Paxos prepare, and nothing is written back. With `NO_BALLOT` it starts as a plain read, and becomes a prepare if
        a voter has already promised a ballot for the entry. With `needs_clocks`, a prefix read also renews `behind_ms`.
        """
        has_no_ballot = ballot == NO_BALLOT
        self._choice.track(key.system)
        read = QuorumRead(
            self._numbers.next(has_no_ballot=has_no_ballot),
            key,
            shard_number(key.key, self._kernel.systems.shards) if shard is None else shard,
            ticket=ticket,
            level=level,
            deadline_ns=now_ns + timeout_ns,
            shows_value=shows_value,
        )
        if needs_clocks:
            read.awaited_clocks.update(self._voters.of(key.system))
        read.wait(min(timeout_ns // WIDEN_PART, WIDEN_NS_MAX), now_ns=now_ns)
        if key.type_name:  # the response for a key prefix may be large
            read.hedge_ns = now_ns + HEDGE_NS
        read.ballot, read.has_no_ballot = None if has_no_ballot else ballot, has_no_ballot
        self._register(read)
        self._ask_for_entry(read)
        self._check_responses(read)

    def withdraw(self, tickets: Collection[Hashable]) -> None:
        """Ends the open reads with these tickets, without an event. Complexity: O(open reads)."""
        for read in [read for read in self._reads.values() if read.ticket in tickets]:
            del self._reads[read.number]
            self._kernel.timers.cancel((Timer.LEVEL, read.number))

    def next_number(self) -> int:
        """Returns an unused request number. It embeds the hash of the current voter list, which voters check."""
        return self._numbers.next()

    # --- responses from voters

    def on_refused(self, peer: str, refused: quorum_wire.Refused) -> None:
        """Handles REFUSED: a voter has promised a higher ballot. A refused read is retried above that ballot.

        Voters also use this message to report their wall clock when a key prefix is read. It then refuses nothing.
        """
        self._choice.answered(peer)
        self.writes.on_refused(peer, refused.number)
        read = self._reads.get(refused.number)
        if read is None or peer not in read.asked:
            return
        if not read.key.type_name:
            self.behind_ms[peer] = self._kernel.wall_ms - refused.ballot.counter
            read.awaited_clocks.discard(peer)
            self._check_responses(read)
            return
        if read.ballot.preempts(refused.ballot) if read.ballot else not read.has_no_ballot:
            return
        # Promises of the refused ballot do not apply to the next ballot, so the retry is a new request.
        del self._reads[read.number]
        read.begin_again(self._numbers.next())
        read.refusals += 1
        is_first = read.refusals == 1
        read.ballot = self._ballots.above(read.key, refused.ballot, is_asked=is_first)
        self._register(read)
        if is_first:
            self._ask_for_entry(read)
        else:
            read.resume_ns = 0
            self._at(0, read.number)

    def on_has(self, peer: str, shard: Shard, has: quorum_wire.Has) -> None:
        """Handles HAS, the end of a voter's response to a quorum read: records which events the voter has applied.

        The message is ignored unless this node has applied the entry's events, which the voter sent just before it.
        """
        self._choice.answered(peer)
        read = self._reads.get(has.number)
        if read is None or peer not in read.asked or not has.events.issubset(shard.applied):
            return
        read.responses[peer] = has.applied
        self._check_responses(read)

    # --- peers

    def peer_up(self, peer: str) -> None:
        """Handles a new link: sends out the open requests that still need more voters."""
        self.writes.peer_up()
        for read in self._reads.values():
            self._ask_for_entry(read)

    def peer_down(self, peer: str) -> None:
        """Sends a lost peer's open requests to other voters. Responses that the peer has already sent still count."""
        self._choice.answered(peer)
        self.writes.peer_down(peer)
        for read in self._reads.values():
            read.asked.pop(peer, None)
            self._ask_for_entry(read)

    # --- driving the core

    def follow(self) -> None:
        """Restarts all open requests if the voter list has changed. Complexity: O(1) if it has not."""
        if self._numbers.configuration_id == self._registrations.configuration_id:
            return
        self._numbers.configuration_id = self._registrations.configuration_id
        self.writes.begin_again()
        reads, self._reads = self._reads, {}
        for read in reads.values():
            read.begin_again(self._numbers.next(has_no_ballot=read.ballot is None and read.has_no_ballot))
            read.wait(LIST_PROPAGATION_NS, now_ns=self._kernel.now_ns)
            self._register(read)
            self._ask_for_entry(read)

    def flush(self) -> None:
        """Sends the quorum writes collected since the last call, and recounts responses if the voters have changed."""
        if self._choice.tracks_too_many:
            self._choice.track_only(self.writes.systems() | {read.key.system for read in self._reads.values()})
        if self.writes.flush() or self._reads:
            self._follow_voters()

    def on_due(self, number: int, *, now_ns: int) -> None:
        """Sends a slow request to all voters that have not responded, and times out its overdue calls."""
        read = self._reads.get(number)
        if read is None:
            self.writes.on_due(number, now_ns)
        else:
            self._tick_read(read, now_ns)
            if number in self._reads:
                self._at(read.due_ns, number)

    # --- quorum reads

    def _register(self, read: QuorumRead) -> None:
        self._reads[read.number] = read
        # The voters may have changed while no request was open, so the next flush must check them.
        self._kernel.due.add(FlushStep.COORDINATOR)
        self._at(read.due_ns, read.number)

    def _ask_for_entry(self, read: QuorumRead) -> None:
        if read.resume_ns is not None:
            return
        key = read.key
        waiter = Waiter(read.ticket, read.level, read.deadline_ns, Committed(read.ticket))
        done = dict.fromkeys(read.answered)
        peers = self._choice.peers(key.system, [waiter], read.asked, done, is_wide=read.is_wide)
        for peer in peers:
            self._sender.read(peer, read)

    def _check_responses(self, read: QuorumRead) -> None:
        """Moves a read to its next phase once enough voters have sent their states.

        A read without a ballot then repairs the stale voters (write-back). A Paxos prepare is complete.
        """
        if read.resume_ns is not None:
            return
        voters = self._voters.of(read.key.system)
        own = self._recovery.counts(read.key.system)
        if count(read.answered, voters) + own >= needed_of(read.level, voters, self._kernel):
            del self._reads[read.number]
            self._kernel.timers.cancel((Timer.LEVEL, read.number))
            if read.ballot is None:
                self._write_back(read)
                return
            # A prepare needs no write-back, because its caller writes the value again under the new ballot. The result
            # waits until this node's own promise is on disk.
            self._kernel.answer_settled(ReadAt(read.ticket, False, None, 0, read.ballot))

    def _write_back(self, read: QuorumRead) -> None:
        """Captures the entry's current value, and returns it to the caller once the stale voters have been repaired."""
        key = read.key
        shard = self._kernel.systems.find(key.system, read.shard)
        event: Committed | ReadAt = Committed(read.ticket)
        if read.shows_value:
            entry = self._kernel.systems.read(key)
            event = (
                ReadAt(read.ticket, False, None, 0, key=key)
                if entry is None
                else ReadAt(read.ticket, True, entry.copied(), entry.version, key=key)
            )
        if shard is None:
            # No voter has an event of this system, so there is nothing to wait for.
            self._kernel.answer(event)
            return
        widen_ns = min(read.again_ns, read.deadline_ns)
        number = self._numbers.next(has_no_ballot=read.has_no_ballot)
        batch = Batch(number, shard, CausalContext(shard.table), now_ns=self._kernel.now_ns, widen_ns=widen_ns)
        claims = (quorum_wire.Claim(EntryName(*key[1:]), NO_BALLOT),) if read.has_no_ballot else ()
        batch.claims.update(dict.fromkeys(claims))
        stale = stale_peers(read, shard)
        for events, _ in stale.values():
            batch.events.update(events)
        batch.acks = {peer: None for peer in read.responses if peer not in stale}
        self.writes.add(batch, Waiter(read.ticket, read.level, read.deadline_ns, event, claims), widen_ns)
        for peer, (_, numbers) in stale.items():
            self._sender.send_entries(peer, shard, applied_at(read, peer, shard), numbers)
            self._sender.confirm(peer, batch)
        self.writes.begin(batch)

    def _resume(self, read: QuorumRead, now_ns: int) -> None:
        """Backs off for a random time after a repeated refusal, then retries with a higher ballot."""
        if read.resume_ns == 0:
            read.resume_ns = now_ns + self._ballots.pause_ns(read)
            self._at(read.resume_ns, read.number)
        elif read.resume_ns is not None and read.resume_ns <= now_ns and read.ballot is not None:
            read.resume_ns = None
            read.ballot = self._ballots.above(read.key, read.ballot)
            self._ask_for_entry(read)

    def _tick_read(self, read: QuorumRead, now_ns: int) -> None:
        self._resume(read, now_ns)
        if read.again_ns <= now_ns:
            read.hedge_ns, read.is_wide = None, True
            read.wait(2 * read.patience_ns, now_ns=now_ns)
            late = [peer for peer in read.asked if peer not in read.answered]
            self._choice.late(late)
            for peer in late:
                self._sender.read(peer, read)
            self._ask_for_entry(read)
        elif read.hedge_ns is not None and read.hedge_ns <= now_ns:
            read.hedge_ns, read.is_wide = None, True
            self._choice.late([peer for peer in read.asked if peer not in read.answered])
            self._ask_for_entry(read)
        if read.deadline_ns <= now_ns:
            del self._reads[read.number]
            voters = self._voters.of(read.key.system)
            acks = count(read.answered, voters) + self._recovery.counts(read.key.system)
            needs = needed_of(read.level, voters, self._kernel)
            self._kernel.answer(LevelTimeout(read.ticket, acks, needs))

    # --- helpers

    def _follow_voters(self) -> None:
        """Rechecks the open requests if the voters have changed, or this node has gained or lost its own vote."""
        if self._choice.have_voters_changed():
            self.writes.recount()
            for read in list(self._reads.values()):
                self._ask_for_entry(read)
                self._check_responses(read)

    def _at(self, due_ns: int, number: int) -> None:
        self._kernel.timers.arm_by((Timer.LEVEL, number), due_ns)
