"""Describes what an entry loses if `crdtmesh state restore` gives it its saved value."""

from collections import Counter
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from crdtmesh.crdts.reverting import is_same

_SHOWN_CHARS_MAX: Final = 60


class Loss(NamedTuple):
    """The number of elements or values that are removed or overwritten, and a description for the operator."""

    values: int = 0
    text: str = ""


def loss_of(type_name: str, current: Any, wanted: Any) -> Loss:
    """Compares an entry's current plain value with its saved value, which differs from it."""
    if type_name == "BoundedCounter":
        current, wanted = current["value"], wanted["value"]
    if type_name.endswith("Counter"):
        return Loss(1, f"goes from {current:,} to {wanted:,}")
    if isinstance(current, Mapping) and isinstance(wanted, Mapping):
        by_key = [_lost(value, wanted[key]) if key in wanted else _size(value) for key, value in current.items()]
        keys = sum(map(bool, by_key))
        return Loss(sum(by_key), f"loses {sum(by_key):,} values in {keys:,} of {len(current):,} keys")
    if isinstance(current, list | tuple) and isinstance(wanted, list | tuple):
        lost = _lost(current, wanted)
        return Loss(lost, f"loses {lost:,} of {len(current):,} elements")
    if isinstance(current, str | bytes) and len(current) > _SHOWN_CHARS_MAX:
        unit = "characters" if isinstance(current, str) else "bytes"
        return Loss(1, f"loses its current value of {len(current):,} {unit}")
    return Loss(1, f"loses its current value {repr(current)[:_SHOWN_CHARS_MAX]}")


def _lost(current: Any, wanted: Any) -> int:
    if isinstance(current, Mapping) and isinstance(wanted, Mapping):
        return sum(_lost(value, wanted[key]) if key in wanted else _size(value) for key, value in current.items())
    if isinstance(current, list | tuple) and isinstance(wanted, list | tuple):
        return (Counter(map(repr, current)) - Counter(map(repr, wanted))).total()
    return 0 if is_same(current, wanted) else _size(current)


def _size(value: Any) -> int:
    if isinstance(value, Mapping):
        return max(1, sum(map(_size, value.values())))
    return max(1, len(value)) if isinstance(value, list | tuple) else 1
