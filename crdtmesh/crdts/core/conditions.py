"""Conditional updates, with which `state restore --only-missing` fills in what is absent and replaces nothing.

A condition is the first operation of an update. It is evaluated at one replica, which may not have seen another write,
so the update also gets the oldest stamp and loses to that write. Its delta is an ordinary one.
"""

from collections.abc import Sequence
from typing import Any, Final

from crdtmesh.crdts.core.base import Mutation
from crdtmesh.crdts.core.clock import Stamp
from crdtmesh.crdts.core.divisible import Divisible
from crdtmesh.crdts.core.dots import Dot, ReplicaTable
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import InvalidOperation

IF_MISSING: Final = Operation("if_missing", ())
"""Applies the other operations only to an empty entry."""

IF_PART_MISSING: Final = Operation("if_part_missing", ())
"""Applies each other operation only if its element or top-level key was absent before the update."""

CONDITIONS: Final = (IF_MISSING, IF_PART_MISSING)

OLDEST_TIME: Final = 1
"""The time of a conditional write's stamp."""


class Backdated:
    """A `Mutation` whose stamps precede those of all ordinary writes. `present` gives ordinary stamps."""

    def __init__(self, present: Mutation) -> None:
        self.present = present
        self.table: ReplicaTable = present.table
        self.replica = present.replica
        self.keeps_deleted = present.keeps_deleted

    def next_dot(self) -> Dot:
        """Allocates the local replica's next dot."""
        return self.present.next_dot()

    def stamp(self, after: Stamp | None) -> Stamp:
        """Returns the least stamp that is greater than `after`."""
        return Stamp(OLDEST_TIME if after is None else after.time + 1, self.table.id_of(self.replica))

    def may_use_new_format(self) -> bool:
        """Returns whether the delta may have a format that the previous release would misread."""
        return self.present.may_use_new_format()


def part_of(data_type: Any, operation: Operation) -> bytes | None:
    """Returns the name of the one part that an operation changes, or None if it changes the whole entry."""
    if not isinstance(data_type, Divisible) or not operation.arguments:
        return None
    return data_type.target_name(operation.arguments[0])


def applicable(data_type: Any, store: Any, operations: Sequence[Operation]) -> Sequence[Operation]:
    """Returns the operations of a conditional update whose condition holds.

    Raises:
        InvalidOperation: the condition is about parts, and an operation names none.
    """
    if operations[0] == IF_MISSING:
        return operations[1:] if data_type.is_bottom(store) else ()
    found = []
    for operation in operations[1:]:
        name = part_of(data_type, operation)
        if name is None:
            raise InvalidOperation(f"if_part_missing: expected an operation on one part, got {operation.name!r:.64}")
        if not data_type.count_parts(data_type.copy_parts(store, [name])):
            found.append(operation)
    return found
