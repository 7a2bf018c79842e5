"""Finds the operations whose result a host cannot predict, because it has a state's value but not its CRDT metadata.

A host applies its own operations to its copy of the state. Where the node may get another result, it corrects the copy
before it dispatches further turns.
"""

from collections.abc import Sequence
from typing import Any, Final

from crdtmesh.crdts.core.base import WHOLE, Touched
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.errors import InvalidOperation
from crdtmesh.crdts.json.json_edits import UserPath, find, steps_of
from crdtmesh.crdts.json.json_parts import leading_keys, name_of
from crdtmesh.crdts.json.json_tree import Facts, Kind
from crdtmesh.crdts.maps.mixed_maps import MIXED_MAPS
from crdtmesh.crdts.parts import divisible

_UNPREDICTABLE_TYPES: Final = frozenset({"BoundedCounter", "FWWRegister", "TwoPhaseSet", "Vote"})

_REMOVING_OPERATIONS: Final = frozenset({"clear", "delete", "disable", "discard", "remove", "remove_binding", "reset"})
"""Operations that may remove a key from a map by emptying its value."""


def unforeseen_parts(type_name: str, store: Any, operations: Sequence[Operation]) -> Touched:
    """Returns the parts in which a host's copy may differ from `store` once both have applied these operations.

    Call it before they are applied.

    Raises:
        InvalidOperation: a key or path is invalid, so the operations would be refused anyway.
    """
    if type_name in MIXED_MAPS:
        unsure = _unforeseen_updates(operations)
    elif type_name == "TwoPhaseSet":
        unsure = [each for each in operations if each.name == "add"]
    elif isinstance(store, Facts):
        return _unforeseen_deletions(store, operations)
    else:
        return WHOLE if operations and type_name in _UNPREDICTABLE_TYPES else ()
    return [divisible(type_name).part_name(each.arguments[0]) for each in unsure if each.arguments]


def _unforeseen_updates(operations: Sequence[Operation]) -> list[Operation]:
    """Returns the updates of a nested map that may empty their key, or that follow a removal.

    After a removal, a handler may update a value that it read earlier, which is no longer part of the host's copy.
    """
    unsure: list[Operation] = []
    removed: set[str] = set()
    is_cleared = False
    for operation in operations:
        if not operation.arguments:
            is_cleared = True
        elif operation.name != "update":
            removed.add(str(operation.arguments[0]))
        elif is_cleared or str(operation.arguments[0]) in removed or not _stays(operation.arguments):
            unsure.append(operation)
    return unsure


def _stays(arguments: Sequence[PlainValue]) -> bool:
    """Whether a key of a nested map is sure to still exist after an `update` operation with these arguments.

    An update that empties a value may also remove its key, and the host cannot tell from its copy whether it does.
    """
    at = 0
    while len(arguments) >= at + 3 and str(arguments[at + 1]) in MIXED_MAPS and arguments[at + 2] == "update":
        at += 3
    if len(arguments) < at + 3:
        return False
    kind, name, rest = str(arguments[at + 1]), str(arguments[at + 2]), arguments[at + 3 :]
    if kind in MIXED_MAPS:
        return False
    return (
        kind not in _UNPREDICTABLE_TYPES
        and name not in _REMOVING_OPERATIONS
        and not (rest and rest[-1] in ((), [], {}))
    )


def _unforeseen_deletions(store: Facts, operations: Sequence[Operation]) -> list[bytes]:
    """Returns the parts of a document in which a deletion may also remove the object or list around it."""
    names: list[bytes] = []
    have_indices_moved = False
    for operation in operations:
        if operation.name in ("insert", "move"):
            have_indices_moved = True
        elif operation.name == "delete" and operation.arguments:
            path = steps_of(operation.arguments[0])
            keys = leading_keys(path)
            is_parent_unknown = have_indices_moved and len(keys) < len(path) - 1
            if len(path) > 1 and (is_parent_unknown or not _has_lasting_parent(store, path)):
                names.append(name_of(keys))
            have_indices_moved = have_indices_moved or len(keys) < len(path)
    return names


def _has_lasting_parent(store: Facts, path: UserPath) -> bool:
    """Whether the container around a path is known to stay when it is emptied.

    A container that has survived its deletion only through a concurrent write has no fact of its own, and disappears.
    """
    try:
        parent = find(store.root, path[:-1])
    except InvalidOperation:  # an earlier operation of the turn may create it
        return False
    kind = Kind.OBJECT if isinstance(path[-1], str) else Kind.LIST
    return parent is not None and any(fact.kind is kind for fact in parent.facts.values())
