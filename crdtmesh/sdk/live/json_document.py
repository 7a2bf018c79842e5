"""`ctx.state` of a JSON document: objects and lists that are changed in place."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, ClassVar, TypeAlias, cast, overload

from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.errors import InvalidOperation, shorten
from crdtmesh.crdts.json.json_edits import SCALARS, require_room
from crdtmesh.sdk.errors import as_sdk_error, invalid_operation
from crdtmesh.sdk.live.base import FixedDict, Readable, normal
from crdtmesh.sdk.live.entries import KeyedEntries
from crdtmesh.sdk.live.keyed import EditableKeyed, require_text
from crdtmesh.sdk.live.undo import UndoDict, splice

Item: TypeAlias = Any
"""An item of a document: a scalar, a `JsonObject` or a `JsonList`. Its type is not known statically."""

_Path: TypeAlias = tuple[str | int, ...]


class _Shift:
    """A list edit that changed the indices of elements, as a link in the chain of a document's edits.

    Each view refers to the last link that it has seen, and the document to the newest link. Older links are therefore
    freed with their views.

    Attributes:
        path: the list's path.
        removed: the element that was removed or replaced, if any.
        source: the index at which an element was taken out; None for an insert.
        target: the index at which an element was put in; None for a deletion.
        is_move: both are the same element.
        next: the following edit, or None.
    """

    __slots__ = ("is_move", "next", "path", "removed", "source", "target")

    def __init__(
        self, path: _Path = (), removed: Any = None, source: int | None = None, target: int | None = None
    ) -> None:
        self.path = path
        self.removed = removed
        self.source = source
        self.target = target
        self.is_move = source != target and source is not None and target is not None
        self.next: _Shift | None = None

    def index_after(self, index: int) -> int | None:
        """Returns the new index of an element, or None if the edit removed or replaced it."""
        if index == self.source:
            return self.target if self.is_move else None
        if self.source is not None and index > self.source:
            index -= 1
        return index + 1 if self.target is not None and index >= self.target else index


class _View(Readable):
    """A view of an object or list in a document. It is identified by its path, whose indices follow list edits."""

    __slots__ = ("_document", "_removed", "_seen", "_steps")

    def __init__(self, document: JsonDocument, path: _Path, removed: Any = None) -> None:
        self._document = document
        self._steps = path
        self._seen = document._shift
        # If the view is within an element that was removed from its list: that element, where `_steps` then starts.
        self._removed = removed

    def _follow(self) -> None:
        """Adjusts the path to the list edits since the view was last used."""
        while self._removed is None and (shift := self._seen.next) is not None:
            self._seen, steps, depth = shift, self._steps, len(shift.path)
            if len(steps) > depth and steps[:depth] == shift.path and isinstance(step := steps[depth], int):
                index = shift.index_after(step)
                if index is None:
                    self._removed, self._steps = shift.removed, steps[depth + 1 :]
                else:
                    self._steps = (*shift.path, index, *steps[depth + 1 :])

    @property
    def _path(self) -> _Path:
        """The path at which to make a change.

        Raises:
            InvalidOperation: the view is no longer part of the document.
        """
        self._follow()
        if self._removed is not None:
            raise invalid_operation("this element was removed from its list or replaced, so it cannot be changed")
        return self._steps

    @property
    def _held(self) -> Any:
        """The value at this view's path now, shared with the document."""
        self._follow()
        return _value_at(self._document._value if self._removed is None else self._removed, self._steps)

    @property
    def value(self) -> Any:
        """The value at this view's path, as a read-only copy: dicts, tuples and scalars."""
        return _fresh(self._held)

    def _item(self, step: str | int) -> Item:
        held = self._held[step]
        path = (*self._steps, step)
        if isinstance(held, Mapping):
            return JsonObject(self._document, path, self._removed)
        return JsonList(self._document, path, self._removed) if isinstance(held, list) else held

    def __len__(self) -> int:
        return len(self._held)


