"""The view of an object within a JSON document."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, ClassVar, Self, cast

from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.sdk.live.base import normal
from crdtmesh.sdk.live.json_view import (
    Document,
    Item,
    Path,
    View,
    is_needless_write,
    is_view_of,
    require_fit,
    warn_of_replacement,
)
from crdtmesh.sdk.live.keyed import Keyed, require_text


class JsonObject(View, Keyed[Item]):
    """An object within a document: `doc["a"]["b"] = 1`.

    A view refers to a key: after `doc["a"] = ...`, an earlier view of `doc["a"]` shows the new value, with a
    `StateWarning`. Within a list, a view follows its element to a new index. If the element is removed or replaced,
    the view becomes read-only and keeps the last value.
    """

    __slots__ = ("_is_operator_result",)

    _update_keyword: ClassVar[str] = "fields"

    def __init__(self, document: Document, path: Path, removed: Any = None, held: Any = None) -> None:
        super().__init__(document, path, removed, held)
        self._is_operator_result = False

    def clear(self) -> None:
        """Removes all keys that this node has seen. Concurrent writes survive."""
        if held := self._held:
            self._document._record("set", self._path, {})
            for key in tuple(held):
                self._drop(key)

    def _update(self, items: dict[str, Any]) -> None:
        path, held = self._path, self._held
        items = {key: value for key, value in items.items() if not is_needless_write(value, held.get(key))}
        written = cast("dict[str, PlainValue]", normal(items))
        require_fit(path, written)
        warn_of_replacement(held, items)
        replaced = [key for key in written if not is_view_of(items[key], held.get(key))]
        if written:
            self._document._record("update", path, written)
        for key in replaced:
            self._store(key, written[key])

    def _store(self, key: str, written: PlainValue) -> None:
        held = self._held
        self._document._note_replacement((*self._steps, key), held.get(key))
        held[key] = self._document._editable(written)

    def _drop(self, key: str) -> None:
        held = self._held
        self._document._note_replacement((*self._steps, key), held[key])
        del held[key]

    def _last_key(self) -> str:
        return cast("str", self._held.last_key())

    def _ends_edit_of(self, held: Any) -> bool:
        # `doc[key] |= fields` ends with an assignment. Any other assignment of an object's view is a replacement,
        # on which programs may rely, because it outlives a concurrent deletion.
        is_operator_result = self._is_operator_result
        self._is_operator_result = False
        return is_operator_result and super()._ends_edit_of(held)

    def __ior__(self, other: Mapping[str, Any] | Iterable[tuple[str, Any]]) -> Self:  # type: ignore[override]  # `|` returns a dict
        self.update(other)
        self._is_operator_result = True
        return self

    def __getitem__(self, key: str) -> Item:
        return self._item(key)

    def __setitem__(self, key: str, value: Any) -> None:
        require_text(key)
        path, before = (*self._path, key), self._held.get(key)
        if is_needless_write(value, before):
            return
        written = self._document._record_set(path, before, value)
        if not is_view_of(value, before):
            self._store(key, written)

    def __delitem__(self, key: str) -> None:
        if key not in self._held:
            raise KeyError(key)
        self._document._record("delete", (*self._path, key))
        self._drop(key)

    def __contains__(self, key: object) -> bool:
        return key in self._held

    def __iter__(self) -> Iterator[str]:
        return iter(tuple(self._held))
