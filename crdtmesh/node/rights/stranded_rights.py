"""Finds the bounded-counter rights of members that were removed, replaced or restored, and frees them on request.

Freeing is an operator's decision, because such a member may have sold goods offline that no other node knows about.
`run_owners` decides which runs have ended. The claims of `own_rights` keep two nodes from freeing the same run.
"""

import asyncio
import contextlib
import logging
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.edge.grpc_api.calls.failures import Failed
from crdtmesh.edge.grpc_api.cluster import MajorityMissing, ReclaimBusy
from crdtmesh.edge.unary_calls import PendingCalls
from crdtmesh.engine.engine import Engine
from crdtmesh.engine.ports import LevelUnreached
from crdtmesh.node.background import start_task
from crdtmesh.node.rights.counter_rights import AT_ONCE, all_counters, replica_ids_of
from crdtmesh.node.rights.own_rights import NotAgreed, heir_of, reclaim_runs
from crdtmesh.node.rights.run_owners import DISKS_KEY, Disk, RunOwners, listing, read_disks
from crdtmesh.node.warnings.catalog import Condition
from crdtmesh.observability import logs
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.levels import MAJORITY, MESH_SYSTEM, NON_VOTERS_KEY, voters_key
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.announcements import is_entry_key
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.state.counter_shares import COUNTER_TYPE, rights_in
from crdtmesh.wire.gen.crdtmesh.v1.cluster_pb2 import ReclaimRequest, ReclaimResponse, StrandedCounter

_LOG: Final = logging.getLogger(__name__)

COUNTERS_PER_REQUEST_MAX: Final = 2_048
"""Counters that one request frees or lists, which takes under a second."""

# The shortest time between two checks, so that a busy counter costs little.
_PAUSE_S: Final = 0.5
_CATCH_UP_NS: Final = 5_000_000_000

# How often a process corrects its list. Without a limit, two live nodes of one name would mark each other forever.
_WRITES_MAX: Final = 64

# The lists of former disks still name their writes. Beyond this many, some without rights are deleted, because each
# rollout of pods adds more.
_FORMER_DISKS_MAX: Final = 256

_MEMBER_KEYS: Final = (DISKS_KEY, NON_VOTERS_KEY, voters_key(MESH_SYSTEM))


