"""Computes the difference between the value that a subscriber last saw and an entry's current value."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from crdtmesh.crdts.core.values import PlainValue, encode
from crdtmesh.crdts.yjs.y_document import Y_DOCUMENT, Updates, news
from crdtmesh.replication.options import OFFLOAD_BYTES_MIN
from crdtmesh.replication.state.entry import EntryView
from crdtmesh.replication.state.entry_sizes import length_of

# The value of a set type is a sequence of distinct elements in byte order. The value of a map type is a mapping.
SETS: Final = frozenset({"GSet", "ORSet", "RWSet", "TwoPhaseSet"})
MAPS: Final = frozenset({"JsonDocument", "LWWMap", "ORMap", "ORMultiMap", "PNCounterMap", "RWMap", "UWMap"})

# Memory overhead of an object: CPython's header and a slot in a container.
_OBJECT_BYTES: Final = 64

SHOWN_BYTES: Final = 2 * _OBJECT_BYTES
"""Memory that a watch needs per entry if it remembers only the version that the reader saw, and not the value."""

# Approximate memory of a decoded value per encoded byte, if its elements are small.
_MEMORY_PER_BYTE: Final = 8

# Memory overhead of one element, which may consist of a key and a few objects.
_ELEMENT_BYTES: Final = 8 * _OBJECT_BYTES


class SetDifference(NamedTuple):
    """The elements that were added to and removed from a set."""

    added: tuple[PlainValue, ...]
    removed: tuple[PlainValue, ...]


class KeyChange(NamedTuple):
    """The change of one map key. `had` and `has` distinguish an absent key from a key whose value is None."""

    key: str
    had: bool
    old: PlainValue
    has: bool
    new: PlainValue


class MapDifference(NamedTuple):
    """The keys of a map that were added, removed or changed."""

    keys: tuple[KeyChange, ...]


@dataclass(frozen=True, slots=True)
class DocumentDifference:
    """A watched Yjs document before and after edits. `WatchEvent.new` holds the edits as a Yjs update."""

    old: "ShownDocument | None"
    new: "ShownDocument"

    @property
    def is_rewritten(self) -> bool:
        """Whether Yjs items were replaced by different items with the same ids between the two versions.

        This matters to a client, whose Yjs library would otherwise keep the replaced items forever.
        """
        return self.old is not None and self.old.rewritten != self.new.rewritten


@dataclass(frozen=True, slots=True)
class Comparison:
    """The old and new value of an entry, whose difference is not computed yet.

    A value of None means that the entry had no state.

    For a large entry, a worker thread computes the difference. If `is_latest` is set, only the new value is wanted.
    """

    old: "Shown | None"
    new: "Shown | None"
    is_latest: bool = False


Difference = SetDifference | MapDifference | DocumentDifference | Comparison


class Shown:
    """The value of an entry at one version, as watches see it. It is immutable, because subscribers share it.

    Args:
        read: for a large entry, computes the value on first access. It may be called in any thread.
        size_bytes: approximate memory of that value.

    Attributes:
        size_bytes: approximate memory of the value and of the index of its elements.
        is_large: True if the entry is large, so that reading and comparing it should run in a thread.
    """

    __slots__ = ("__weakref__", "_elements", "_read", "_value", "is_large", "size_bytes", "version")

    def __init__(
        self,
        version: int,
        value: PlainValue = None,
        *,
        read: Callable[[], PlainValue] | None = None,
        size_bytes: int = 0,
    ) -> None:
        self.version = version
        self.size_bytes = size_bytes or 2 * size_of(value)
        self.is_large = read is not None
        self._value = value
        self._read = read
        self._elements: dict[bytes, PlainValue] | None = None

    @property
    def value(self) -> PlainValue:
        """The value as plain data."""
        read = self._read
        if read is not None:
            self._value = read()
            self._read = None
        return self._value

    def is_like(self, other: "Shown") -> bool:
        """Returns True if both have the same value."""
        return is_same(self.value, other.value)

    def elements(self) -> dict[bytes, PlainValue]:
        """Returns the elements of a set by their canonical bytes. The result is cached."""
        if self._elements is None:
            assert isinstance(self.value, Sequence)
            self._elements = {encode(item): item for item in self.value}
        return self._elements


class ShownDocument(Shown):
    """A Yjs document at one version. It shares its updates with the entry, and merges them only on demand."""

    __slots__ = ("_store",)

    def __init__(self, version: int, store: Updates) -> None:
        super().__init__(version)
        store.coverage()
        self._store = Y_DOCUMENT.copy(store)
        self.size_bytes = _OBJECT_BYTES * (1 + len(store.live))

    @property
    def rewritten(self) -> int:
        """How many joins have replaced Yjs items of the document with different items that have the same ids."""
        return self._store.rewritten

    def whole(self) -> bytes:
        """Returns the whole document as one Yjs update. Complexity: O(document) for the first call."""
        return self._store.value()

    def is_like(self, other: Shown) -> bool:
        """Returns True if both have the same content, even if their updates have been re-encoded."""
        return isinstance(other, ShownDocument) and self._store.edition is other._store.edition

    def news(self, old: "ShownDocument | None") -> bytes:
        """Returns one Yjs update with the content that this version adds to `old`."""
        return news(self._store, Y_DOCUMENT.bottom() if old is None else old._store)


def shown_of(type_name: str, view: EntryView) -> Shown:
    """Captures the current value of an entry."""
    if type_name == Y_DOCUMENT.name:
        return ShownDocument(view.version, view.store)
    size_bytes = length_of(view)
    # a large entry is only copied now; a thread decodes it before the event is delivered
    if size_bytes > OFFLOAD_BYTES_MIN:
        return Shown(view.version, read=view.copied().value, size_bytes=_memory_of(view.store, size_bytes))
    return Shown(view.version, view.value())


def _memory_of(store: Any, size_bytes: int) -> int:
    """Estimates the memory of a large entry's value. A few large strings take little more than their encoded size."""
    parts = (getattr(store, name, None) for name in ("keys", "live", "facts"))
    count = next((len(each) for each in (*parts, store) if isinstance(each, dict)), size_bytes)
    return min(_MEMORY_PER_BYTE * size_bytes, 2 * size_bytes + _ELEMENT_BYTES * count)


