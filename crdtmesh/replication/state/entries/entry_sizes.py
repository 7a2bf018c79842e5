"""Entry sizes and their limits. A size is estimated cheaply, and measured only when the estimate passes a limit."""

from typing import Any, Final

from crdtmesh.common.entry_keys import key_text
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.crdts.core.stores import KeyedDots
from crdtmesh.crdts.json.json_tree import Facts
from crdtmesh.crdts.maps.nested import Nested
from crdtmesh.crdts.yjs.y_document import Updates
from crdtmesh.replication.errors import LimitExceeded
from crdtmesh.replication.options import (
    DOCUMENT_BYTES_MAX,
    DOCUMENT_UPDATE_BYTES_MAX,
    ENTRY_BYTES_MAX,
    ENTRY_BYTES_SOFT,
)
from crdtmesh.replication.state.entries.entry import Entry, EntryView
from crdtmesh.replication.state.entries.large_pieces import DOCUMENT_TYPE
from crdtmesh.replication.state.entries.unknown_types import encoded

_PIECE_BYTES: Final = 12
"""Approximate bytes that each stored update (piece) of a Yjs document takes in addition to its content."""

_ESTIMATED_BYTES_MAX: Final = 16 * 1024
"""Size estimates up to this are not refined, because such an entry is too small to need a worker thread anyway."""

_PARTS_MAX: Final = 64
_PART_BYTES: Final = 16
_SCALARS: Final = frozenset({int, float, bool, str, bytes, type(None)})


def length_of(view: EntryView) -> int:
    """Returns the approximate encoded size of an entry, for deciding whether to process it in a worker thread.

    `size_bytes` grows with every update until a checkpoint measures the entry, so it can be far too high. This function
    therefore inspects the CRDT state where that is cheap: for sets, Yjs documents, and states with few parts.
    """
    estimate = view.size_bytes
    if estimate <= _ESTIMATED_BYTES_MAX:
        return estimate
    found = _size_of_few(view.store)
    return estimate if found is None else min(estimate, found)


def value_length_of(view: EntryView) -> int:
    """Like `length_of`, for work that needs only the entry's value. A count is quick to read however large it is."""
    if view.size_bytes <= _ESTIMATED_BYTES_MAX:
        return view.size_bytes
    return _PART_BYTES if view.key.type_name in ("GCounter", "PNCounter") else length_of(view)


def length_of_parts(view: EntryView, parts: Any) -> int:
    """Like `length_of`, for a store with some parts of an entry. Complexity: O(these parts)."""
    estimate = view.size_bytes
    if estimate <= _ESTIMATED_BYTES_MAX:
        return estimate
    if isinstance(parts, Facts):
        return sum([_PART_BYTES + len(fact.data) for fact in parts.facts.values()])
    if isinstance(parts, Nested):
        return sum([len(entry) + length_of_parts(view, inner) for entry, inner in parts.keys.items()])
    found = _size_of_few(parts)
    return estimate if found is None else found


def _size_of_few(store: Any) -> int | None:
    """Returns the approximate encoded size of a CRDT state, or None if it has many parts or an unknown structure."""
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
    """Updates `entry.size_bytes` to the encoded size, and returns it.

    Complexity: O(entry), or O(1) if its encoding is cached. A Yjs document's size is approximated in O(stored updates).
    """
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
    """Returns True if an update of this size pushes an entry's estimated size past a limit, so it must be measured."""
    estimate = entry.size_bytes + size_bytes
    return estimate > ENTRY_BYTES_SOFT and (not entry.is_over_soft_limit or estimate > ENTRY_BYTES_MAX)


def require_room(
    entry: Entry,
    table: ReplicaTable,
    size_bytes: int,
    *,
    replaces: bool = False,
    document_bytes_max: int = DOCUMENT_BYTES_MAX,
) -> bool:
    """Adds an update's size to an entry's estimated size, and measures the entry if the estimate passes a limit.

    If the update replaces the value, only its own size counts. An update of size 0 is a removal, and is allowed even if
    concurrent updates on other nodes have made the entry too large.

    Returns:
        Whether the entry is above the soft limit.

    Raises:
        LimitExceeded: the entry would exceed the hard limit, or a Yjs update exceeds the limit for one update. Nothing
            was changed.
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
    if not replaces and (not entry.is_over_soft_limit or estimate > hard):
        estimate = measure(entry, table) + size_bytes
    if size_bytes and estimate > hard:
        raise LimitExceeded(
            f"entry {key_text(entry.key.key)} of {entry.size_bytes} bytes would exceed {hard} bytes with "
            f"{size_bytes} more; split it over several keys"
        )
    entry.size_bytes = estimate
    return estimate > soft
