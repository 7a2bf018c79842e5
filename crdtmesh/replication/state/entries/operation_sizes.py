"""Estimates how many bytes operations add to an entry."""

from collections.abc import Mapping, Sequence
from typing import Final, cast

from crdtmesh.crdts.core.operations import Operation, SizedOperations
from crdtmesh.crdts.core.values import VALUE_DEPTH_MAX, Encoded, PlainValue

# Estimated bytes that an operation adds besides its arguments: dots, intervals and counts. Overestimating is harmless,
# because an entry is measured exactly before an update is refused for its size.
_OPERATION_BYTES: Final = 32
_SCALAR_BYTES: Final = 9
_NUMBERS: Final = frozenset({int, float, bool, type(None)})
_TEXTS: Final = frozenset({str, bytes})


def size_of(operations: Sequence[Operation]) -> int:
    """Estimates the bytes that operations add to an entry, without encoding them. O(1) for the result of `sized`."""
    if isinstance(operations, SizedOperations):
        return operations.size_bytes
    size = 0
    for operation in operations:
        size += _OPERATION_BYTES
        for argument in operation.arguments:
            if isinstance(argument, (str, bytes)):
                size += len(argument)
            elif isinstance(argument, Encoded):
                size += len(argument.data)
            elif not isinstance(argument, (int, float)) and argument is not None:
                size += _size_within(argument, VALUE_DEPTH_MAX)
    return size


def sized(operations: Sequence[Operation]) -> SizedOperations:
    """Returns the operations with their size cached, so that a worker thread can compute the size in advance."""
    found = SizedOperations(operations)
    found.size_bytes = size_of(operations)
    return found


def _size_within(value: PlainValue, depth: int) -> int:
    """Estimates the size of a nested argument. Invalid or too deeply nested values are rejected later, by the type."""
    if isinstance(value, (str, bytes)):
        return len(value)
    if depth and isinstance(value, (list, tuple)):
        others = [item for item in value if type(item) not in _NUMBERS]
        size = _SCALAR_BYTES * (len(value) - len(others))
        if _TEXTS.issuperset(map(type, others)):  # fast path: large values are mostly flat lists of scalars
            return size + sum(map(len, cast("list[str]", others)))
        return size + sum([_size_within(item, depth - 1) for item in others])
    if depth and isinstance(value, Mapping):
        return sum(map(len, value)) + _size_within(tuple(value.values()), depth)
    return _SCALAR_BYTES
