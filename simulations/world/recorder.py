"""A production replica that also records which call produced which event, and what the call could see.

Checkers need three facts that clients never receive: an update's dots, the node where it ran, and the events that were
visible to it. They are recorded here, where updates become events. A turn sees its snapshot and the updates made
through it. Any other update sees everything that the replica has applied.
"""

from collections.abc import Hashable, Iterable, Sequence
from contextvars import ContextVar
from typing import Final, Protocol

from crdtmesh.crdts.core.dots import DOT_BITS, N_MAX
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.levels import MESH_SYSTEM, voters_key
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.state.entries.entry import Snapshot
from crdtmesh.replication.state.entries.large_pieces import DOCUMENT_TYPE
from crdtmesh.replication.state.shards.shard import Shard
from crdtmesh.replication.update import Update, UpdateResult
from simulations.clients.history import Applied, Call, including

SERVED: Final[ContextVar[Call | None]] = ContextVar("SERVED", default=None)
"""The call that a task of the edge serves."""


class Labelled(tuple[Operation, ...]):  # noqa: SLOT001 - a tuple can't have slots of its own
    """Operations labelled with their call."""

    call: Call


def label(call: Call, operations: Sequence[Operation] | None = None) -> Labelled:
    """Labels `operations`, or by default the call's own operations, with the call."""
    labelled = Labelled(call.operations if operations is None else operations)
    labelled.call = call
    return labelled


class Recorder(Protocol):
    """Receives the replica's records of calls."""

    def updated(self, call: Call, operations: Sequence[Operation], result: UpdateResult, visible: Applied) -> None:
        """Called when a call's update was applied in memory."""
        ...

    def compacted(self, update: Update, result: UpdateResult, visible: Applied) -> None:
        """Called when the node has rewritten a document by itself."""
        ...

    def found_nothing(self, call: Call, visible: Applied) -> None:
        """Called when a call found nothing to update."""
        ...

    def was_read(self, call: Call, visible: Applied) -> None:
        """Called when a read is served, to record which events it could see."""
        ...


class RecordedReplica(Replica):
    """A replica that tells a recorder of every update that belongs to a call."""

    recorder: Recorder | None = None

    def snapshot(self, key: EntryKey, *, is_linearizable: bool = False) -> Snapshot:
        """Opens a snapshot and notes what it shows."""
        snapshot = super().snapshot(key, is_linearizable=is_linearizable)
        self._seen_by_view()[key] = seen_by(self, key)
        return snapshot

    def apply(self, update: Update, *, ticket: Hashable | None = None, wall_ms: int) -> UpdateResult:
        """Applies an update, and records what it saw and which event it produced."""
        key, operations, view = update.key, update.operations, update.view
        call = operations.call if isinstance(operations, Labelled) else None
        is_compaction = call is None and key.type_name == DOCUMENT_TYPE and operations == [Operation("rewrite")]
        if self.recorder is None or (call is None and not is_compaction):
            return super().apply(update, ticket=ticket, wall_ms=wall_ms)
        seen = self._seen_by_view()
        visible = seen[key] if view is not None else seen_by(self, key)
        result = super().apply(update, ticket=ticket, wall_ms=wall_ms)
        if call is None:
            self.recorder.compacted(update, result, visible)
            return result
        if update.is_batch:
            call.wall_ms = wall_ms
        if view is not None and result.event is not None:
            seen[key] = including(visible, result.event)
        self.recorder.updated(call, operations, result, visible)
        return result

    def token(self, key: EntryKey) -> bytes:
        """Returns a session token and records what the read saw. The edge reads and makes the token in one step."""
        call = SERVED.get()
        if call is not None and not call.is_update and self.recorder is not None:
            self.recorder.was_read(call, seen_by(self, key))
        return super().token(key)

    def _seen_by_view(self) -> dict[EntryKey, Applied]:
        found: dict[EntryKey, Applied] | None = self.__dict__.get("_seen")
        if found is None:
            found = self.__dict__["_seen"] = {}
        return found


def applied_of(replica: Replica, system: str) -> Applied:
    """Returns a copy of the set of events that a replica has applied."""
    # Reads private state, because a checker that relied on what the cores report would check nothing.
    return _applied(replica._systems.get(system) or ())


def seen_by(replica: Replica, key: EntryKey) -> Applied:
    """Returns the applied events of an entry's shard, which are all that an update of the entry can see."""
    system = replica._systems.get(key.system)
    return {} if system is None else _applied((system.shard_of(key.key),))


def voters_of(replica: Replica, system: str) -> frozenset[str]:
    """Returns the members of a system's voter lists, read from the stored entries and not from the quorum logic."""
    found: set[str] = set()
    for name in (system, MESH_SYSTEM):
        view = replica.read(voters_key(name))
        value = view.value() if view is not None else ()
        found.update(map(str, value) if isinstance(value, list | tuple) else ())
    return frozenset(found)


def _applied(shards: Iterable[Shard]) -> Applied:
    applied: dict[tuple[int, bytes], list[tuple[int, int]]] = {}
    for shard in shards:
        for first, last in shard.applied.intervals():
            owner = shard.number, shard.table.id_of(first >> DOT_BITS)
            applied.setdefault(owner, []).append((first & N_MAX, last & N_MAX))
    return {owner: tuple(runs) for owner, runs in sorted(applied.items())}
