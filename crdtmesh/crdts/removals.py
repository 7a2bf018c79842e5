"""Classifies operations by their effect on an entry: whether they empty it, replace its content, or shrink it."""

from typing import Final

from crdtmesh.crdts import registry
from crdtmesh.crdts.core.operations import Operation

# The operation that empties an entry is the first of these that its data type has.
_REMOVALS: Final = ("clear", "reset", "disable")
_REMOVING: Final = tuple(Operation(name, ()) for name in _REMOVALS)

# Operations that replace the whole observed content of an entry with their own value.
_REPLACING: Final = frozenset(
    {("LWWRegister", "set"), ("MVRegister", "set"), ("MVRegister", "resolve"), ("Text", "set")}
)

_SHRINKING: Final = frozenset({*_REMOVALS, "remove", "remove_binding", "delete", "withdraw", "rewrite"})

# Types that keep a tombstone for each removed element, so that a removal can enlarge the entry.
_MARKING: Final = frozenset({"RWSet", "RWMap", "TwoPhaseSet"})


def shrinks(type_name: str, operation: Operation) -> bool:
    """Whether an operation counts as a removal that needs no space. `Text.delete` does, but adds a few bytes."""
    name = operation.name
    return empties(operation) or (name in _SHRINKING and type_name not in _MARKING)


def empties(operation: Operation) -> bool:
    """Returns whether an operation removes all observed content of an entry."""
    return operation.name in _REMOVALS


def replaces(type_name: str, operation: Operation) -> bool:
    """Returns whether an operation replaces all observed content of an entry with its own value."""
    return (type_name, operation.name) in _REPLACING


def removal_of(type_name: str) -> Operation | None:
    """Returns the operation that empties an entry of this type, or None if the type has none.

    Raises:
        UnknownType: there is no such type.
    """
    operations = registry.get(type_name).operations
    for removal in _REMOVING:
        if removal.name in operations:
            return removal
    return None
