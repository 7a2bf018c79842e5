"""The base of `ctx.state` classes with text keys, which have the methods and operators of Python's `dict`."""

from __future__ import annotations

import abc
from collections.abc import Iterable, Iterator, Mapping, MutableMapping
from contextlib import suppress
from typing import TYPE_CHECKING, Any, ClassVar, Self, TypeVar

from crdtmesh.crdts.errors import shorten
from crdtmesh.sdk.errors import invalid_operation
from crdtmesh.sdk.live.base import Readable, detached, plain

if TYPE_CHECKING:
    from _typeshed import SupportsKeysAndGetItem

V = TypeVar("V")


class Keyed(Readable, MutableMapping[str, V]):
    """Base of `ctx.state` classes that are mappings."""

    __slots__ = ()

    _update_keyword: ClassVar[str] = ""
    """The name by which programs may pass the first argument of `update`, if any."""

    def get(self, key: str, default: Any = None) -> Any:
        """The item under a key, or the default."""
        return self[key] if key in self else default

    def pop(self, key: str, *default: Any) -> Any:
        """Removes a key and returns its item as plain data, or the default if the key is absent.

        Raises:
            KeyError: the key is absent, and there is no default.
        """
        if default and key not in self:
            return default[0]
        item = plain(self[key])
        del self[key]
        return item

    def setdefault(self, key: str, default: Any = None) -> Any:
        """Returns the item under a key, after setting it to the default if the key is absent."""
        if key not in self:
            self[key] = default
        return self[key]

    def popitem(self) -> tuple[str, V]:
        """Removes the last key, and returns it with its item as plain data. Raises KeyError if there is none."""
        key = self._last_key()
        return key, self.pop(key)

    def update(self, other: SupportsKeysAndGetItem[str, V] | Iterable[tuple[str, V]] = (), /, **named: Any) -> None:
        """Writes the given keys, even if their values stay the same, and leaves the others: `|=`.

        Raises:
            InvalidOperation: a key or a value cannot be written; nothing was changed.
        """
        items = dict(other, **named)
        if list(items) == list(named) == [self._update_keyword]:
            with suppress(TypeError, ValueError):  # it has no items, so it is the value for a key of that name
                items = dict(named[self._update_keyword])
        self._update(items)

    def copy(self) -> dict[str, V]:
        """Returns an independent deep copy, of ordinary dicts and lists. So does `|`."""
        return {key: detached(item) for key, item in self.items()}

    @abc.abstractmethod
    def _update(self, items: dict[str, Any]) -> None:
        """Checks all items, and then writes them."""

    @abc.abstractmethod
    def _last_key(self) -> str:
        """Returns the last key without visiting the others, or raises KeyError if there is none."""

    def __or__(self, other: Mapping[str, V]) -> dict[str, V]:
        return {**self.copy(), **detached(other)}

    def __ror__(self, other: Mapping[str, V]) -> dict[str, V]:
        return {**detached(other), **self.copy()}

    def __ior__(self, other: Mapping[str, V] | Iterable[tuple[str, V]]) -> Self:
        self.update(other)
        return self

    def __reversed__(self) -> Iterator[str]:
        return reversed(tuple(self))


def require_text(key: object) -> None:
    """Rejects a key that the node would reject at the end of the turn.

    Raises:
        InvalidOperation: the key is not a string.
    """
    if not isinstance(key, str):
        raise invalid_operation(f"expected text as a key, got {shorten(key)}")