def whole(shown: Shown) -> PlainValue:
    """Returns the complete value; for a document, as one Yjs update."""
    return shown.whole() if isinstance(shown, ShownDocument) else shown.value


def difference(type_name: str, old: Shown | None, new: Shown) -> Difference | None:
    """Returns the difference of a set, map or document, or None for other types, which are always sent in full.

    Complexity: O(entry), or O(updates) for a document.
    """
    if isinstance(new, ShownDocument):
        return DocumentDifference(old if isinstance(old, ShownDocument) else None, new)
    if type_name in SETS:
        before, after = old.elements() if old is not None else {}, new.elements()
        return SetDifference(
            tuple(item for data, item in after.items() if data not in before),
            tuple(item for data, item in before.items() if data not in after),
        )
    if type_name in MAPS:
        return MapDifference(_keys_changed(old.value if old is not None else {}, new.value))
    return None


def is_same(a: PlainValue, b: PlainValue) -> bool:
    """Compares two values strictly, so that `True`, `1` and `1.0` are all different."""
    if isinstance(a, Mapping):
        return isinstance(b, Mapping) and a.keys() == b.keys() and all(is_same(a[key], b[key]) for key in a)
    if isinstance(a, list | tuple):
        if not isinstance(b, list | tuple) or len(a) != len(b):
            return False
        return all(is_same(x, y) for x, y in zip(a, b, strict=True))
    return type(a) is type(b) and a == b


def size_of(value: PlainValue | Difference) -> int:
    """Estimates the memory of a value in bytes."""
    kind = type(value)
    if kind is str or kind is bytes:  # fast path for the common types, because checks for abstract types are slow
        return _OBJECT_BYTES + len(value)  # type: ignore[arg-type]
    if kind is int or value is None:
        return _OBJECT_BYTES
    if isinstance(value, Comparison):
        return sum(each.size_bytes for each in (value.old, value.new) if each is not None)
    if isinstance(value, Mapping):
        return _OBJECT_BYTES + sum(_OBJECT_BYTES + len(key) + size_of(item) for key, item in value.items())
    if isinstance(value, Sequence):
        return _OBJECT_BYTES + sum(map(size_of, value))
    return _OBJECT_BYTES


def _keys_changed(old: PlainValue, new: PlainValue) -> tuple[KeyChange, ...]:
    assert isinstance(old, Mapping)
    assert isinstance(new, Mapping)
    changes = [KeyChange(key, True, item, False, None) for key, item in old.items() if key not in new]
    for key, item in new.items():
        if key not in old:
            changes.append(KeyChange(key, False, None, True, item))
        elif not is_same(old[key], item):
            changes.append(KeyChange(key, True, old[key], True, item))
    return tuple(changes)
