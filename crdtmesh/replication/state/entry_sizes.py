"""Sizes of entries and their limits. A size is estimated, and measured when the estimate passes a limit."""

from typing import Any, Final

from crdtmesh.common.entry_keys import key_text
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.crdts.core.stores import KeyedDots
from crdtmesh.crdts.maps.nested import Nested
from crdtmesh.crdts.yjs.y_document import Updates
from crdtmesh.replication.errors import LimitExceeded
from crdtmesh.replication.options import (
    DOCUMENT_BYTES_MAX,
    DOCUMENT_UPDATE_BYTES_MAX,
    ENTRY_BYTES_MAX,
    ENTRY_BYTES_SOFT,
)
from crdtmesh.replication.state.entry import Entry, EntryView
from crdtmesh.replication.state.large_pieces import DOCUMENT_TYPE
from crdtmesh.replication.state.unknown_types import encoded

_PIECE_BYTES: Final = 12
"""Bytes of a piece of a document beside its update, about."""

_ESTIMATED_BYTES_MAX: Final = 16 * 1024
"""An estimate up to here is good enough: it lies below the bounds for threads and for steps of a rewriting."""

_PARTS_MAX: Final = 64
_PART_BYTES: Final = 16
_SCALARS: Final = frozenset({int, float, bool, str, bytes, type(None)})


def length_of(view: EntryView) -> int:
    """About the encoded size of an entry, to tell long ones from others.

    The estimate grows with every update until a checkpoint measures the entry, and passes any bound. So a store of few
    parts is looked at, which takes some microseconds, and so are sets and the pieces of a document.
    """
    estimate = view.size_bytes
    if estimate <= _ESTIMATED_BYTES_MAX:
        return estimate
    found = _size_of_few(view.store)
    return estimate if found is None else min(estimate, found)


def _size_of_few(store: Any) -> int | None:
    """About the encoded size of a store; None for one of many parts, or of parts that are not known here."""
    if isinstance(store, KeyedDots):
        return sum(map(len, store.keys)) + _PART_BYTES * len(store.keys)
    if isinstance(store, Updates):
        return _size_of_document(store)
    parts = store.keys if isinstance(store, Nested) else store
    if not isinstance(parts, dict) or len(parts) > _PARTS_MAX:
        return None
    size = 0
    for key, part in parts.items():
        found = _size_of_few(part) if isinstance(store, Nested) else _payload_size(part)
        if found is None:
            return None
        size += found + _PART_BYTES + (len(key) if isinstance(key, bytes) else 0)
    return size


def _size_of_document(store: Updates) -> int:
    return sum([_PIECE_BYTES + len(piece.update) for piece in store.live.values()])


def _payload_size(payload: Any) -> int | None:
    scalars = payload if isinstance(payload, tuple) else (payload,)
    if not _SCALARS.issuperset(map(type, scalars)):
        return None
    return sum([len(each) if isinstance(each, (str, bytes)) else _PART_BYTES for each in scalars])


def measure(entry: Entry, table: ReplicaTable) -> int:
    """The encoded size of an entry, about. Complexity: O(entry); of a document O(pieces); O(1) if its row is known."""
    if entry.name.type_name == DOCUMENT_TYPE:
        entry.size_bytes = _size_of_document(entry.store)
        return entry.size_bytes
    if entry.row:
        entry.size_bytes = len(entry.row)
        return entry.size_bytes
    live = CausalContext(table, entry.data_type.dots(entry.store))
    entry.size_bytes = len(encoded(entry.data_type, entry.store, live))
    return entry.size_bytes


def is_measured(entry: Entry, size_bytes: int) -> bool:
    """Whether an update of roughly this size has an entry measured, since the sum of estimates passes a limit."""
    estimate = entry.size_bytes + size_bytes
    return estimate > ENTRY_BYTES_SOFT and (not entry.is_large or estimate > ENTRY_BYTES_MAX)


def require_room(
    entry: Entry,
    table: ReplicaTable,
    size_bytes: int,
    *,
    replaces: bool = False,
    document_bytes_max: int = DOCUMENT_BYTES_MAX,
) -> bool:
    """Counts an update of roughly this size; an entry is measured when the sum of such estimates passes a limit.

    An update that replaces the value needs room for itself alone. An update of size 0 is a removal, which has room also
    in an entry that others have made too large meanwhile.

    Returns:
        Whether the entry is above the soft limit.

    Raises:
        LimitExceeded: the update would push the entry above the hard limit, or is above that of one update; nothing was
            changed.
    """
    is_document = entry.name.type_name == DOCUMENT_TYPE
    soft, hard = ENTRY_BYTES_SOFT, ENTRY_BYTES_MAX
    if is_document:
        soft, hard = document_bytes_max // 4 * 3, document_bytes_max
        if size_bytes > DOCUMENT_UPDATE_BYTES_MAX:
            expected = f"an update of at most {DOCUMENT_UPDATE_BYTES_MAX} bytes expected"
            raise LimitExceeded(f"{expected}, {size_bytes} found; split it")
    estimate = size_bytes if replaces else entry.size_bytes + size_bytes
    if estimate <= soft:
        entry.size_bytes = estimate
        return False
    if not replaces and (not entry.is_large or estimate > hard):
        estimate = measure(entry, table) + size_bytes
    if size_bytes and estimate > hard:
        raise LimitExceeded(
            f"entry {key_text(entry.key.key)} of {entry.size_bytes} bytes would exceed {hard} bytes with "
            f"{size_bytes} more; split it over several keys"
        )
    entry.size_bytes = estimate
    return estimate > soft
