"""A persistent hash table of the decoded elements of a set, or the top-level keys of a map or document.

A new version copies only the buckets that change, and shares the others. Comparing any two versions therefore skips
most buckets by identity, however many versions a slow reader has missed. Tables are immutable, and safe in threads.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from crdtmesh.crdts.core.values import PlainValue, encode, encode_all
from crdtmesh.crdts.parts import SETS

# The largest entries have about 200,000 parts. A bucket of theirs is copied and compared in about 0.1 ms.
_BUCKETS: Final = 128

# The value of these types is ordered by the canonical bytes of key and type together; see `KeyAndType.value`.
_ORDERED_WITH_TYPE: Final = frozenset({"ORMap", "UWMap"})

# Maps a key to its value, or the canonical bytes of an element to the element.
Parts = dict[Any, PlainValue]


class PartMap:
    """One version of a value. Without `buckets` it is empty."""

    __slots__ = ("_buckets", "_type_name")

    def __init__(self, type_name: str, buckets: list[Parts] | None = None) -> None:
        self._type_name = type_name
        self._buckets: list[Parts] = [{}] * _BUCKETS if buckets is None else buckets

    def replaced(self, keys: Sequence[PlainValue], value: Any) -> PartMap:
        """Returns a table without these keys or elements, and with all those of `value`."""
        is_set = self._type_name in SETS
        removed: Sequence[Any] = encode_all(keys) if is_set else keys
        added: Mapping[Any, PlainValue] = dict(zip(encode_all(value), value, strict=True)) if is_set else value
        buckets = self._buckets.copy()
        for index in {hash(name) % _BUCKETS for name in (*removed, *added)}:
            buckets[index] = buckets[index].copy()
        for name in removed:
            buckets[hash(name) % _BUCKETS].pop(name, None)
        for name, part in added.items():
            buckets[hash(name) % _BUCKETS][name] = part
        return PartMap(self._type_name, buckets)

    def value(self) -> PlainValue:
        """Returns the whole value."""
        return self._assembled(self._buckets)

    def unshared(self, other: PartMap) -> PlainValue:
        """Returns the value without the parts that it shares with another table. The rest may differ, or be equal."""
        return self._assembled(
            [
                {name: part for name, part in ours.items() if name not in theirs or theirs[name] is not part}
                for ours, theirs in zip(self._buckets, other._buckets, strict=True)
                if ours is not theirs
            ]
        )

    def _assembled(self, buckets: Iterable[Parts]) -> PlainValue:
        """Returns parts as a value, in the order in which the data type reads them."""
        parts: dict[Any, Any] = {}
        for bucket in buckets:
            parts.update(bucket)
        if self._type_name in SETS:
            return tuple([parts[name] for name in sorted(parts)])
        if self._type_name in _ORDERED_WITH_TYPE:
            keys = sorted(parts, key=lambda key: min([encode((key, kind)) for kind in parts[key]]))
        else:
            keys = sorted(parts, key=encode)
        return {key: parts[key] for key in keys}
