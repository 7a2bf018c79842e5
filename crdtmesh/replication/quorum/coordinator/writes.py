"""Quorum writes: asks voters to confirm that they have events on disk, and counts their confirmations.

The writes to a shard in one flush share a *batch*, which sends each voter one request for all of their events. A write
under a ballot carries a *claim* for each entry: the entry's name and the ballot. `coordinator` explains which voters
are asked and counted.
"""

from collections.abc import Hashable

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.replication.agreement.ballots import NO_BALLOT
from crdtmesh.replication.anti_entropy.read_repair import owners_of
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.levels import Level
from crdtmesh.replication.log.commit_barrier import OwnCopy
from crdtmesh.replication.outputs import CommitFailed, Committed, LevelTimeout
from crdtmesh.replication.quorum import messages as quorum_wire
from crdtmesh.replication.quorum.catch_up.recovery import Recovery
from crdtmesh.replication.quorum.coordinator.ballot_selection import BallotSelection
from crdtmesh.replication.quorum.coordinator.request_sender import RequestSender
from crdtmesh.replication.quorum.coordinator.requests import (
    ASK_AGAIN_NS,
    WIDEN_NS_MAX,
    WIDEN_PART,
    Batch,
    RequestNumbers,
    Waiter,
)
from crdtmesh.replication.quorum.coordinator.voter_selection import VoterSelection
from crdtmesh.replication.quorum.voter_lists import VoterLists, needed_of
from crdtmesh.replication.state.shards.shard import Shard
from crdtmesh.replication.task_kinds import FlushStep, Timer


