"""The interface of sets, maps and documents, whose stores consist of parts that change independently.

A *part* is an element of a set, a key of a map, or a key or list element in a document, with all the dots under it.
Its *name* is the bytes that `DataType.absorb` reports when the part changes.
"""

import abc
from collections.abc import Iterable, Sequence
from typing import Any, Final

from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.values import PlainValue

FEW_PARTS: Final = 64
"""Up to this many parts, copying a whole store is about as quick as selecting some of them."""


class Divisible(abc.ABC):
    """Base of the data types whose parts can be read without visiting the rest of the store."""

    @abc.abstractmethod
    def count_parts(self, store: Any) -> int:
        """Returns roughly how many parts a store has, in O(1)."""

    @abc.abstractmethod
    def copy_parts(self, store: Any, names: Iterable[bytes]) -> Any:
        """Returns an independent store with only the named parts, in O(their size). Absent parts are skipped."""

    @abc.abstractmethod
    def replace_parts(self, store: Any, source: Any, names: Sequence[bytes]) -> None:
        """Updates an outdated copy of `source` in place. `names` must have all that `absorb` has reported since."""

    def part_name(self, key: PlainValue) -> bytes:
        """Returns a name for the part that holds an element or a top-level key."""
        return values.encode(key)

    def target_name(self, target: PlainValue) -> bytes | None:
        """Returns the top-level part that an operation's first argument selects, or None for the whole store."""
        return self.part_name(target)

    def part_key(self, name: bytes) -> PlainValue:
        """Returns the element or top-level key to which a part belongs."""
        return values.decode(name)
