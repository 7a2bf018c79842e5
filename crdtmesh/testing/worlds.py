"""Worlds: three replicas of one state that operate, and exchange deltas with loss, repetition and reordering."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from crdtmesh.crdts.core import deltas
from crdtmesh.crdts.core.base import DataType, Delta
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import InvalidOperation
from crdtmesh.crdts.state import State

REPLICA_IDS: Final = tuple(bytes([byte]) * 16 for byte in (7, 200, 42))
"""Deliberately unsorted, to catch code that orders replicas by their interned index instead of their id."""


@dataclass(frozen=True)
class Step:
    """One step of a test `World`: an operation at a replica, or the arrival of a delta or a state.

    Attributes:
        at: the index of the replica that acts.
        operation: the replica's operation; None to join the delta or state that `source` selects.
        source: selects a delta or a replica.
        now_ms: the time on the replica's wall clock.
    """

    at: int
    operation: Operation | None
    source: int
    now_ms: int


@dataclass
class World:
    """Three replicas of one state after some steps, with every delta that was made on the way.

    Attributes:
        data_type: the type of the state.
        table: the replica table that all share.
        replicas: the replicas, under `REPLICA_IDS`.
        deltas: the deltas of their operations.
        snapshots: earlier full states of the replicas.
    """

    data_type: DataType[Any]
    table: ReplicaTable = field(default_factory=ReplicaTable)
    replicas: list[State[Any]] = field(default_factory=list)
    deltas: list[Delta[Any]] = field(default_factory=list)
    snapshots: list[Delta[Any]] = field(default_factory=list)

    def __post_init__(self) -> None:
        """Makes the replicas."""
        self.replicas = [State(self.data_type, self.table, replica_id=each) for each in REPLICA_IDS]

    def take(self, step: Step) -> None:
        """Run a step. Without an operation, it joins a delta if the source is below 9 and any exist, else a replica."""
        replica = self.replicas[step.at]
        if step.operation is not None:
            delta = self.apply(step)
            if delta is not None:
                self.deltas.append(delta)
        elif step.source < 9 and self.deltas:
            replica.join(self.deltas[step.source % len(self.deltas)])
        else:
            replica.join(self.replicas[step.source % 3])
        if step.source % 4 == 0:
            self.snapshots.append(replica.delta())

    def apply(self, step: Step) -> Delta[Any] | None:
        """Run the operation of a step. Returns None if it has no effect or is refused, as for lack of rights."""
        assert step.operation is not None
        try:
            return self.replicas[step.at].apply(step.operation, now_ms=step.now_ms)
        except InvalidOperation:
            return None

    def bottom(self) -> Delta[Any]:
        """The least state."""
        return Delta(self.data_type.bottom(), CausalContext(self.table))

    def join(self, parts: Sequence[Delta[Any]]) -> Delta[Any]:
        """The join of many states, by the pure join."""
        joined = self.bottom()
        for part in parts:
            joined = deltas.join(self.data_type, joined, part)
        return joined

    def everything(self) -> Delta[Any]:
        """The join of all replicas."""
        return self.join([replica.delta() for replica in self.replicas])

    def encode(self, state: Delta[Any]) -> bytes:
        """The canonical bytes of a state."""
        return deltas.encode_delta(self.data_type, state)
