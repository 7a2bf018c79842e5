"""The limit on the places of a JSON document. A place is an object, a list or a scalar."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import InvalidOperation
from crdtmesh.crdts.json.json_codec import STEPS_MAX
from crdtmesh.crdts.json.json_edits import SCALARS, find, steps_of
from crdtmesh.crdts.json.json_tree import Facts

PLACES_MAX: Final = 250_000
"""A place takes about 800 bytes of memory, whatever its value. 4 MiB of typical JSON have about as many."""


def places_written(operation: Operation) -> int:
    """Returns how many places an operation writes. Above `PLACES_MAX` it stops counting, so the result may be less."""
    if operation.name not in {"set", "update", "insert", "extend"} or not operation.arguments:
        return 0
    level: list[Any] = [operation.arguments[-1]]
    count = 1 if operation.name in {"set", "insert"} else 0
    for _ in range(STEPS_MAX + 1):  # a deeper value is refused for its depth
        below: list[Any] = []
        for value in level:
            if type(value) not in SCALARS and isinstance(value, (Mapping, list, tuple)):
                count += len(value)
                if count > PLACES_MAX:
                    return count
                below.extend(value.values() if isinstance(value, Mapping) else value)
        if not below:
            break
        level = below
    return count


def require_places(store: Facts, operation: Operation) -> None:
    """Checks that an operation keeps a document within the limit. One that is above it may change, but not grow.

    Raises:
        InvalidOperation: the operation or the document would have too many places.
    """
    count = places_written(operation)
    total = len(store.facts) + count
    if total <= PLACES_MAX or not count:
        return
    replaced = sum([_places_at(store, path) for path in _replaced_paths(operation)])
    if count > PLACES_MAX or (count > replaced and total - replaced > PLACES_MAX):
        raise InvalidOperation(
            f"JsonDocument: at most {PLACES_MAX} objects, lists and scalars expected, got {total - replaced} or more; "
            "split it over several keys, or store a large list as one value of an LWWMap"
        )


def _replaced_paths(operation: Operation) -> list[Sequence[str | int]]:
    steps, value = steps_of(operation.arguments[0]), operation.arguments[-1]
    if operation.name == "update" and isinstance(value, Mapping):
        return [[*steps, key] for key in value]
    return [steps] if operation.name == "set" else []


def _places_at(store: Facts, path: Sequence[str | int]) -> int:
    node = find(store.root, path)
    return 0 if node is None else node.weight
