"""The entry in `_mesh` that says when an instance ends. It outlives the instance's state and a crash.

    key          DEADLINE_PREFIX system name template
    MVRegister   a deadline: [the ttl while undated, else 0; the earliest end in Unix milliseconds; the state's type]
                 or a tombstone: [when the instance was deleted, in Unix milliseconds]

`instance_expiry` has the rules for both values.
"""

from contextlib import suppress
from typing import NamedTuple

from crdtmesh.common.entry_keys import INSTANCE_SEPARATOR
from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.hidden import mesh_kinds
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.kernel.kernel import Kernel


class Deadline(NamedTuple):
    """An instance's earliest end. While it is undated, `end_ms` is 0 and `undated_ttl_ms` is the template's ttl."""

    undated_ttl_ms: int
    end_ms: int
    type_name: str


class InstanceDeadlines:
    """Reads and writes the deadlines and tombstones of instances."""

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel

    def of(self, instance: ActorAddress) -> Deadline | None:
        """Returns the latest of an instance's concurrent deadlines, or None."""
        found: list[Deadline] = []
        for value in self._values(instance):
            match value:
                case [int(undated_ttl_ms), int(end_ms), str(type_name)]:
                    found.append(Deadline(undated_ttl_ms, end_ms, type_name))
        return max(found, default=None)

    def deleted_ms(self, instance: ActorAddress) -> int | None:
        """Returns the time of the earliest of an instance's concurrent tombstones, or None."""
        found: list[int] = []
        for value in self._values(instance):
            match value:
                case [int(deleted_ms)]:
                    found.append(deleted_ms)
        return min(found, default=None)

    def has_only_tombstone(self, instance: ActorAddress) -> bool:
        """Whether an instance has a tombstone, and no deadline that was written concurrently."""
        return self.deleted_ms(instance) is not None and self.of(instance) is None

    def store(self, instance: ActorAddress, deadline: Deadline) -> None:
        """Replaces an instance's deadline or tombstone. Does nothing on a read-only node."""
        with suppress(ReplicationError):  # the node reports the error in its reply to the call
            self._update(instance, Operation("set", ([deadline.undated_ttl_ms, deadline.end_ms, deadline.type_name],)))

    def store_tombstone(self, instance: ActorAddress) -> None:
        """Replaces an instance's deadline with a tombstone. Raises `ReplicationError` if the node is read-only."""
        if not self.has_only_tombstone(instance):
            self._update(instance, Operation("set", ([self._kernel.agreed_ms],)))

    def remove(self, instance: ActorAddress) -> None:
        """Removes an instance's deadline or tombstone. Raises `ReplicationError` if the node is read-only."""
        if self._values(instance):
            self._update(instance, Operation("clear"))

    def _values(self, instance: ActorAddress) -> list[PlainValue]:
        entry = self._kernel.replica.peek(_key(instance))
        return [] if entry is None else [values.decode(canonical) for canonical in entry.store.values()]

    def _update(self, instance: ActorAddress, operation: Operation) -> None:
        self._kernel.replica.update(_key(instance), [operation], ticket=None, wall_ms=self._kernel.wall_ms)


def _key(instance: ActorAddress) -> EntryKey:
    # It has the type of an expiry time, so that one search finds both.
    return mesh_kinds.DEADLINE.key(INSTANCE_SEPARATOR.join(instance))