class QuorumWrites:
    """The writes of this node that wait for a consistency level.

    Args:
        recovery: decides whether this node counts toward quorum.
        choice: chooses the voters to ask.
        ballots: checks writes against the ballots that this node has promised.
    """

    def __init__(
        self,
        kernel: Kernel,
        voters: VoterLists,
        recovery: Recovery,
        choice: VoterSelection,
        ballots: BallotSelection,
        numbers: RequestNumbers,
    ) -> None:
        self._kernel = kernel
        self._voters = voters
        self._recovery = recovery
        self._choice = choice
        self._ballots = ballots
        self._numbers = numbers
        self._sender = RequestSender(kernel)
        # The batches that the next flush will send. Writes share a batch if they agree in three things: their shard,
        # whether they name ballots, and whether these ballots are `NO_BALLOT`.
        self._open: dict[tuple[Shard, bool, bool], Batch] = {}
        # The batches in flight, by request number.
        self._batches: dict[int, Batch] = {}

    def write(
        self,
        ticket: Hashable,
        shard: Shard,
        events: CausalContext,
        *,
        level: Level,
        timeout_ns: int,
        now_ns: int,
        claims: tuple[quorum_wire.Claim, ...] = (),
    ) -> None:
        """Starts a quorum write, which completes when enough voters for the level have the events on disk.

        `claims` name the ballot under which each entry was written. Voters that have promised a higher ballot do not
        count.
        """
        self._choice.track(shard.system)
        widen_ns = now_ns + min(timeout_ns // WIDEN_PART, WIDEN_NS_MAX)
        has_no_ballot = bool(claims) and claims[0].ballot == NO_BALLOT
        kind = shard, bool(claims), has_no_ballot
        batch = self._open.get(kind)
        if batch is None:
            number = self._numbers.next(has_no_ballot=has_no_ballot)
            batch = Batch(number, shard, CausalContext(shard.table), now_ns=now_ns, widen_ns=widen_ns)
            self._open[kind] = batch
        batch.events.update(events)
        batch.claims.update(dict.fromkeys(claims))
        self._kernel.due.add(FlushStep.COORDINATOR)
        self.add(batch, Waiter(ticket, level, now_ns + timeout_ns, Committed(ticket), claims), widen_ns)

    def systems(self) -> set[str]:
        """Returns the systems that have open writes."""
        return {batch.shard.system for batch in (*self._open.values(), *self._batches.values())}

    # --- responses from voters

    def on_confirmed(self, peer: str, number: int) -> None:
        """Handles CONFIRMED: a voter has the batch of writes with this request number on disk."""
        self._choice.answered(peer)
        batch = self._batches.get(number)
        if batch is not None and peer in batch.asked:
            batch.acks[peer] = None
            self._complete_ready(batch)

    def on_accepted(self, peer: str, accepted: quorum_wire.Accepted) -> None:
        """Handles ACCEPTED: a voter has a batch's events on disk, and lists the writes whose ballots it refuses."""
        self._choice.answered(peer)
        batch = self._batches.get(accepted.number)
        if batch is None or peer not in batch.asked or not batch.claims:
            return
        batch.acks[peer] = None
        claims = list(batch.claims)
        for index in accepted.refused:
            if index < len(claims):
                batch.refused.setdefault(claims[index], {})[peer] = None
        if accepted.refused:
            self._ask_all(batch)
        self._complete_ready(batch)

    def on_refused(self, peer: str, number: int) -> None:
        """Handles a voter's refusal of writes without a ballot. Resends them as ACCEPT, to learn which it refuses."""
        batch = self._batches.get(number)
        if batch is not None and peer in batch.asked and batch.has_no_ballot:
            self._sender.confirm(peer, batch, is_refused=True)

    def on_lacks(self, peer: str, shard: Shard, lacks: quorum_wire.Lacks) -> None:
        """Handles LACKS: sends the written entries to a voter that cannot confirm a write because it lacks events.

        A voter that needs a transfer of the whole shard cannot confirm soon, so all other voters are asked at once.
        """
        batch = self._batches.get(lacks.number)
        if batch is not None and batch.shard is shard and peer in batch.asked and peer not in batch.acks:
            missing = batch.events.difference(lacks.applied)
            self._sender.send_entries(peer, shard, lacks.applied, owners_of(shard, missing))
            if not shard.reaches(lacks.applied):
                self._choice.late([peer])
                self._ask(batch, is_wide=True)

    # --- the disk, the peers and the voter list

    def own_committed(self, number: int) -> None:
        """Records that the batch of quorum writes with this request number is on this node's disk."""
        batch = self._batches.get(number)
        if batch is not None:
            batch.is_own_done = True
            self._ballots.apply_own_promises(batch)
            if batch.refused:
                self._ask_all(batch)
            self._complete_ready(batch)

    def own_failed(self, number: int, reason: str) -> None:
        """Fails all calls of a batch of quorum writes, because it could not be written to this node's disk."""
        batch = self._batches.pop(number, None)
        for waiter in batch.waiters if batch is not None else ():
            self._kernel.answer(CommitFailed(waiter.ticket, reason))

    def peer_up(self) -> None:
        """Handles a new link: sends out the writes that still need more voters."""
        for batch in self._batches.values():
            self._ask(batch)

    def peer_down(self, peer: str) -> None:
        """Asks other voters in place of a peer whose link is down."""
        for batch in self._batches.values():
            batch.asked.pop(peer, None)
            self._ask(batch)
            self._recount_when_patience_ends(batch)

    def end_claims(self) -> None:
        """Ends all writes under a ballot with `LevelTimeout`, because this node is joining another mesh."""
        batches = (*self._open.values(), *self._batches.values())
        self._open = {kind: batch for kind, batch in self._open.items() if not batch.claims}
        self._batches = {number: batch for number, batch in self._batches.items() if not batch.claims}
        for waiter in (waiter for batch in batches if batch.claims for waiter in batch.waiters):
            self._kernel.answer(LevelTimeout(waiter.ticket, 0, 1))

    def begin_again(self) -> None:
        """Restarts all writes under new request numbers, because the voter list has changed."""
        for batch in self._open.values():
            batch.number = self._numbers.next(has_no_ballot=batch.has_no_ballot)
            self._at(batch.widen_ns or 0, batch.number)
        batches, self._batches = self._batches, {}
        for batch in batches.values():
            batch.begin_again(self._numbers.next(has_no_ballot=batch.has_no_ballot))
            self.begin(batch)

    def recount(self) -> None:
        """Asks any voters that are now needed, and completes the writes that have enough confirmations."""
        for batch in list(self._batches.values()):
            self._ask(batch)
            self._complete_ready(batch)

    # --- driving the core

    def flush(self) -> bool:
        """Sends the writes collected since the last call. Returns True if any write is in flight."""
        if self._open:
            fresh, self._open = self._open, {}
            for batch in fresh.values():
                self.begin(batch)
        return bool(self._batches)

    def on_due(self, number: int, now_ns: int) -> None:
        """Sends a slow batch of writes to all voters that have not confirmed it, and times out its overdue calls."""
        batch = self._batches.get(number)
        if batch is not None:
            self._tick_batch(batch, now_ns)
            if batch.waiters:
                self._at(batch.due_ns, number)
                if now_ns < batch.patient_until_ns:
                    self._recount_when_patience_ends(batch)

    # --- batches

    def add(self, batch: Batch, waiter: Waiter, widen_ns: int) -> None:
        """Makes a call wait for a batch. If the batch is unconfirmed at `widen_ns`, it is sent to all voters."""
        batch.waiters.append(waiter)
        batch.widen_ns = min(batch.widen_ns or widen_ns, widen_ns)
        self._at(min(widen_ns, batch.hedge_ns or widen_ns), batch.number)
        self._at(waiter.deadline_ns, batch.number)

    def begin(self, batch: Batch) -> None:
        """Sends a batch to the voters, and waits for this node's disk. At least one call must wait for the batch."""
        self._batches[batch.number] = batch
        # Arm the timer, because the batch may have a new number, or its timer may have fired before it was registered.
        self._at(batch.due_ns, batch.number)
        self._ask(batch)
        if batch.is_own_done or self._kernel.is_settled:
            # A batch that is restarted under a new voter list is checked against this node's promises again, because
            # the node may have promised a higher ballot meanwhile.
            self.own_committed(batch.number)
        else:
            self._kernel.wait(OwnCopy(batch.number))

    def _ask(self, batch: Batch, *, is_wide: bool = False) -> None:
        """Asks further voters to confirm a batch: as many as its level needs, or all if the first were too slow."""
        is_wide = is_wide or batch.widen_ns is None
        peers = self._choice.peers(batch.shard.system, batch.waiters, batch.asked, batch.acks, is_wide=is_wide)
        for peer in peers:
            self._sender.confirm(peer, batch)

    def _ask_all(self, batch: Batch) -> None:
        """Asks all voters after a refusal, because the voters that were asked so far cannot decide the write."""
        batch.widen_ns = None
        self._ask(batch)

    def _recount_when_patience_ends(self, batch: Batch) -> None:
        """Arms the timer of a refused batch for the time from which unreachable voters are no longer awaited."""
        if batch.refused:
            self._at(batch.patient_until_ns, batch.number)

    def _complete_ready(self, batch: Batch) -> None:
        """Completes the calls that enough voters have confirmed, and fails those that a higher ballot has preempted.

        No call completes before the events are on this node's disk, because its result may depend on local state that
        is not stored yet.
        """
        if not batch.is_own_done:
            return
        voters = self._voters.of(batch.shard.system)
        acks = batch.counted(voters, own_counts=self._recovery.counts(batch.shard.system))
        waiting = []
        for waiter in batch.waiters:
            needs, refusals = needed_of(waiter.level, voters, self._kernel), batch.refusals(waiter.claims, voters)
            if acks - refusals >= needs:
                self._kernel.answer(waiter.event)
            elif refusals and len(voters) - refusals - batch.unreachable(voters, self._kernel) < needs:
                self._kernel.answer(LevelTimeout(waiter.ticket, acks - refusals, needs, is_preempted=True))
            else:
                waiting.append(waiter)
        batch.waiters = waiting
        if not waiting:
            self._batches.pop(batch.number, None)
            self._kernel.timers.cancel((Timer.LEVEL, batch.number))

    def _tick_batch(self, batch: Batch, now_ns: int) -> None:
        if (batch.again_ns if batch.widen_ns is None else batch.widen_ns) <= now_ns:
            batch.hedge_ns = batch.widen_ns = None
            batch.again_ns = now_ns + ASK_AGAIN_NS
            late = [peer for peer in batch.asked if peer not in batch.acks]
            self._choice.late(late)
            for peer in late:
                self._sender.confirm(peer, batch)
            self._ask(batch)
        elif batch.hedge_ns is not None and batch.hedge_ns <= now_ns:
            batch.hedge_ns = None
            if late := [peer for peer in batch.asked if peer not in batch.acks]:
                self._choice.late(late)
                self._ask(batch, is_wide=True)
        if batch.refused:
            self._complete_ready(batch)
        voters = self._voters.of(batch.shard.system)
        acks = batch.counted(voters, own_counts=self._recovery.counts(batch.shard.system))
        for waiter in [waiter for waiter in batch.waiters if waiter.deadline_ns <= now_ns]:
            batch.waiters.remove(waiter)
            counted = acks - batch.refusals(waiter.claims, voters)
            self._kernel.answer(LevelTimeout(waiter.ticket, counted, needed_of(waiter.level, voters, self._kernel)))
        if not batch.waiters:
            self._batches.pop(batch.number, None)

    def _at(self, due_ns: int, number: int) -> None:
        self._kernel.timers.arm_by((Timer.LEVEL, number), due_ns)
