"""Succession: decides which ended runs this run may fold into its own counter totals (`crdts.counters.folding`).

A run claims the earlier runs of its disk. Each member confirms the claim once it computes the same digest (`claims`).
The run folds them after all members have confirmed. Updates never wait for that. The rules are:

- *Complete.* The digest covers the predecessors' events. Otherwise the heir could fold an old total, and the newer
  total would count again when it arrives.
- *One heir.* The digest leaves out runs that a rival claims. Otherwise two copies of a disk would both fold them.
- *All members* confirm, including non-voters, because any of them may have the newest total.

A node that leaves offers its runs, and the member with the smallest name claims them. The runs of a removed node stay
unclaimed, because it may return with more events.
"""

import contextlib
from collections.abc import Collection, Mapping, Sequence
from typing import Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.ended_runs import claims as records
from crdtmesh.replication.ended_runs.claims import CLAIMS_KEY, CONFIRMATIONS_KEY, Claim
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.levels import MESH_SYSTEM
from crdtmesh.replication.offloaded_messages import OffloadedMessages
from crdtmesh.replication.options import SECOND_NS
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.quorum.quorum import Quorum
from crdtmesh.replication.task_kinds import Timer
from crdtmesh.replication.update import Update
from crdtmesh.replication.updates import Updates

# The time between checks doubles from the first to the second value while neither the records nor the links change.
_CHECK_NS_MIN: Final = SECOND_NS // 20
_CHECK_NS_MAX: Final = 5 * SECOND_NS

# Limit on the predecessors in one claim, and in the claims of all members, at 16 bytes each. The oldest are dropped, so
# a counter keeps an extra total if a node does not update it for this many runs.
_RUNS_MAX: Final = 512
_ALL_RUNS_MAX: Final = 8_192

_Confirmations = Mapping[str, tuple[bytes, ...]]


