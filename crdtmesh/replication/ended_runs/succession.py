"""Succession: decides which ended runs this run may fold into its own counter totals (`crdts.counters.folding`).

A run claims the earlier runs of its disk. Each member confirms the claim once it computes the same digest (`claims`).
After all members have confirmed, the run seals (`ledger`) and folds the old ones. Updates never wait for that. The
rules are:

- *Complete.* The digest covers the predecessors' events. Otherwise the heir could fold an old total, and the newer
  total would count again when it arrives.
- *One heir.* The digest leaves out runs that a rival claims. Otherwise two copies of a disk would both fold them.
- *All members* confirm, including non-voters, because any of them may have the newest total.
- *Lag.* A run is folded only `LAG_STARTS` starts after it ended. A snapshot of a running node looks like a power cut,
  and the original may still return with a newer total.
- *Seals first.* A run is folded only after all members have its seal. The heir claims the run again as settled, and a
  member confirms that only with the seal. Otherwise a member could admit the original, and then receive the fold.
- *No unsent folds.* A node with other members folds only while it has a link, and not if it lacks a fold that a recent
  predecessor has recorded. Otherwise the original and its snapshot could both fold an old run.

A disk that these rules cannot protect is refused (`admission`).

A node that leaves offers its runs to the member with the smallest name. Their lag counts the runs that this heir claims
after them: its own, and those of further nodes that leave. The runs of a removed node stay unclaimed, because it may
return with more events.
"""

import contextlib
from collections.abc import Collection, Mapping, Sequence
from typing import Final, NamedTuple

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.ended_runs import claims as records
from crdtmesh.replication.ended_runs.claims import CLAIMS_KEY, CONFIRMATIONS_KEY, LAGGING, Claim
from crdtmesh.replication.ended_runs.ledger import FoldRecord, Ledger, count_events, recording, sealing
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.offloaded_messages import OffloadedMessages
from crdtmesh.replication.options import SECOND_NS
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.quorum.bootstrap_status import SEVERAL
from crdtmesh.replication.quorum.quorum import Quorum
from crdtmesh.replication.task_kinds import FlushStep, Timer
from crdtmesh.replication.update import Update
from crdtmesh.replication.updates import Updates

LAG_STARTS: Final = 32
"""A run is folded by the 32nd start after it, at the earliest: a month for a machine that is switched off every night.

A counter has up to this many totals for each node, or twice as many while a peer that was linked has not joined. The
lag does not depend on clocks or on the number of members.
"""

# A node that knows no other member may be an image from before the others joined, whose network is not up yet. If it
# folded, it would be refused instead of merged. It therefore waits this long, unless a quarter of the lag is overdue.
_ALONE_WAIT_NS: Final = 600 * SECOND_NS

# Digests of other members' claims that one check computes. Each takes about a millisecond for each system.
_DIGESTS_PER_CHECK_MAX: Final = 4

# Pages of the ledger that one check reads. A new node of an old mesh receives hundreds at once.
_PAGES_PER_CHECK_MAX: Final = 16

# The time between checks doubles from the first to the second value while neither the records nor the links change.
_CHECK_NS_MIN: Final = SECOND_NS // 20
_CHECK_NS_MAX: Final = 5 * SECOND_NS

# Limit on the predecessors in one claim, and in the claims of all members, at 16 bytes each. The oldest are dropped, so
# a counter keeps an extra total if a node does not update it for this many runs.
_RUNS_MAX: Final = 512
_ALL_RUNS_MAX: Final = 8_192

_Confirmations = Mapping[str, tuple[bytes, ...]]

# How long a catch-up waits for a linked peer to list its events. A voter that recovers a lost disk does not list them.
_LISTING_WAIT_NS: Final = 10_000_000_000


class CatchUp(NamedTuple):
    """A catch-up round of the lease, and the time by which the peers must have listed their events."""

    round_number: int
    listed_by_ns: int


