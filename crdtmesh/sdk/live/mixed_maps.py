"""`ctx.state` of maps whose values may be of different CRDT types."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import ClassVar, TypeVar, cast

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.errors import shorten
from crdtmesh.sdk.errors import invalid_operation
from crdtmesh.sdk.live.base import FixedDict, LiveState, normal
from crdtmesh.sdk.live.keyed import require_text
from crdtmesh.sdk.live.registry import LIVE_TYPES, live_type

L = TypeVar("L", bound=LiveState)


class _Forwarded(list[Operation]):
    """The operation list of a value inside a map. It also records each operation in the map, as an `update`."""

    def __init__(self, parent: MixedMap, key: str, type_name: str) -> None:
        super().__init__()
        self._to = parent, key, type_name

    def append(self, operation: Operation) -> None:
        """Records an operation here and in the map."""
        parent, key, type_name = self._to
        super().append(operation)
        parent._record("update", key, type_name, operation.name, *operation.arguments)
        parent._written[key, type_name] = parent._children[key, type_name]


class MixedMap(LiveState):
    """Base of maps from text to nested CRDTs: `ctx.state["stock", PNCounter].increment()`.

    A key may hold one value of each type. A key whose value was emptied in this turn, such as a set without elements,
    stays in the map until the turn ends.
    """

    __slots__ = ("_before", "_children", "_value", "_written")

    def __init__(self) -> None:
        """An empty map."""
        super().__init__()
        self._children: dict[tuple[str, str], LiveState] = {}
        self._written: dict[tuple[str, str], LiveState] = {}
        self._before: tuple[dict[tuple[str, str], LiveState], dict[tuple[str, str], LiveState]] = ({}, {})

    def __getitem__(self, entry: tuple[str, type[L]]) -> L:
        """Returns the value of a type under a key: `ctx.state["stock", PNCounter]`.

        If there is none, an empty value is returned, which becomes part of the map when it is changed.
        """
        if not isinstance(entry, tuple) or len(entry) != 2:
            raise invalid_operation(f"expected a key and a type, such as [{shorten(entry)}, PNCounter]")
        key, kind = entry
        require_text(key)
        child = self._children.get((key, kind.type_name))
        if child is None:
            child = live_type(kind.type_name)()
            self._attach(key, kind.type_name, child)
        return cast("L", child)

    def load_value(self, value: PlainValue) -> None:
        """Loads a full state: a mapping from key to type name to value."""
        if value is not None and not isinstance(value, Mapping):
            raise ValueError(f"expected a dict for a {self.type_name}, got {shorten(value)}")
        self._operations, self._children = [], {}
        for key, held in (value or {}).items():
            if not isinstance(held, Mapping):
                raise ValueError(f"expected types and values under {key!r:.64}, got {shorten(held)}")  # noqa: TRY004 - the host expects it
            for type_name, inner in held.items():
                child = live_type(type_name)()
                child.load_value(inner)
                self._attach(key, type_name, child)
        self._written = dict(self._children)
        self._before = dict(self._children), dict(self._written)

    def roll_back(self) -> None:
        """Undoes this turn's changes."""
        self._operations = []
        self._children, self._written = dict(self._before[0]), dict(self._before[1])
        for (key, type_name), child in self._children.items():
            child.roll_back()
            self._attach(key, type_name, child)

    def commit(self) -> None:
        """Makes this turn's changes the state."""
        self._operations = []
        for (key, type_name), child in self._children.items():
            child.commit()
            self._attach(key, type_name, child)
        self._before = dict(self._children), dict(self._written)

    def keys(self) -> tuple[str, ...]:
        """The keys, each once."""
        return tuple(dict.fromkeys(key for key, _ in self._written))

    @property
    def value(self) -> dict[str, PlainValue]:
        """The plain values, as `{key: {type name: value}}`."""
        read: dict[str, dict[str, PlainValue]] = {}
        for (key, type_name), child in self._written.items():
            read.setdefault(key, {})[type_name] = normal(child.value)
        return FixedDict({key: FixedDict(held) for key, held in read.items()})

    def _forget(self, key: str) -> None:
        for type_name in LIVE_TYPES:
            self._children.pop((key, type_name), None)
            self._written.pop((key, type_name), None)

    def _attach(self, key: str, type_name: str, child: LiveState) -> None:
        child._operations = _Forwarded(self, key, type_name)
        self._children[key, type_name] = child

    def __contains__(self, key: object) -> bool:
        return any((key, type_name) in self._written for type_name in LIVE_TYPES)

    def __iter__(self) -> Iterator[str]:
        return iter(self.keys())

    def __len__(self) -> int:
        return len(self.keys())


class RemovedWithKey(MixedMap):
    """Base of `ORMap` and `UWMap`, where removing a key does not override concurrent updates of it."""

    __slots__ = ()

    def remove(self, key: str) -> None:
        """Removes a key and everything that this node has seen under it. An absent key is ignored."""
        if key in self:
            self._record("remove", key)
        self._forget(key)

    def clear(self) -> None:
        """Removes all keys that this node has seen."""
        if self._written:
            self._record("clear")
        self._children, self._written = {}, {}


class ORMap(RemovedWithKey):
    """A map from text to nested CRDTs: `ctx.state["stock", PNCounter].increment()`.

    Removing a key resets the value under it. A concurrent update survives if it would survive a `reset` or `clear` of
    that value's type.
    """

    __slots__ = ()

    type_name: ClassVar[str] = "ORMap"


class RWMap(MixedMap):
    """A map from text to nested CRDTs: `ctx.state["cart", ORSet].add("milk")`.

    The removal of a key wins over every concurrent update of it.
    """

    __slots__ = ()

    type_name: ClassVar[str] = "RWMap"

    def remove(self, key: str) -> None:
        """Removes a key. The removal wins over concurrent updates, even if the key is absent here."""
        require_text(key)
        self._record("remove", key)
        self._forget(key)

    def reset(self) -> None:
        """Empties the map by forgetting all updates and removals that this node has seen.

        Concurrent updates survive.
        """
        self._record("reset")
        self._children, self._written = {}, {}


class UWMap(RemovedWithKey):
    """A map from text to nested CRDTs: `ctx.state["cart", ORSet].add("milk")`.

    An update survives a concurrent removal of its key, together with everything that was under the key at the time of
    the update. Use this map for small values only. It cannot hold `PNCounter`, `GCounter`, `PNCounterMap` or `Vote`;
    count with `ExactCounter` instead.
    """

    __slots__ = ()

    type_name: ClassVar[str] = "UWMap"
