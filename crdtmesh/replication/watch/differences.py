"""Differences between the value of an entry that a subscriber was shown and its present value."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from crdtmesh.crdts.core.values import PlainValue, encode
from crdtmesh.crdts.yjs.y_document import Y_DOCUMENT, Updates, news
from crdtmesh.replication.options import OFFLOAD_BYTES_MIN
from crdtmesh.replication.state.entry import EntryView
from crdtmesh.replication.state.entry_sizes import length_of

# Types whose value is a sequence of distinct elements in the order of their bytes, and types whose value is keyed.
SETS: Final = frozenset({"GSet", "ORSet", "RWSet", "TwoPhaseSet"})
MAPS: Final = frozenset({"JsonDocument", "LWWMap", "ORMap", "ORMultiMap", "PNCounterMap", "RWMap", "UWMap"})

# Memory of an object beside its text: CPython's header, and its place in a container.
_OBJECT_BYTES: Final = 64

SHOWN_BYTES: Final = 2 * _OBJECT_BYTES
"""Memory of a version whose value is not remembered."""

# Memory of a value for each encoded byte, about, where elements are small.
_MEMORY_PER_BYTE: Final = 8

# Memory of each element beside its text, with a few objects under a key.
_ELEMENT_BYTES: Final = 8 * _OBJECT_BYTES


class SetDifference(NamedTuple):
    """Elements that came and went."""

    added: tuple[PlainValue, ...]
    removed: tuple[PlainValue, ...]


class KeyChange(NamedTuple):
    """One key of a map. `had` and `has` tell an absent key from one whose value is None."""

    key: str
    had: bool
    old: PlainValue
    has: bool
    new: PlainValue


class MapDifference(NamedTuple):
    """Keys that came, went, or have another value."""

    keys: tuple[KeyChange, ...]


@dataclass(frozen=True, slots=True)
class DocumentDifference:
    """A Yjs document before and after edits; the event's `new` has these as an update."""

    old: "ShownDocument | None"
    new: "ShownDocument"

    @property
    def is_rewritten(self) -> bool:
        """Whether items have replaced others that were shown: a library that has the old ones keeps them for ever."""
        return self.old is not None and self.old.rewritten != self.new.rewritten


@dataclass(frozen=True, slots=True)
class Comparison:
    """An entry before and now; None where there was none, or is none. Of a long one the difference is worked out later.

    `is_latest`: only the entry's current value is wanted.
    """

    old: "Shown | None"
    new: "Shown | None"
    is_latest: bool = False


Difference = SetDifference | MapDifference | DocumentDifference | Comparison


class Shown:
    """The value of an entry at one version. Subscribers share it, so it is never changed.

    Args:
        read: gives the value of a long entry when it is first asked for, in any thread.
        size_bytes: memory of that value, about.

    Attributes:
        size_bytes: memory of the value with the index of its elements, about.
        is_long: to read and to compare it takes long.
    """

    __slots__ = ("__weakref__", "_elements", "_read", "_value", "is_long", "size_bytes", "version")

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
        self.is_long = read is not None
        self._value = value
        self._read = read
        self._elements: dict[bytes, PlainValue] | None = None

    @property
    def value(self) -> PlainValue:
        """Plain data."""
        read = self._read
        if read is not None:
            self._value = read()
            self._read = None
        return self._value

    def is_like(self, other: "Shown") -> bool:
        """Whether both have the same value."""
        return is_same(self.value, other.value)

    def elements(self) -> dict[bytes, PlainValue]:
        """The elements of a set by their canonical bytes, computed once."""
        if self._elements is None:
            assert isinstance(self.value, Sequence)
            self._elements = {encode(item): item for item in self.value}
        return self._elements


class ShownDocument(Shown):
    """A Yjs document at one version: its updates, which the entry shares, joined into one when asked for."""

    __slots__ = ("_store",)

    def __init__(self, version: int, store: Updates) -> None:
        super().__init__(version)
        store.coverage()
        self._store = Y_DOCUMENT.copy(store)
        self.size_bytes = _OBJECT_BYTES * (1 + len(store.live))

    @property
    def rewritten(self) -> int:
        """How often items of the document were replaced by others."""
        return self._store.rewritten

    def whole(self) -> bytes:
        """The document as one update. Complexity: O(document), once."""
        return self._store.value()

    def is_like(self, other: Shown) -> bool:
        """Whether both have the same content: updates may have been written anew."""
        return isinstance(other, ShownDocument) and self._store.edition is other._store.edition

    def news(self, old: "ShownDocument | None") -> bytes:
        """The content of this one beyond an older one, as one update."""
        return news(self._store, Y_DOCUMENT.bottom() if old is None else old._store)


def shown_of(type_name: str, view: EntryView) -> Shown:
    """The present value of an entry."""
    if type_name == Y_DOCUMENT.name:
        return ShownDocument(view.version, view.store)
    size_bytes = length_of(view)
    if size_bytes > OFFLOAD_BYTES_MIN:  # it is read in a thread, when its event is told
        return Shown(view.version, read=view.copied().value, size_bytes=_memory_of(view.store, size_bytes))
    return Shown(view.version, view.value())


def _memory_of(store: Any, size_bytes: int) -> int:
    """Memory of the value of a long entry, about: a few long texts take little more than in the store."""
    parts = (getattr(store, name, None) for name in ("keys", "live", "facts"))
    count = next((len(each) for each in (*parts, store) if isinstance(each, dict)), size_bytes)
    return min(_MEMORY_PER_BYTE * size_bytes, 2 * size_bytes + _ELEMENT_BYTES * count)


def whole(shown: Shown) -> PlainValue:
    """The value that was shown."""
    return shown.whole() if isinstance(shown, ShownDocument) else shown.value


def difference(type_name: str, old: Shown | None, new: Shown) -> Difference | None:
    """The difference within a set, a map or a document; None for other types, which are shown whole.

    Complexity: O(entry); of a document O(its updates).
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
    """Whether two values are the same one; `True`, `1` and `1.0` are three."""
    if isinstance(a, Mapping):
        return isinstance(b, Mapping) and a.keys() == b.keys() and all(is_same(a[key], b[key]) for key in a)
    if isinstance(a, list | tuple):
        if not isinstance(b, list | tuple) or len(a) != len(b):
            return False
        return all(is_same(x, y) for x, y in zip(a, b, strict=True))
    return type(a) is type(b) and a == b


def size_of(value: PlainValue | Difference) -> int:
    """Memory of a value in bytes, about."""
    kind = type(value)
    if kind is str or kind is bytes:  # most values, and to ask for an abstract type takes long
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