class Succession:
    """Writes this run's claim, confirms the claims of other runs, and permits folding.

    Attributes:
        removed: non-voters that an operator has removed, but that are still on the list of non-voters.
        is_confirmed: whether this run has been permitted to fold.
    """

    def __init__(self, kernel: Kernel, updates: Updates, quorum: Quorum, offloaded: OffloadedMessages) -> None:
        self._kernel: Final = kernel
        self.systems: Final = kernel.systems
        self.node: Final = kernel.node
        self.ledger: Final = Ledger(kernel.systems)
        self._updates: Final = updates
        self._quorum: Final = quorum
        self._offloaded: Final = offloaded
        self.removed: frozenset[str] = frozenset()
        self.is_confirmed = False
        self._earlier: Sequence[bytes] = ()
        self._lag = LAG_STARTS
        self._began_ns = kernel.now_ns
        self._has_left = False
        # The runs that the members' confirmations permit folding, and the uncontested predecessors within the lag.
        self._foldable: frozenset[bytes] = frozenset()
        self._recent: frozenset[bytes] = frozenset()
        self._paused_for: set[str] = set()
        self._is_stopped = False
        self._own_record: tuple[EntryKey, FoldRecord] | None = None
        self._digests_computed = 0
        self._pause_ns = _CHECK_NS_MIN
        # The inputs of the last check, and whether a digest may still change with the events that arrive.
        self._inputs: object = None
        self._is_waiting = False

    def begin(self, earlier: Sequence[bytes], *, lag: int = LAG_STARTS) -> None:
        """Starts a run. `earlier` has the replica ids of the last runs on this disk, oldest first."""
        self._earlier = earlier
        self._lag = lag
        self._began_ns = self._kernel.now_ns
        self.is_confirmed = self._is_stopped = False
        self._foldable = self._recent = frozenset()
        self._own_record = None
        self.ledger.refresh()
        self.wake()

    def own_runs(self) -> list[bytes]:
        """Returns the replica ids of this disk's last runs, ending with the current run."""
        return [*self._earlier, self.systems.clock.replica_id]

    def wake(self) -> None:
        """Schedules a check, because the members or the links have changed."""
        self._inputs = None
        self._pause_ns = _CHECK_NS_MIN
        self._permit()
        self._kernel.timers.arm_by((Timer.SUCCESSION, None), self._kernel.now_ns)

    def leave(self) -> None:
        """Offers this run and its predecessors to the remaining members. It must not update counters afterwards."""
        self._has_left = True
        self.stop_folding()
        own = records.read_claims(self.systems).get(self.systems.clock.replica_id) or self._empty_claim()
        self._write(CLAIMS_KEY, [records.writing(own._replace(digest=b""))])
        self.flush()  # the heir's folds conflict with those of a copy of this disk, as this node's would

    @property
    def has_left(self) -> bool:
        """Whether `leave` has been called."""
        return self._has_left

    def flush(self) -> None:
        """Records in the ledger that the open commit has a fold."""
        run = self.systems.clock.replica_id
        events = count_events(run, self.systems)
        if self._own_record is None:
            self.ledger.refresh()
            number = self.ledger.last_number(self.node) + 1
            page, record = self.ledger.open_page(), FoldRecord(run, self.node, number, number, events)
        else:
            page, record = self._own_record
            record = record._replace(last=record.last + 1, events=events)
        self._own_record = page, record
        self._write(page, [recording(record)])

    # --- for `admission`

    @property
    def has_links(self) -> bool:
        """Whether a link is up and admitted."""
        return bool(self._kernel.outbox.peers)

    @property
    def has_mesh(self) -> bool:
        """Whether this node has other members, or its mesh has had several voters."""
        return not self._is_alone() or self._quorum.bootstrap.status().step == SEVERAL

    def begin_catch_up(self) -> CatchUp:
        """Starts to fetch the events that the linked peers have now."""
        return CatchUp(self._quorum.lease.begin_catch_up(), self._kernel.now_ns + _LISTING_WAIT_NS)

    def is_fetching(self, catch_up: CatchUp) -> bool:
        """Returns whether a catch-up still expects events from a linked peer, and keeps it running."""
        lease = self._quorum.lease
        lease.want(self._kernel.now_ns)
        expected = lease.linked_peers() if self._kernel.now_ns < catch_up.listed_by_ns else lease.awaited_peers()
        return not lease.has_caught_up_with(catch_up.round_number, expected)

    def has_caught_up(self, catch_up: CatchUp, *, without: str) -> bool:
        """Returns whether a catch-up has fetched the events of all known nodes but one."""
        known = self.members() | self._quorum.recovery.unlisted
        return bool(known) and self._quorum.lease.has_caught_up_with(catch_up.round_number, known - {without})

    def pause_for(self, peer: str, *, is_paused: bool) -> None:
        """Pauses or resumes folding, because a new fold would not be in the records that this peer checks."""
        self._paused_for = self._paused_for | {peer} if is_paused else self._paused_for - {peer}
        self._permit()

    def is_rival(self, record: FoldRecord) -> bool:
        """Returns whether a peer's record shows a fold by another copy of this disk that is not known here."""
        known = self.ledger.folds.get(record.run)
        is_new = known is None or known.last < record.last
        return is_new and record.node == self.node and bool(self._earlier)  # an empty disk is no copy

    def stop_folding(self) -> None:
        """Ends folding for the rest of this run."""
        self._is_stopped = True
        self._permit()

    # --- for `status`

    def has_merged_conflict(self) -> bool:
        """Returns whether this disk was merged despite a conflict, through a peer that lacked the ledger."""
        ledger = self.ledger
        ledger.refresh()
        runs = self.own_runs()
        if any(run in ledger.seals and count_events(run, self.systems) > ledger.seals[run] for run in runs):
            return True
        own = [ledger.folds[run] for run in runs if run in ledger.folds]
        first = min([record.first for record in own], default=0)
        later = [record for record in ledger.folds.values() if record.node == self.node and record.last >= first]
        return any(one.conflicts_with(other) for one in own for other in later)

    def awaited(self, before_ms: int) -> list[str]:
        """Returns the unreachable members that have delayed folding here since before this wall-clock time."""
        own = records.read_claims(self.systems).get(self.systems.clock.replica_id)
        if own is None or own.since_ms >= before_ms:
            return []
        missing = self._unconfirmed(own, records.read_confirmations(self.systems))
        return sorted(missing.difference(self._kernel.outbox.peers))

    # --- claims and confirmations

    def check(self) -> None:
        """Updates this node's claim and confirmations if their inputs have changed."""
        kernel = self._kernel
        if self._has_left or kernel.read_only_reason is not None:
            return
        if not self.ledger.refresh(_PAGES_PER_CHECK_MAX):
            kernel.timers.arm_by((Timer.SUCCESSION, None), kernel.now_ns + _CHECK_NS_MIN)
            return
        members = self.members()
        entries = [self.systems.entry(key) for key in (CLAIMS_KEY, CONFIRMATIONS_KEY)]
        versions = [0 if entry is None else entry.version for entry in entries]
        is_early = kernel.now_ns < self._began_ns + _ALONE_WAIT_NS
        inputs = (members, kernel.outbox.peers, versions, is_early)
        has_changed = inputs != self._inputs
        self._inputs = inputs
        self._pause_ns = _CHECK_NS_MIN if has_changed else min(2 * self._pause_ns, _CHECK_NS_MAX)
        if has_changed or self._is_waiting:
            self._is_waiting = not self._has_full_view(members)
            claims = records.read_claims(self.systems)
            confirmations = records.read_confirmations(self.systems)
            if kernel.node in members:
                self._claim(claims, confirmations, members, is_early=is_early)
            if self._has_full_view(members):
                self._confirm(claims, confirmations, members)
        if kernel.outbox.peers or (self._is_waiting and self._earlier):
            kernel.timers.arm_by((Timer.SUCCESSION, None), kernel.now_ns + self._pause_ns)
        elif is_early and len(self._earlier) >= self._lag:
            kernel.timers.arm_by((Timer.SUCCESSION, None), self._began_ns + _ALONE_WAIT_NS)

    def is_member(self, node: str) -> bool:
        """Returns whether a node is a voter, or a non-voter that has neither left nor been removed."""
        return node in self.members()

    def members(self) -> frozenset[str]:
        """Returns the nodes for which `is_member` is true."""
        voters = self._quorum.voters
        return voters.everyone() | (voters.non_voters() - self.removed)

    def _is_alone(self) -> bool:
        return self.members() <= {self.node}

    def _permit(self) -> None:
        """Tells the counters which runs they may fold at the moment."""
        is_paused = self._is_stopped or bool(self._paused_for)
        if self._foldable and not is_paused and (self.has_links or self._is_alone()):
            self.systems.permit_folding(self._foldable, self._recent, self._on_fold)
        else:
            self.systems.permit_folding(frozenset(), frozenset(), self._on_fold)

    def _on_fold(self) -> None:
        self._kernel.due.add(FlushStep.SUCCESSION)

    def _has_full_view(self, members: frozenset[str]) -> bool:
        """Returns False if events or claims may exist that the digests of the members would not show."""
        if not members.issuperset([self.node, *self._kernel.outbox.peers]):
            return False  # a node is joining
        return self._quorum.recovery.is_reconciled and not any(map(self._offloaded.is_reading, self.systems))

    def _unconfirmed(self, claim: Claim, confirmations: _Confirmations) -> set[str]:
        return {name for name in self.members() - {claim.node} if claim.digest not in confirmations.get(name, ())}

    def _claim(
        self, claims: dict[bytes, Claim], confirmations: _Confirmations, members: frozenset[str], *, is_early: bool
    ) -> None:
        """Stores this run's claim, also in `claims`, and permits folding if all members have confirmed it."""
        stored = claims.get(self.systems.clock.replica_id)
        ended = [each for each in claims.values() if each.run in self._earlier or self._adopts(each, members)]
        if stored is None and not ended and not self._earlier:
            return
        own = stored or self._empty_claim()
        if stored is None or ended or any(run in self.ledger.seals for run in own.recent):
            self._seal_unlagged(ended, claims, confirmations)
            own = self._extended(own, ended, claims, confirmations)
        for each in ended:
            del claims[each.run]
        own = claims[own.run] = own._replace(digest=records.digest_of(own, claims, members, self.systems))
        if own != stored or ended:
            self._write(CLAIMS_KEY, [records.writing(own), *[Operation("remove", (each.run.hex(),)) for each in ended]])
        missing = self._unconfirmed(own, confirmations)
        runs = records.uncontested(own, claims)
        if not missing and self._has_full_view(members):
            self._inherit(own, runs, is_early=is_early)
        else:
            # A rival may appear after the confirmation, if this disk was set back to a time with fewer members.
            self._foldable &= runs
            self._is_waiting |= not missing.isdisjoint(self._kernel.outbox.peers)
        self._permit()

    def _inherit(self, own: Claim, runs: frozenset[bytes], *, is_early: bool) -> None:
        """Seals the uncontested runs of a confirmed claim that are beyond the lag. Settled runs become foldable."""
        ledger = self.ledger
        adopted = set(self._within_lag(own.recent)).difference(self._earlier)
        self._recent = runs.intersection([*self._within_lag(self._earlier), *adopted])
        old = runs - self._recent
        due = [run for run in own.recent if run in old and run not in ledger.seals]
        if not self.is_confirmed and is_early and len(due) < self._lag // 4 and not self.has_mesh:
            return
        # A peer that was linked but has not joined may have a newer total. It may never return, so the wait is limited.
        if not self._quorum.recovery.unlisted or len(due) >= self._lag:
            self._seal(due)
        known_to_all = old if self._is_alone() else old.intersection(own.settled)
        sealed = frozenset([run for run in known_to_all if run in ledger.seals])
        self._foldable = frozenset() if self._lacks_a_fold() else sealed
        self.is_confirmed = True

    def _within_lag(self, runs: Sequence[bytes]) -> Sequence[bytes]:
        return runs[max(0, len(runs) + 1 - self._lag) :]

    def _lacks_a_fold(self) -> bool:
        """Returns whether the record of a recent predecessor's fold has arrived without the fold itself."""
        recorded = [self.ledger.folds[run] for run in self._recent if run in self.ledger.folds]
        return any(count_events(record.run, self.systems) < record.events for record in recorded)

    def _seal(self, runs: Sequence[bytes]) -> None:
        if runs:
            self._write(self.ledger.open_page(), [sealing(run, self.systems) for run in runs])
            self.ledger.refresh()
            self.wake()  # to claim them as settled

    def _seal_unlagged(
        self, ended: Collection[Claim], claims: Mapping[bytes, Claim], confirmations: _Confirmations
    ) -> None:
        """Seals the runs of claims without a lag (stored data: 0.3.0 may have folded them without a ledger)."""
        for claim in ended:
            if LAGGING not in claim.settled:
                folded = (*claim.settled, *claim.recent) if self._was_confirmed(claim, confirmations) else claim.settled
                runs = records.uncontested(claim, claims).intersection(self._earlier)  # this disk has their events
                self._seal([run for run in folded if run in runs and run not in self.ledger.seals])

    def _was_confirmed(self, claim: Claim, confirmations: _Confirmations) -> bool:
        return bool(claim.digest) and not self._unconfirmed(claim, confirmations)

    def _adopts(self, claim: Claim, members: frozenset[str]) -> bool:
        """Returns whether this node takes over the runs of a node that has left."""
        is_gone = not claim.digest and claim.node not in members
        return is_gone and self.node == min(members) and self._has_full_view(members)

    def _extended(
        self, own: Claim, ended: Collection[Claim], claims: Mapping[bytes, Claim], confirmations: _Confirmations
    ) -> Claim:
        """Returns a claim that also covers this disk's earlier runs, and some ended runs with their predecessors."""
        chain = [own, *ended]
        listed = [run for claim in chain for run in (*claim.settled, *claim.recent)]
        listed += [claim.run for claim in ended]
        earlier = set(self._earlier)
        seals = self.ledger.seals
        # Runs that wrote nothing are dropped, so that they do not push out the runs that have totals.
        others = [run for run in dict.fromkeys(listed) if run not in earlier and run != LAGGING and seals.get(run) != 0]
        most = max(len(earlier), min(_RUNS_MAX, _ALL_RUNS_MAX // len(self.members())))
        runs = tuple([*others, *self._earlier][-most:])
        rivals = {run: claim for run, claim in claims.items() if claim not in chain}
        uncontested = records.uncontested(own._replace(settled=(), recent=runs), rivals)
        recent = {run for run in uncontested if run not in seals}
        waiting = [claim.since_ms for claim in chain if not self._was_confirmed(claim, confirmations)]
        return own._replace(
            settled=(LAGGING, *[run for run in runs if run not in recent]),
            recent=tuple([run for run in dict.fromkeys([*listed, *runs]) if run in recent]),
            since_ms=min([self._kernel.wall_ms, *waiting]),
        )

    def _confirm(self, claims: Mapping[bytes, Claim], confirmations: _Confirmations, members: frozenset[str]) -> None:
        """Confirms the claims of other members whose digests match, and deletes the confirmations of former members."""
        node = self.node
        before = confirmations.get(node, ())
        others = [claim for claim in claims.values() if claim.node != node and claim.node in members and claim.digest]
        digests = [claim.digest for claim in others if claim.digest in before]
        pending = [claim for claim in others if claim.digest not in before]
        for _ in range(min(len(pending), _DIGESTS_PER_CHECK_MAX)):
            self._digests_computed += 1  # rotates, so that claims which never match do not starve the others
            claim = pending[self._digests_computed % len(pending)]
            is_equal = claim.digest == records.digest_of(claim, claims, members, self.systems)
            if is_equal and self._has_seals(claim, claims):
                digests.append(claim.digest)
        self._is_waiting |= len(digests) < len(others)
        if not set(digests).issubset(before):
            former = [Operation("remove", (name,)) for name in confirmations if name not in members]
            self._write(CONFIRMATIONS_KEY, [Operation("put", (node, b"".join(digests))), *former])

    def _has_seals(self, claim: Claim, claims: Mapping[bytes, Claim]) -> bool:
        """Returns whether this node has the seals of the runs that a claim's heir may fold."""
        if LAGGING not in claim.settled:
            return True  # stored data: 0.3.0 sealed nothing
        foldable = records.uncontested(claim, claims).intersection(claim.settled)
        return all(run in self.ledger.seals for run in foldable if run != LAGGING)

    def _empty_claim(self) -> Claim:
        return Claim(self.systems.clock.replica_id, self.node, (LAGGING,), (), self._kernel.wall_ms, b"")

    def _write(self, key: EntryKey, operations: Sequence[Operation]) -> None:
        with contextlib.suppress(ReplicationError):  # a node that cannot write does not update counters either
            self._updates.apply(Update(key, operations), ticket=None, wall_ms=self._kernel.wall_ms)