class StrandedRights:
    """Lists this node's runs, and tracks the rights of the runs that no member lists.

    Args:
        start_id: identifies this process.
        earlier: the replica ids of this disk's earlier runs, in hex and oldest first.
        enrolled: returns the voters and non-voters, present or not.
        starts: returns the start id of each running node in hex, including this node.
    """

    def __init__(
        self,
        engine: Engine,
        node: str,
        start_id: bytes,
        earlier: Sequence[str],
        *,
        enrolled: Callable[[], Collection[str]],
        starts: Callable[[], Mapping[str, str]],
        wall_ms: Callable[[], int],
    ) -> None:
        self._engine = engine
        self._node = node
        self._enrolled = enrolled
        self._start = start_id.hex()
        self._runs = list(earlier)
        self._starts = starts
        self._wall_ms = wall_ms
        self._writes = 0
        self._owners = RunOwners((), (), {})
        # The rights and debts of the runs that no member owns, by counter.
        self._unowned: dict[EntryKey, dict[str, int]] = {}
        # Ended runs that a run on no list has claimed. They wait until all members have listed their runs.
        self._with_unknown_heir: set[str] = set()
        self._unchecked: dict[EntryKey, None] = {}
        self._has_counters = False
        self._checking = asyncio.Lock()
        self._has_changes = asyncio.Event()
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        """Starts the checks. Call it once the node serves, so that a start that fails writes nothing."""
        for counter in all_counters(self._engine.replica):
            self.changed(counter)
        self._has_changes.set()
        self._task = start_task(self._watch(), name="stranded rights")

    def close(self) -> None:
        """Ends the checks."""
        if self._task is not None:
            self._task.cancel()

    def changed(self, key: EntryKey) -> None:
        """Handles a changed entry."""
        if key.type_name == COUNTER_TYPE:
            self._has_counters = True
            self._unchecked[key] = None
            self._has_changes.set()
        elif self._has_counters and key.system == MESH_SYSTEM and (key in _MEMBER_KEYS or is_entry_key(key)):
            self._has_changes.set()

    def members_changed(self) -> None:
        """Handles a change of the running nodes or of this node's runs."""
        self._has_changes.set()

    def disown(self, runs: Collection[str]) -> None:
        """Stops listing earlier runs that another copy of this disk has claimed."""
        self._runs = [run for run in self._runs if run not in runs]
        self.members_changed()

    # --- views

    @property
    def amount(self) -> int:
        """The sum of the stranded rights in all counters."""
        return sum(sum(rights.values()) for rights in self._stranded().values())

    def warnings(self) -> Iterator[str]:
        """Yields a warning if rights are stranded."""
        if stranded := self._stranded():
            names = self._names({run for rights in stranded.values() for run in rights})
            holders = ", ".join(map(repr, names)) or "names unknown"
            yield Condition.RIGHTS_STRANDED.says(amount=self.amount, counters=len(stranded), holders=holders)

    def _stranded(self) -> dict[EntryKey, dict[str, int]]:
        """Returns the rights and debts of ended runs, for the counters in which the rights exceed the debts."""
        found = {}
        if self._node in self._enrolled():  # a joining node may not know all members yet
            for counter, rights in self._unowned.items():
                ended = {run: amount for run, amount in rights.items() if self._may_free(run)}
                if sum(ended.values()) > 0:
                    found[counter] = ended
        return found

    def _may_free(self, run: str) -> bool:
        return self._owners.has_ended(run) and not (run in self._with_unknown_heir and self._owners.awaited)

    def _names(self, runs: Collection[str]) -> list[str]:
        return sorted({self._owners.name_of(run) for run in runs} - {""})

    # --- checks

    async def _watch(self) -> None:
        while True:
            await self._has_changes.wait()
            self._has_changes.clear()
            async with self._checking:
                await self._check()
            await asyncio.sleep(_PAUSE_S)

    async def _check(self) -> None:
        replica = self._engine.replica
        self._list_own_runs()
        before, self._owners = self._owners, RunOwners(read_disks(replica), self._enrolled(), self._starts())
        owned = self._owners.owned
        if owned.keys() != before.owned.keys():
            has_lost_runs = not owned.keys() >= before.owned.keys()
            self._unchecked.update(dict.fromkeys(all_counters(replica) if has_lost_runs else self._unowned))
        for number, counter in enumerate(list(self._unchecked), 1):
            del self._unchecked[counter]
            rights = {run.hex(): amount for run, amount in rights_in(replica, counter).items() if amount}
            if unowned := {run: amount for run, amount in rights.items() if run not in owned}:
                self._unowned[counter] = unowned
            else:
                self._unowned.pop(counter, None)
            if number % AT_ONCE == 0:
                await asyncio.sleep(0)
        self._forget_former_disks()

    def _list_own_runs(self) -> None:
        replica = self._engine.replica
        if replica.replica_id.hex() not in self._runs:
            self._runs.append(replica.replica_id.hex())
        operations = listing(Disk(self._node, self._start, tuple(self._runs)), read_disks(replica))
        if operations and self._writes < _WRITES_MAX:
            self._writes += 1
            self._write(operations)

    def _forget_former_disks(self) -> None:
        former = self._owners.former
        if len(former) > _FORMER_DISKS_MAX and self._node in self._enrolled():
            holders = {run for rights in self._unowned.values() for run in rights}
            # Sorted, so that all nodes remove the same lists.
            spare = sorted(disk.runs[-1] for disk in former if holders.isdisjoint(disk.runs))
            if removals := [Operation("remove", (run,)) for run in spare[: len(former) - _FORMER_DISKS_MAX]]:
                self._write(removals)

    def _write(self, operations: Sequence[Operation]) -> None:
        with contextlib.suppress(ReplicationError):  # a node that cannot write does not update counters either
            self._engine.replica.update(DISKS_KEY, operations, ticket=None, wall_ms=self._wall_ms())
        self._engine.wake()

    # --- the operator's command

    async def reclaim(self, request: ReclaimRequest) -> ReclaimResponse:
        """Frees the stranded rights of up to `COUNTERS_PER_REQUEST_MAX` counters; see `ClusterView.reclaim`."""
        async with self._checking:
            await self._catch_up()
            try:
                return await self._reclaim_batch(request)
            except (NotAgreed, LevelUnreached) as error:
                message = f"some stock may not have been freed ({error}); run the command again"
                raise Failed(ErrorCode.TIMEOUT, message, Outcome.UNKNOWN) from None

    async def _reclaim_batch(self, request: ReclaimRequest) -> ReclaimResponse:
        stranded = self._stranded()
        remaining = sorted(stranded)[request.skip :]
        batch = {counter: stranded[counter] for counter in remaining[:COUNTERS_PER_REQUEST_MAX]}
        response = self._response(batch)
        response.remaining = len(remaining) - len(batch)
        if request.dry_run or not batch:
            return response
        calls = PendingCalls(self._engine)
        runs = sorted({run for rights in batch.values() for run in rights})
        if unclaimed := [run for run in runs if not await self._claim(calls, run)]:
            self._with_unknown_heir.update(unclaimed)
            return await self._reclaim_batch(request)
        await self._free(calls, batch)
        return response

    async def _catch_up(self) -> None:
        """Gets the sales and removals that a majority knows, and checks which members really run."""
        engine = self._engine
        try:
            for system in [MESH_SYSTEM, *[each for each in engine.replica.systems() if each != MESH_SYSTEM]]:
                await engine.requests.read_range_at(system, "", MAJORITY, timeout_ns=_CATCH_UP_NS)
        except LevelUnreached:
            raise MajorityMissing(
                "freeing stock needs a majority of the voters, and too few respond. Start them, or remove those that "
                "are gone permanently with crdtmesh members remove"
            ) from None
        # Gossip may still show a member's earlier process, whose list lacks the current run.
        peers = sorted(self._starts().keys() - {self._node})
        running = await replica_ids_of(engine, peers)
        await self._check()
        self._owners.awaited.update(peer for peer in peers if running.get(peer) not in self._owners.owned)

    def _response(self, batch: Mapping[EntryKey, Mapping[str, int]]) -> ReclaimResponse:
        owners = self._owners
        unowned = [each for rights in self._unowned.values() for each in rights.items()]
        undecided = sum(amount for run, amount in unowned if amount > 0 and not self._may_free(run))
        return ReclaimResponse(
            counters=[
                StrandedCounter(system=key.system, key=key.key, amount=sum(rights.values()), nodes=self._names(rights))
                for key, rights in batch.items()
            ],
            undecided=undecided,
            awaited=sorted(owners.awaited) if undecided else (),
        )

    async def _free(self, calls: PendingCalls, batch: Mapping[EntryKey, Mapping[str, int]]) -> None:
        await reclaim_runs(calls, [(counter, list(rights)) for counter, rights in batch.items()])
        await self._engine.requests.confirm_applied(timeout_ns=_CATCH_UP_NS)
        logs.event(_LOG, logging.INFO, "rights.freed", counters=len(batch))
        self._unchecked.update(dict.fromkeys(batch))
        await self._check()

    async def _claim(self, calls: PendingCalls, run: str) -> bool:
        """Makes this run the heir of an ended run, or of the last heir in the chain of claims on it.

        Returns False if an heir is on no list, so that it may belong to a member that is off.
        """
        own = self._engine.replica.replica_id.hex()
        followed = {run}
        while (heir := await heir_of(self._engine, calls, run)) != own:
            if heir in followed or (heir in self._owners.owned and heir not in self._runs):
                node = self._owners.owned.get(heir, "another node")
                raise ReclaimBusy(f"{node:.200} has begun to free this stock; run the command there")
            if not (heir in self._runs or self._owners.has_ended(heir)):
                return False
            followed.add(heir)
            run = heir
        return True