class JsonObject(_View, EditableKeyed[Item]):
    """An object within a document: `doc["a"]["b"] = 1`.

    A view refers to a key: after `doc["a"] = ...`, an earlier view of `doc["a"]` shows the new value. Within a list, a
    view follows its element to a new index. If the element is removed or replaced, the view becomes read-only and
    keeps the last value.
    """

    __slots__ = ()

    def update(self, fields: Mapping[str, Any]) -> None:
        """Sets several keys, and leaves the others.

        Raises:
            InvalidOperation: the mesh can't hold a value, or it would be nested too deep; nothing was changed.
        """
        written = cast("dict[str, PlainValue]", normal(dict(fields)))
        _require_room(self._path, written)
        if written:
            held = self._held
            self._document._record("update", self._path, written)
            for key, value in written.items():
                held[key] = self._document._editable(value)

    def __getitem__(self, key: str) -> Item:
        return self._item(key)

    def __setitem__(self, key: str, value: Any) -> None:
        require_text(key)
        path, held = (*self._path, key), self._held
        held[key] = self._document._editable(self._document._record_set(path, value))

    def __delitem__(self, key: str) -> None:
        if key not in self._held:
            raise KeyError(key)
        self._document._record("delete", (*self._path, key))
        del self._held[key]

    def __contains__(self, key: object) -> bool:
        return key in self._held

    def __iter__(self) -> Iterator[str]:
        return iter(tuple(self._held))


class JsonList(_View):
    """A list within a document: `doc["steps"].insert(0, "begin")`.

    Indices refer to the list as this turn sees it. The mesh tracks elements by identity, so concurrent inserts, moves
    and deletes cannot redirect a change to another element.
    """

    __slots__ = ()

    def insert(self, index: int, value: Any) -> None:
        """Inserts an element before an index. As with `list.insert`, an index out of range means the nearest end.

        Raises:
            InvalidOperation: the mesh can't hold the value, or it would be nested too deep; nothing was changed.
        """
        at = slice(index, None).indices(len(self))[0]
        written = normal(value)
        _require_room(self._path, (written,))
        is_append = at == len(self)
        self._document._record("insert", self._path, at, written)
        self._splice(at, at, [self._document._editable(written)])
        if not is_append:
            self._shifted(None, None, at)

    def append(self, value: Any) -> None:
        """Appends an element; raises as `insert` does."""
        self.insert(len(self), value)

    def extend(self, items: Iterable[Any]) -> None:
        """Appends several elements; raises as `insert` does."""
        written = cast("tuple[PlainValue, ...]", normal(tuple(items)))
        _require_room(self._path, written)
        if written:
            end = len(self)
            self._document._record("extend", self._path, written)
            self._splice(end, end, self._document._editable(written))

    def move(self, index: int, to: int) -> None:
        """Moves an element to another index.

        The element keeps its identity, so a concurrent change applies to it at its new position.

        Args:
            index: its current index; negative values count from the end.
            to: its index after the move.

        Raises:
            IndexError: an index is out of range.
        """
        at, target = self._index(index), self._index(to)
        if at == target:
            return
        element = self._held[at]
        self._document._record("move", self._path, at, target)
        self._splice(at, at + 1, [])
        self._splice(target, target, [element])
        self._shifted(None, at, target)

    def pop(self, index: int = -1) -> Any:
        """Removes an element and returns it as plain data.

        Raises:
            IndexError: the index is out of range.
        """
        at = self._index(index)
        element = _fresh(self._held[at])
        del self[at]
        return element

    def index(self, value: Any) -> int:
        """Returns the index of the first element that equals the value.

        Raises:
            ValueError: there is no such element.
        """
        for at, element in enumerate(self):
            if element == value:
                return at
        raise ValueError(f"{shorten(value)} is not in the list")

    def remove(self, value: Any) -> None:
        """Removes the first element that equals the value; raises as `index` does."""
        del self[self.index(value)]

    @overload
    def __getitem__(self, index: int) -> Item: ...

    @overload
    def __getitem__(self, index: slice) -> list[Item]: ...

    def __getitem__(self, index: int | slice) -> Item:
        if isinstance(index, slice):
            return [self._item(at) for at in range(len(self))[index]]
        return self._item(self._index(index))

    def __setitem__(self, index: int, value: Any) -> None:
        at = self._index(index)
        before = self._held[at]
        written = self._document._record_set((*self._path, at), value)
        is_written_back = isinstance(value, _View) and value._held is before
        if not is_written_back:
            self._splice(at, at + 1, [self._document._editable(written)])
            self._shifted(before, at, at)

    def __delitem__(self, index: int) -> None:
        at = self._index(index)
        before = self._held[at]
        self._document._record("delete", (*self._path, at))
        self._splice(at, at + 1, [])
        self._shifted(before, at, None)

    def _splice(self, start: int, stop: int, elements: list[Any]) -> None:
        splice(self._document._undo, self._held, start, stop, elements)

    def _shifted(self, removed: PlainValue, source: int | None, target: int | None) -> None:
        """Records an edit for the views of this list's elements; see `_Shift`."""
        shift = _Shift(self._path, removed, source, target)
        self._document._shift.next = shift
        self._document._shift = shift

    def __iter__(self) -> Iterator[Item]:
        # If the caller deletes elements while iterating, stop at the new end.
        return (self._item(index) for index in range(len(self)) if index < len(self))

    def _index(self, index: int) -> int:
        size = len(self)
        if not isinstance(index, int):
            raise TypeError(f"expected an integer as an index, got {shorten(index)}")
        if not -size <= index < size:
            raise IndexError(f"index {index} in a list of {size}")
        return index % size


