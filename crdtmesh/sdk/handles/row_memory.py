"""Remembers the fields that a row's object had when a table read or wrote it.

A copy from `dataclasses.replace` shares its lists with the original. A change of such a list also changes the object
that `save` gets as `was`, so only the remembered fields can show it. Handles are often made for one request, so the
memory belongs to the process.
"""

import sys
import weakref
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

_CONTAINERS: Final = frozenset({list, tuple, dict})

# Objects without weak references are swept when their number has doubled, and is at least this.
_SWEPT_MIN: Final = 256


class Remembered(NamedTuple):
    """The stored fields of an object, and the `RowFormat` that converts them."""

    fields: dict[str, Any]
    row_format: Any


class _Item(NamedTuple):
    holder: Any  # a weak reference to the object, or the object itself
    fields: dict[str, Any]  # a copy that shares nothing with the object
    row_format: Any


class RowMemory:
    """Finds objects by identity. Clients in several threads share it, so each change is one operation of a dict."""

    def __init__(self) -> None:
        self._weak: dict[int, _Item] = {}
        self._strong: dict[int, _Item] = {}  # dicts, and classes with slots
        self._sweep_at = _SWEPT_MIN

    def remember(self, row: Any, fields: Mapping[str, Any], row_format: Any, *, has_defaults: bool = False) -> None:
        """Records an object that may have a nested value. `has_defaults` says that it has further fields."""
        if not has_defaults and _CONTAINERS.isdisjoint(map(type, fields.values())):
            return
        key, copy = id(row), _copied(dict(fields))
        if type(row).__weakrefoffset__:
            self._weak[key] = _Item(weakref.ref(row, lambda _: self._weak.pop(key, None)), copy, row_format)
            return
        self._strong[key] = _Item(row, copy, row_format)
        if len(self._strong) >= self._sweep_at:
            self._sweep()

    def recall(self, row: Any) -> Remembered | None:
        """Returns what was last recorded for this very object."""
        item = self._weak.get(id(row)) or self._strong.get(id(row))
        return None if item is None else Remembered(_copied(item.fields), item.row_format)

    def _sweep(self) -> None:
        """Drops the objects to which nothing else refers."""
        unused = _references(_Item(object(), {}, None))
        for key, item in self._strong.copy().items():
            if _references(item) <= unused:
                self._strong.pop(key, None)
        self._sweep_at = max(_SWEPT_MIN, 2 * len(self._strong))


def _copied(value: Any) -> Any:
    if type(value) is dict:
        return {name: _copied(item) if type(item) in _CONTAINERS else item for name, item in value.items()}
    return [_copied(item) if type(item) in _CONTAINERS else item for item in value]


def _references(item: _Item) -> int:
    return sys.getrefcount(item.holder)


ROW_MEMORY: Final = RowMemory()
"""The process's only instance."""
