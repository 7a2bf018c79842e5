"""Reads some parts of a set, map or document, so that a small change is as cheap for readers as for its writer.

See `core.divisible` for what a part is. All functions take time in proportion to the parts that they are given, except
that the first use of a store may build its index.
"""

from collections.abc import Collection
from typing import Any, Final, NamedTuple

from crdtmesh.crdts import registry
from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.base import WHOLE, Touched
from crdtmesh.crdts.core.divisible import Divisible
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.json.json_changes import Edit, ListOrders, edits_of
from crdtmesh.crdts.json.json_parts import Keys, facts_of, name_of, place_at, visible_paths
from crdtmesh.crdts.json.json_tree import Facts, Path, plain, weight_of

SETS: Final = frozenset({"GSet", "ORSet", "RWSet", "TwoPhaseSet"})
KEYED: Final = frozenset({"JsonDocument", "LWWMap", "ORMap", "ORMultiMap", "PNCounterMap", "RWMap", "UWMap"})
DIVISIBLE: Final = SETS | KEYED
"""The names of the types that this module reads."""


def divisible(type_name: str) -> Divisible:
    """Returns the data type for a name in `DIVISIBLE`."""
    data_type: object = registry.get(type_name)
    assert isinstance(data_type, Divisible)
    return data_type


def keys_of(type_name: str, touched: Touched) -> list[PlainValue] | None:
    """Returns the elements or top-level keys that a change may have affected, each once; None if they are unknown."""
    if touched is WHOLE:
        return None
    data_type = divisible(type_name)
    keys = [data_type.part_key(name) for name in sorted(set(touched))]
    return keys if type_name in SETS else list(dict.fromkeys(keys))


class ChangedElements(NamedTuple):
    """Elements that a set has now, and elements that it lacks."""

    added: tuple[PlainValue, ...]
    removed: tuple[PlainValue, ...]


class ChangedKeys(NamedTuple):
    """Keys that a map has now, with their values, and keys that it lacks. In a document, `path` leads to the object."""

    path: Keys
    changed: dict[str, PlainValue]
    removed: list[str]


class ListSplice(NamedTuple):
    """Replaces `removed_count` elements of a list, from `start` on, by the `inserted` values."""

    start: int
    removed_count: int
    inserted: list[PlainValue]


class DocumentEdit(NamedTuple):
    """The splices of one list of a document, or the changed keys of one object. `path` has keys and list indices."""

    path: tuple[str | int, ...]
    changed: dict[str, PlainValue]
    removed: list[str]
    splices: list[ListSplice]


class DocumentExcerpt:
    """Like `Excerpt`, for a reader of a document that takes the changed elements of lists instead of whole lists.

    Attributes:
        store: a store with only the parts that the reader needs.
    """

    __slots__ = ("_edits", "store")

    def __init__(self, store: Facts, names: Collection[bytes], orders: ListOrders) -> None:
        self._edits = edits_of(store, sorted(names), orders)
        paths: list[Path] = []
        for edit in self._edits:
            paths += [(*edit.path, key) for key in edit.keys]
            paths += [(*edit.path, uid) for splice in edit.splices for uid in splice.inserted]
        self.store: Final = Facts(facts_of(store, [name_of(path) for path in paths]))

    def edits(self) -> list[DocumentEdit]:
        """Reads the parts. The reader applies the result in order."""
        return [self._read(edit) for edit in self._edits]

    def _read(self, edit: Edit) -> DocumentEdit:
        found = DocumentEdit(edit.steps, {}, [], [])
        for key in edit.keys:
            place = place_at(self.store, (*edit.path, key))
            if place is not None and weight_of(place):
                found.changed[key] = plain(place)
            else:
                found.removed.append(key)
        for splice in edit.splices:
            places: list[Any] = [place_at(self.store, (*edit.path, uid)) for uid in splice.inserted]
            found.splices.append(ListSplice(splice.start, splice.removed_count, [plain(place) for place in places]))
        return found


class Excerpt:
    """A copy of the changed parts of a store, which can be read later or in another thread.

    Attributes:
        store: a store with only these parts.
    """

    __slots__ = ("_names", "_paths", "_type_name", "store")

    def __init__(self, type_name: str, store: Any, names: Collection[bytes]) -> None:
        self._type_name = type_name
        self._names = sorted(names)  # because the order of a set of bytes differs between processes
        self._paths: list[Keys] = []
        if isinstance(store, Facts):
            self._paths = visible_paths(store, names)
            self._names = [name_of(path) for path in self._paths]
        self.store: Any = divisible(type_name).copy_parts(store, self._names)

    def elements(self) -> ChangedElements:
        """Reads the parts of a set."""
        added: Any = registry.get(self._type_name).value(self.store)
        present = set(values.encode_all(added))
        return ChangedElements(added, values.decode_all([name for name in self._names if name not in present]))

    def objects(self) -> list[ChangedKeys]:
        """Reads the parts of a map or a document."""
        if isinstance(self.store, Facts):
            return _changed_objects(self.store, self._paths)
        changed: Any = registry.get(self._type_name).value(self.store)
        keys = keys_of(self._type_name, self._names) or []
        return [ChangedKeys((), changed, [str(key) for key in keys if key not in changed])]


def _changed_objects(store: Facts, paths: list[Keys]) -> list[ChangedKeys]:
    objects: dict[Keys, ChangedKeys] = {}
    for path in paths:
        parent, key = path[:-1], path[-1]
        if parent not in objects:
            objects[parent] = ChangedKeys(parent, {}, [])
        place = place_at(store, path)
        if place is not None and weight_of(place):
            objects[parent].changed[key] = plain(place)
        else:
            objects[parent].removed.append(key)
    return list(objects.values())