class JsonDocument(KeyedEntries[Any], EditableKeyed[Item]):
    """A document of nested objects and lists: `ctx.state["order"]["lines"].append({"item": "milk"})`.

    Reading gives scalars, and views of objects and lists that are changed in place. Concurrent changes at different
    paths are all kept, at any depth. If a scalar is written concurrently, the later write wins.
    """

    __slots__ = ("_shift",)

    type_name: ClassVar[str] = "JsonDocument"

    def __init__(self, fields: Mapping[str, Any] | None = None) -> None:
        """Creates a document from `fields`, for tests of handlers."""
        super().__init__()
        self.load_value(normal(dict(fields or {})))
        self._shift = _Shift()

    @property
    def value(self) -> dict[str, PlainValue]:
        """A read-only copy of the document, with this turn's changes so far; lists are tuples."""
        return cast("dict[str, PlainValue]", _fresh(self._value))

    def set(self, fields: Mapping[str, Any]) -> None:
        """Replaces the whole document.

        Raises:
            InvalidOperation: the mesh can't hold a value, or it would be nested too deep; nothing was changed.
        """
        self._value = self._editable(self._record_set((), dict(fields)))

    def clear(self) -> None:
        """Removes all content that this node has seen."""
        if self._value:
            self._record("clear")
            self._replace_all({})

    def update(self, fields: Mapping[str, Any]) -> None:
        """Sets several keys of the root in one change, and leaves the others; raises as `set` does."""
        self._root.update(fields)

    @property
    def _root(self) -> JsonObject:
        return JsonObject(self, ())

    def _parse_part(self, key: str, part: PlainValue) -> Any:
        return self._editable(part)

    def _editable(self, value: PlainValue) -> Any:
        """Converts a plain value to the containers of this document: `UndoDict` and `list`."""
        if type(value) in SCALARS:
            return value
        if isinstance(value, Mapping):
            return UndoDict(self._undo, {key: self._editable(item) for key, item in value.items()})
        return list(map(self._editable, value)) if isinstance(value, tuple | list) else value

    def _record_set(self, path: _Path, value: Any) -> PlainValue:
        """Checks and records a replacement. Returns the value as it will be stored."""
        written = normal(value)
        _require_room(path, written)
        self._record("set", path, written)
        return written

    def __getitem__(self, key: str) -> Item:
        return self._root[key]

    def __setitem__(self, key: str, value: Any) -> None:
        self._root[key] = value

    def __delitem__(self, key: str) -> None:
        del self._root[key]


def _value_at(held: Any, path: _Path) -> Any:
    for step in path:
        held = held[step]
    return held


def _fresh(held: PlainValue) -> PlainValue:
    if isinstance(held, Mapping):
        return FixedDict({key: _fresh(inner) for key, inner in held.items()})
    return tuple(map(_fresh, held)) if isinstance(held, tuple | list) else held


def _require_room(path: _Path, value: PlainValue) -> None:
    try:
        require_room(path, value)
    except InvalidOperation as error:
        raise as_sdk_error(error) from None