class Succession:
    """Writes this run's claim, confirms the claims of other runs, and permits folding.

    Attributes:
        removed: non-voters that an operator has removed, but that are still on the list of non-voters.
        is_confirmed: whether all members have confirmed a claim of this run.
    """

    def __init__(self, kernel: Kernel, updates: Updates, quorum: Quorum, offloaded: OffloadedMessages) -> None:
        self._kernel: Final = kernel
        self._systems: Final = kernel.systems
        self._updates: Final = updates
        self._quorum: Final = quorum
        self._offloaded: Final = offloaded
        self.removed: frozenset[str] = frozenset()
        self.is_confirmed = False
        self._earlier: Sequence[bytes] = ()
        self._has_left = False
        self._pause_ns = _CHECK_NS_MIN
        # The inputs of the last check, and whether a digest may still change with the events that arrive.
        self._inputs: object = None
        self._is_waiting = False

    def begin(self, earlier: Sequence[bytes]) -> None:
        """Starts a run. `earlier` has the replica ids of the last runs on this disk, oldest first."""
        self._earlier = earlier
        self.is_confirmed = False
        self._systems.permit_folding(frozenset())
        self.wake()

    def own_runs(self) -> list[bytes]:
        """Returns the replica ids of this disk's last runs, ending with the current run."""
        return [*self._earlier, self._systems.clock.replica_id]

    def wake(self) -> None:
        """Schedules a check, because the members or the links have changed."""
        self._inputs = None
        self._pause_ns = _CHECK_NS_MIN
        if self._systems.is_compacting:
            self._kernel.timers.arm_by((Timer.SUCCESSION, None), self._kernel.now_ns)

    def leave(self) -> None:
        """Offers this run and its predecessors to the remaining members. It must not update counters afterwards."""
        self._has_left = True
        self._systems.permit_folding(frozenset())
        own = records.read_claims(self._systems).get(self._systems.clock.replica_id) or self._empty_claim()
        if self._systems.is_compacting:
            self._write(CLAIMS_KEY, [records.writing(own._replace(digest=b""))])

    def awaited(self, before_ms: int) -> list[str]:
        """Returns the unreachable members that have delayed folding here since before this wall-clock time."""
        own = records.read_claims(self._systems).get(self._systems.clock.replica_id)
        if own is None or own.since_ms >= before_ms:
            return []
        missing = self._unconfirmed(own, records.read_confirmations(self._systems))
        return sorted(missing.difference(self._kernel.outbox.peers))

    def check(self) -> None:
        """Updates this node's claim and confirmations if their inputs have changed."""
        kernel = self._kernel
        if not self._systems.is_compacting or self._has_left or kernel.read_only_reason is not None:
            return
        members = self._members()
        entries = [self._systems.entry(key) for key in (CLAIMS_KEY, CONFIRMATIONS_KEY)]
        inputs = (members, kernel.outbox.peers, [0 if entry is None else entry.version for entry in entries])
        has_changed = inputs != self._inputs
        self._inputs = inputs
        self._pause_ns = _CHECK_NS_MIN if has_changed else min(2 * self._pause_ns, _CHECK_NS_MAX)
        if has_changed or self._is_waiting:
            self._is_waiting = not self._has_full_view(members)
            claims = records.read_claims(self._systems)
            confirmations = records.read_confirmations(self._systems)
            if kernel.node in members:
                self._claim(claims, confirmations, members)
            if self._has_full_view(members):
                self._confirm(claims, confirmations, members)
        if kernel.outbox.peers or (self._is_waiting and self._earlier):
            kernel.timers.arm_by((Timer.SUCCESSION, None), kernel.now_ns + self._pause_ns)

    def is_member(self, node: str) -> bool:
        """Returns whether a node is a voter, or a non-voter that has neither left nor been removed."""
        return node in self._members()

    def _members(self) -> frozenset[str]:
        voters = self._quorum.voters
        return voters.everyone() | (voters.non_voters() - self.removed)

    def _has_full_view(self, members: frozenset[str]) -> bool:
        """Returns False if events or claims may exist that the digests of the members would not show."""
        if not members.issuperset([self._kernel.node, *self._kernel.outbox.peers]):
            return False  # a node is joining
        return self._quorum.recovery.is_reconciled and not any(map(self._offloaded.is_reading, self._systems))

    def _unconfirmed(self, claim: Claim, confirmations: _Confirmations) -> set[str]:
        return {name for name in self._members() - {claim.node} if claim.digest not in confirmations.get(name, ())}

    def _claim(self, claims: dict[bytes, Claim], confirmations: _Confirmations, members: frozenset[str]) -> None:
        """Stores this run's claim, also in `claims`, and permits folding if all members have confirmed it."""
        stored = claims.get(self._systems.clock.replica_id)
        ended = [each for each in claims.values() if each.run in self._earlier or self._adopts(each, members)]
        if stored is None and not ended and not self._earlier:
            return
        own = stored or self._empty_claim()
        if stored is None or ended:
            own = self._extended(own, ended, confirmations)
        for each in ended:
            del claims[each.run]
        own = claims[own.run] = own._replace(digest=records.digest_of(own, claims, members, self._systems))
        if own != stored or ended:
            self._write(CLAIMS_KEY, [records.writing(own), *[Operation("remove", (each.run.hex(),)) for each in ended]])
        missing = self._unconfirmed(own, confirmations)
        if not missing and self._has_full_view(members):
            self.is_confirmed = True
            self._systems.permit_folding(records.uncontested(own, claims))
            return
        # A rival may appear after the confirmation, if this disk was set back to a time with fewer members.
        self._systems.permit_folding(self._systems.foldable & records.uncontested(own, claims))
        if not missing.isdisjoint(self._kernel.outbox.peers):
            self._is_waiting = True

    def _adopts(self, claim: Claim, members: frozenset[str]) -> bool:
        """Returns whether this node takes over the runs of a node that has left."""
        is_gone = not claim.digest and claim.node not in members
        return is_gone and self._kernel.node == min(members) and self._has_full_view(members)

    def _extended(self, own: Claim, ended: Collection[Claim], confirmations: _Confirmations) -> Claim:
        """Returns a claim that also covers this disk's earlier runs, and some ended runs with their predecessors."""
        settled: list[bytes] = []
        recent: list[bytes] = []
        since_ms = self._kernel.wall_ms
        for claim in (own, *ended):
            settled += claim.settled
            if claim.digest and not self._unconfirmed(claim, confirmations):
                settled += claim.recent
            else:
                recent += claim.recent
                since_ms = min(since_ms, claim.since_ms)
        recent += [*[claim.run for claim in ended], *self._earlier]
        # Runs that wrote nothing are dropped, so that they do not push out the runs that have totals.
        tables = [system.table for system in self._systems.all() if system.name != MESH_SYSTEM]
        kept = dict.fromkeys([run for run in settled if any(run in table for table in tables) or run in self._earlier])
        runs = list(dict.fromkeys([*kept, *recent]))[-min(_RUNS_MAX, _ALL_RUNS_MAX // len(self._members())) :]
        return own._replace(
            settled=tuple([run for run in runs if run in kept]),
            recent=tuple([run for run in runs if run not in kept]),
            since_ms=since_ms,
        )

    def _confirm(self, claims: Mapping[bytes, Claim], confirmations: _Confirmations, members: frozenset[str]) -> None:
        """Confirms the claims of other members whose digests match, and deletes the confirmations of former members."""
        node = self._kernel.node
        before = confirmations.get(node, ())
        digests: list[bytes] = []
        for claim in claims.values():
            if claim.node == node or claim.node not in members or not claim.digest:
                continue
            if claim.digest in before or claim.digest == records.digest_of(claim, claims, members, self._systems):
                digests.append(claim.digest)
            else:
                self._is_waiting = True
        if not set(digests).issubset(before):
            former = [Operation("remove", (name,)) for name in confirmations if name not in members]
            self._write(CONFIRMATIONS_KEY, [Operation("put", (node, b"".join(digests))), *former])

    def _empty_claim(self) -> Claim:
        return Claim(self._systems.clock.replica_id, self._kernel.node, (), (), self._kernel.wall_ms, b"")

    def _write(self, key: EntryKey, operations: Sequence[Operation]) -> None:
        with contextlib.suppress(ReplicationError):  # a node that cannot write does not update counters either
            self._updates.apply(Update(key, operations), ticket=None, wall_ms=self._kernel.wall_ms)
