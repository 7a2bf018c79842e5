"""Repairs instances that have no record: records namesakes, and removes the schedules of deleted instances.

If two nodes create namesakes at once, both write the register of the bare name, and one write loses. That write stays
after its instance is deleted, so it alone does not prove that the instance exists.

| An instance has no record, and | Step |
|---|---|
| this node's own write has just lost | record it at once |
| any write has lost, and it has a live state | record it; the writer may be lost, or run an older version |
| a declared schedule, but no state or registered timers | remove the schedule; its deleting node may have crashed |

The last two rows are decided after a catch-up with a majority. The stored entries are searched for them at each start.
Any other namesake is recorded by its next successful call.
"""

from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import chain, islice
from typing import Final

from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.named_entries import PackedBatch
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import MESH_SYSTEM, OPAQUE_TYPE
from crdtmesh.runtime.durable.schedules.cron_progress import CRON_MARK, actor_of
from crdtmesh.runtime.durable.schedules.cron_schedules import CronSchedules, is_cron
from crdtmesh.runtime.durable.schedules.timer_registry import registered_actor
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.model.phases import TimedTask
from crdtmesh.runtime.registry.instances import Instances

DELAY_NS: Final = 5_000_000_000
"""How long suspects are collected for one catch-up. The node that has caused one usually repairs it sooner."""

# A tick searches or checks this many, which takes a few milliseconds. A check may start a write under a ballot.
_SEARCHED_MAX: Final = 1_024
_CHECKED_MAX: Final = 32
_PAUSE_NS: Final = 100_000_000


class InstanceRepairs:
    """Finds the instances that may need a repair, the *suspects*, and checks them in batches.

    Args:
        restart: makes the next call of an active instance a first call, which records it.
    """

    def __init__(
        self, kernel: Kernel, instances: Instances, crons: CronSchedules, *, restart: Callable[[ActorAddress], None]
    ) -> None:
        self._kernel = kernel
        self._instances = instances
        self._crons = crons
        self._restart = restart
        # The registers in which this node's write is known to have lost. Each stays until that write is removed.
        self._lost: set[EntryKey] = set()
        # The suspects become the next batch at `_due_ns`. A batch is checked once the catch-up `_round` has ended.
        self._suspects: dict[ActorAddress, None] = {}
        self._due_ns = 0
        self._batch: list[ActorAddress] = []
        self._round = 0
        self._unsearched: Iterator[EntryKey] | None = None
        if kernel.replica.systems():
            self._unsearched = chain(instances.name_registers(), kernel.replica.marked(OPAQUE_TYPE, CRON_MARK))
            kernel.timers.arm_by(TimedTask.REPAIR, 0)

    def changed(self, key: EntryKey, *, is_new: bool = True) -> None:
        """Handles a changed record, registration or schedule. Without `is_new`, the entry was stored at the start."""
        if key.system != MESH_SYSTEM:
            if is_cron(key) and self._lacks_timers(actor_of(key)):
                self._suspect(actor_of(key))
        elif (timed := registered_actor(key)) is None:
            self._review_writes(key, is_new=is_new)
        elif self._crons.has_declared(timed) and self._lacks_timers(timed):
            self._suspect(timed)

    def wanted_rows(self, batch: PackedBatch) -> list[bytes]:
        """Returns the transferred records for `changed`: those with concurrent writes."""
        return batch.with_several_dots() if batch.system == MESH_SYSTEM else []

    def _lacks_timers(self, actor: ActorAddress) -> bool:
        return bool(actor.parent) and not self._instances.has_registered_timers(actor)

    def _review_writes(self, key: EntryKey, *, is_new: bool) -> None:
        has_just_lost = is_new and key not in self._lost
        self._lost.discard(key)
        for writer, instance in self._instances.losing_writes(key):
            if writer == self._kernel.replica.replica_id or writer in self._kernel.earlier_runs:
                self._lost.add(key)
                if has_just_lost and self._has_met_a_peer():
                    self._record(instance)
            if not self._instances.is_recorded(instance):
                self._suspect(instance)

    def _has_met_a_peer(self) -> bool:
        """Only a peer's write can win. Before the first link, a change is the replay of this node's own log."""
        return bool(self._kernel.replica.lease.linked_peers()) or self._kernel.standing.parted_ns is not None

    def _record(self, instance: ActorAddress) -> None:
        with suppress(ReplicationError):  # this node is read-only, and the others check the instance too
            self._instances.record_namesake(instance, wall_ms=self._kernel.wall_ms)

    def _suspect(self, instance: ActorAddress) -> None:
        if not self._suspects:
            self._due_ns = self._kernel.now_ns + DELAY_NS
            self._kernel.timers.arm_by(TimedTask.REPAIR, self._due_ns)
        self._suspects[instance] = None

    def tick(self, *, now_ns: int) -> None:
        """Searches some of the entries that were stored at the start, and checks some suspects."""
        if self._unsearched is not None:
            keys = list(islice(self._unsearched, _SEARCHED_MAX))
            if len(keys) < _SEARCHED_MAX:
                self._unsearched = None
            for key in keys:
                self.changed(key, is_new=False)
        lease = self._kernel.lease
        if self._suspects and not self._batch and self._due_ns <= now_ns:
            self._batch, self._suspects = list(self._suspects), {}
            self._round = lease.begin_catch_up()
        if self._batch and lease.is_current and lease.has_caught_up(self._round):
            for _ in range(min(_CHECKED_MAX, len(self._batch))):
                self._check(self._batch.pop())

    def next_ns(self) -> int | None:
        """Returns when to call `tick` next, or None."""
        if self._unsearched is not None:
            return self._kernel.now_ns + _PAUSE_NS
        if self._batch:
            return self._kernel.now_ns + (DELAY_NS if self._kernel.lease.lacks_majority else _PAUSE_NS)
        return self._due_ns if self._suspects else None

    def _check(self, instance: ActorAddress) -> None:
        instances = self._instances
        if instances.is_recorded(instance):
            return
        has_state = instances.has_live_state(instance)
        if has_state and instances.has_losing_write(instance):
            self._record(instance)
        elif not has_state:
            self._restart(instance)
            if self._lacks_timers(instance):
                self._crons.end(instance)
