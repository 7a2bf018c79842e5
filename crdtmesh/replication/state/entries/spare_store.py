"""Reuses the private store of an actor's last snapshot, so that isolating a turn does not copy a large collection.

A snapshot needs its own store when another writer changes the entry during a turn. If several nodes write, that happens
in nearly every turn. The store of the previous snapshot differs from the entry in only a few parts, so it is kept, and
only those parts are replaced.
"""

from typing import Any, Final

from crdtmesh.crdts import registry
from crdtmesh.crdts.core.base import WHOLE, Touched
from crdtmesh.crdts.json.json_tree import Facts
from crdtmesh.crdts.parts import divisible

# Replacing one part takes about as long as copying this many. Sets and maps are copied in native code, but the copy of
# a document must build its own tree.
_COPIES_PER_PART: Final = 32
_COPIES_PER_DOCUMENT_PART: Final = 4


class SpareStore:
    """An outdated copy of one entry's store. It is dropped when a change is missed, or a new copy becomes cheaper."""

    __slots__ = ("_outdated", "_outdated_max", "_store", "_type_name", "_version")

    def __init__(self, type_name: str) -> None:
        self._type_name = type_name
        self._store: Any = None
        # The parts in which the copy may differ from the entry at `_version`; None if they are unknown.
        self._outdated: set[bytes] | None = None
        self._outdated_max = 0
        self._version = 0

    def take(self, store: Any, version: int) -> Any:
        """Returns a private copy of the entry's store, which has this version."""
        if self._store is None or self._outdated is None or version != self._version:
            copy = registry.get(self._type_name).copy(store)
        else:
            copy = self._store
            divisible(self._type_name).replace_parts(copy, store, sorted(self._outdated))
        copies_per_part = _COPIES_PER_DOCUMENT_PART if isinstance(store, Facts) else _COPIES_PER_PART
        self._store = None
        self._outdated = set()
        self._outdated_max = divisible(self._type_name).count_parts(store) // copies_per_part
        self._version = version
        return copy

    def give_back(self, store: Any) -> None:
        """Keeps the store of a snapshot that has been closed."""
        if self._outdated is not None:
            self._store = store

    def changed(self, touched: Touched, version: int) -> None:
        """Records the next version of the entry, with the changed parts that the copy lacks."""
        outdated = self._outdated
        if outdated is None or version <= self._version:
            return
        if touched is WHOLE or version != self._version + 1 or len(outdated) + len(touched) > self._outdated_max:
            self._store = None
            self._outdated = None
        else:
            outdated.update(touched)
            self._version = version
