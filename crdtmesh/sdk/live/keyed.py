"""The base of `ctx.state` classes with text keys, which read as dicts do."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, TypeVar

from crdtmesh.crdts.errors import shorten
from crdtmesh.sdk.errors import invalid_operation
from crdtmesh.sdk.live.base import Readable, plain

V = TypeVar("V")


class Keyed(Readable, Mapping[str, V]):
    """Base of `ctx.state` classes that are mappings: `keys`, `values`, `items`, `get`, `dict(...)` and `**`."""

    __slots__ = ()

    def get(self, key: str, default: Any = None) -> Any:
        """The item under a key, or the default."""
        return self[key] if key in self else default  # noqa: SIM401 - this is that `get`


class EditableKeyed(Keyed[V]):
    """Base of mappings whose items can also be assigned and deleted."""

    __slots__ = ()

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

    def __setitem__(self, key: str, value: Any) -> None:
        raise NotImplementedError

    def __delitem__(self, key: str) -> None:
        raise NotImplementedError


def require_text(key: object) -> None:
    """Rejects a key that the node would reject at the end of the turn.

    Raises:
        InvalidOperation: the key is not a string.
    """
    if not isinstance(key, str):
        raise invalid_operation(f"expected text as a key, got {shorten(key)}")
