"""Looks up an operation id in a key's windows, and then in its journal. A window alone may have dropped the id."""

from crdtmesh.common.nested_calls import FAMILY_CHARS
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.state.entries import operation_ids
from crdtmesh.replication.state.entries.operation_ids import NO_JOBS_MS, CallHashes, IdElements, ids_key
from crdtmesh.replication.state.journal.companion_sets import records_with
from crdtmesh.runtime.state.state_lineage import Lineage


def has_done(
    replica: Replica, key: EntryKey, lineage: Lineage, operation_id: str, *, wall_ms: int, jobs_ms: int = NO_JOBS_MS
) -> bool:
    """Whether a single-writer value has applied an id that has not expired by `wall_ms`."""
    if lineage.has_done(operation_id, wall_ms=wall_ms, jobs_ms=jobs_ms):
        return True
    return bool(lineage.journal) and replica.journal.has_done(key, lineage.generation, operation_id, wall_ms)


def holds(replica: Replica, key: EntryKey, lineage: Lineage, operation_id: str, owner: bytes) -> bool:
    """Whether a single-writer value has applied an id for the stored work `owner`, however long ago."""
    if lineage.holds(operation_id, owner):
        return True
    return bool(lineage.journal) and replica.journal.holds(key, lineage.generation, operation_id, owner)


def has_holds_of(replica: Replica, key: EntryKey, owner: bytes) -> bool:
    """Whether a key's companion set or its journal may hold an id for this work."""
    return operation_ids.has_holds_of(replica.read(ids_key(key)), owner) or replica.journal.has_holds_of(key, owner)


def records(replica: Replica, key: EntryKey, text: str) -> IdElements:
    """Returns a key's companion set, together with the records of an id or of a call's hash that have left it."""
    return records_with(replica.journal, key, replica.read(ids_key(key)), text)


def may_lack_record(replica: Replica, key: EntryKey, operation_id: str) -> bool:
    """Whether an applied id without a stored result may have had one, which the journal has dropped."""
    if not replica.journal.may_lack_details(key):
        return False
    return not operation_ids.is_repeated(records(replica, key, operation_id), operation_id, wall_ms=0)


def family_size(replica: Replica, key: EntryKey, owner: bytes, operation_id: str) -> int:
    """Returns how many different ids of this id's family a work has recorded."""
    family = operation_id[:FAMILY_CHARS]
    moved = replica.journal.work_records(key, owner, FAMILY_CHARS).ids.get(family, ())
    in_companion = operation_ids.ids_with_prefix(replica.read(ids_key(key)), family)
    return len(moved) + len([each for each in in_companion if each not in moved])


def family_dropped(replica: Replica, key: EntryKey, owner: bytes, operation_id: str) -> set[str]:
    """Returns each `CallHashes.dropped` that a work has recorded with the ids of this id's family."""
    family = operation_id[:FAMILY_CHARS]
    moved = replica.journal.work_records(key, owner, FAMILY_CHARS).dropped.get(family, set())
    return moved | operation_ids.dropped_with_prefix(replica.read(ids_key(key)), family)


def held_places(replica: Replica, key: EntryKey, owner: bytes) -> list[CallHashes]:
    """Returns the `dropped` and the `slot` of the ids that are held for a work."""
    moved = replica.journal.work_records(key, owner, FAMILY_CHARS).places
    return [*sorted(moved), *operation_ids.held_hashes(replica.read(ids_key(key)), owner)]
