"""Finds the writes that no other node is known to have, which would be lost with this node's disk.

A node answers for the replication events of its own runs, and of the runs of former members. Each other event is on the
disk of the member that wrote it. Anti-entropy reports which events a peer has. Those reports are only in memory, so a
stopping node stores which members have each of its runs. A stored member counts only until its next link, because it
may return with another disk. After a crash, the last run's writes count as unsent until a peer reports them again.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable, Collection, Iterator
from typing import Final, NamedTuple

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.persistence.node_files import RUN_HOLDERS, NodeFiles
from crdtmesh.replication.ended_runs.claims import read_claims
from crdtmesh.replication.levels import FOUNDED_KEY, MESH_SYSTEM, NON_VOTERS_KEY, VOTERS_PREFIX
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.state.shards.shard import Shard
from crdtmesh.runtime.announcements import is_entry_key
from crdtmesh.runtime.durable.tasks.absences import PARTINGS_KEY

# Key prefixes of the internal entries that a node writes about itself and its peers, also without any caller. All other
# internal entries count as writes, because they hold users' jobs, schedules, instances and subscriptions.
_BOOKKEEPING: Final = (
    PARTINGS_KEY.key,
    VOTERS_PREFIX,
    NON_VOTERS_KEY.key,
    FOUNDED_KEY.key,
    "ended-runs\x1f",
    "offline since\x1f",
    "rights-owners\x1f",
    "shared calls\x1f",
    "stand-in\x1f",
    "timer starts\x1f",
)


class _Run(NamedTuple):
    """How many writes of one run no member is known to have, and the members that have the others."""

    replica_id: bytes
    unsent: int
    holders: Collection[str]


class UnsentWrites:
    """The writes that only this node is known to have.

    Args:
        known: returns the members, present or not, and the nodes that are joining.
        awaits_mesh: returns whether this node belongs to a mesh that it has not reached yet, so it may know no member.

    Attributes:
        leaving: the members that are leaving at the same time as this node. Their copies do not count.
    """

    def __init__(
        self, replica: Replica, files: NodeFiles, known: Callable[[], Collection[str]], awaits_mesh: Callable[[], bool]
    ) -> None:
        self._replica = replica
        self._files = files
        self._known = known
        self._awaits_mesh = awaits_mesh
        self.leaving: set[str] = set()
        self._stored: dict[str, list[str]] = {}
        with contextlib.suppress(OSError, ValueError, TypeError, AttributeError):  # all runs then count as unsent
            stored = json.loads(files.read(RUN_HOLDERS) or b"{}")
            self._stored = {run: [*map(str, names)] for run, names in stored.items()}

    def others(self) -> list[str]:
        """Returns the other members that stay, and the nodes that are joining."""
        succession = self._replica.succession
        claims = read_claims(succession.systems).values()
        # A node that has left without a majority is still a voter, but its disk may be gone.
        left = {each.node for each in claims if not each.digest} - {each.node for each in claims if each.digest}
        return sorted({*self._known()} - {succession.node, *left, *self.leaving})

    def count(self) -> int:
        """Returns the number of unsent writes. It is 0 for a cluster's last member, which has nobody to send to."""
        return sum(run.unsent for run in self._runs())

    def store(self, complete: Collection[str] = ()) -> None:
        """Records who has each run, for the next start. Call it once the node takes no more writes.

        Args:
            complete: peers that have just confirmed all of this node's events.
        """
        holders = {
            run.replica_id.hex(): sorted(complete)[:1] if run.unsent else sorted(run.holders)
            for run in self._runs()
            if complete or not run.unsent
        }
        holders = {run: names for run, names in holders.items() if names}
        if holders or self._stored:
            with contextlib.suppress(OSError):
                self._files.write(RUN_HOLDERS, json.dumps(holders).encode(), wait=False)

    def _runs(self) -> Iterator[_Run]:
        others = self.others()
        if not others and (self.leaving or not self._awaits_mesh()):
            return
        succession = self._replica.succession
        runs = set(succession.own_runs())
        for claim in read_claims(succession.systems).values():
            if claim.node not in others:
                runs.update((claim.run, *claim.settled, *claim.recent))
        unlinked = {name for name in others if not self._replica.trimmer.was_linked(name)}
        for run in sorted(runs):
            stored = self._stored.get(run.hex())
            yield _Run(run, 0, stored) if stored and unlinked.issuperset(stored) else self._compare(run, others)

    def _compare(self, run: bytes, others: Collection[str]) -> _Run:
        unsent, holders = 0, set()
        for shard in self._replica.succession.systems:
            index = shard.table.find(run)
            if index is None:
                continue
            dots = CausalContext.of_bounds(shard.table, shard.applied.bounds_of(index))
            for peer in others:
                if not dots:
                    break
                rest = self._replica.trimmer.unreported(peer, shard, dots)
                if len(rest) < len(dots):
                    holders.add(peer)
                dots = rest
            unsent += len(dots) - _count_bookkeeping(shard, dots)
        return _Run(run, unsent, holders)


def _count_bookkeeping(shard: Shard, dots: CausalContext) -> int:
    """Returns how many of these dots are known to belong to entries that are no user's data."""
    if shard.system != MESH_SYSTEM:
        return 0
    count = 0
    for interval in dots.intervals():
        for first, last, number in shard.owners_within(*interval):
            if not shard.entries.is_taken(number):
                continue
            key = EntryKey(MESH_SYSTEM, *shard.entries.name_of(number))
            if is_entry_key(key) or key.key.startswith(_BOOKKEEPING):
                count += last - first + 1
    return count
