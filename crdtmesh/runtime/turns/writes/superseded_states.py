"""Saves an opaque state's earlier revisions, and the values that lost a write conflict (losing siblings).

Both are stored in one map entry, whose size is limited.
"""

from collections.abc import Mapping, Sequence

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.errors import LimitExceeded
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.registry.state_entries import holds_register_values
from crdtmesh.runtime.state.linearizable_registers import RegisterValue, state_of
from crdtmesh.runtime.state.opaque_state import SIBLINGS_TYPE, save_sibling
from crdtmesh.runtime.turns.writes import revisions


def save_superseded(replica: Replica, key: EntryKey, operations: Sequence[Operation], *, wall_ms: int) -> None:
    """Updates the map of an actor's earlier states (revisions) and of the values that lost a write conflict.

    If the map is full, evicts the oldest revisions, then the oldest lost values.

    Raises:
        CrdtError, ReplicationError: the replica refused the update, and eviction could not help.
    """
    try:
        replica.update(key, operations, ticket=None, wall_ms=wall_ms)
    except LimitExceeded:
        # Apply the operations one by one, because together they may exceed the size of an entry.
        for operation in operations:
            _apply_evicting(replica, key, operation, wall_ms)


def save_replaced(replica: Replica, key: EntryKey, replaced: RegisterValue, writer: bytes, *, wall_ms: int) -> None:
    """Saves a register's value that a write without a ballot replaces. Raises like `save_superseded`."""
    if replaced.value is not None:
        put = save_sibling(f"{replaced.version:016x}-{writer.hex()}", state_of(*replaced))
        save_superseded(replica, key._replace(type_name=SIBLINGS_TYPE), [put], wall_ms=wall_ms)


def replaced_values_of(replica: Replica, key: EntryKey) -> list[EntryKey]:
    """Returns the map that `save_replaced` has written for a register, if any. It is removed with the register."""
    view = replica.read(key._replace(type_name=SIBLINGS_TYPE))
    return [view.key] if view is not None and holds_register_values(view) else []


def _apply_evicting(replica: Replica, key: EntryKey, operation: Operation, wall_ms: int) -> None:
    while True:
        try:
            replica.update(key, [operation], ticket=None, wall_ms=wall_ms)
        except LimitExceeded:
            entry = replica.read(key)
            oldest = None if entry is None else _oldest(entry.value())
            if oldest is None:
                raise
            replica.update(key, [Operation("remove", (oldest,))], ticket=None, wall_ms=wall_ms)
        else:
            return


def _oldest(stored: object) -> str | None:
    """Returns the key to evict: the oldest revision, else the oldest lost value, whose key starts with its time."""
    if not isinstance(stored, Mapping) or not stored:
        return None
    return revisions.oldest(stored) or min(stored)
