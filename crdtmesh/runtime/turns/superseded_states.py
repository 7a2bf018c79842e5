"""Losers and revisions of an opaque state, kept under its key in the room that one entry has."""

from collections.abc import Mapping, Sequence

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.errors import LimitExceeded
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.turns import revisions


def save_superseded(replica: Replica, key: EntryKey, operations: Sequence[Operation], *, wall_ms: int) -> None:
    """Updates the map that keeps them; where the entry is full the oldest in it give way, revisions before losers.

    Raises:
        CrdtError, ReplicationError: the replica refused, for another reason than size.
    """
    try:
        replica.update(key, operations, ticket=None, wall_ms=wall_ms)
    except LimitExceeded:
        # One after the other, since together they may be more than an entry holds.
        for operation in operations:
            _apply_evicting(replica, key, operation, wall_ms)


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


def _oldest(kept: object) -> str | None:
    """The name of the state that goes first. Losers are named by their stamps, whose texts sort by their times."""
    if not isinstance(kept, Mapping) or not kept:
        return None
    return revisions.oldest(kept) or min(kept)
