"""The base of live objects that keep a copy of their whole state from before the turn."""

from __future__ import annotations

from typing import Generic, TypeVar

from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.sdk.live.base import LiveState

K = TypeVar("K")
V = TypeVar("V")


class Snapshot(LiveState, Generic[V]):
    """A live object that keeps the value as it was before the turn beside the value as it is."""

    __slots__ = ("_before", "_value")

    def __init__(self, value: V) -> None:
        """A state that reads as `value`; it is not changed in place."""
        super().__init__()
        self._value = value
        self._before = value

    def load_value(self, value: PlainValue) -> None:
        """Takes a whole state over."""
        self._value = self._before = self._parse(value)
        self._operations = []

    def _parse(self, value: PlainValue) -> V:
        """The value to keep; raises ValueError for a value that is none of the type."""
        raise NotImplementedError

    def roll_back(self) -> None:
        """Undoes this turn's changes."""
        self._operations = []
        self._value = self._before

    def commit(self) -> None:
        """Makes this turn's changes the state."""
        self._operations = []
        self._before = self._value


class Entries(Snapshot[dict[K, V]]):
    """A snapshot that is a dict. A turn copies it once, however many entries it changes."""

    __slots__ = ()

    def _editable(self) -> dict[K, V]:
        """The value, to be changed in place; the one from before the turn stays intact."""
        if self._value is self._before:
            self._value = dict(self._value)
        return self._value

    def __contains__(self, key: object) -> bool:
        return key in self._value

    def __len__(self) -> int:
        return len(self._value)
