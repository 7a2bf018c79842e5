"""Recorded operations, with what each of them saw, and the rule for which of them survive.

The rule is the same for all data types. Operation B *supersedes* operation A on the same item if B saw A, and saw no
operation that had already superseded A. An operation *survives* on a node that has applied it and has applied no
operation that supersedes it. The types differ in which operations concern the same item, and which can supersede
others.

Both conditions are needed, because operations arrive in any order and some are lost with a disk. A removal that saw an
element's addition and an earlier removal removes nothing. A node that has only the second removal correctly still holds
the element, permanently if the first removal was lost. So lost operations count in what other operations saw, but not
in a node's state.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from crdtmesh.crdts.core.operations import Operation
from simulations.clients.history import Call, holds


@dataclass(frozen=True, slots=True, eq=False)
class RecordedOperation:
    """One operation of one call, with whether a given node has applied it.

    Attributes:
        operation: the operation.
        call: the call that contained the operation.
        index: the operation's position in the call.
        is_applied: whether this node has applied it. Other operations may have seen it even if not.
    """

    operation: Operation
    call: Call
    index: int
    is_applied: bool = True

    @property
    def name(self) -> str:
        """The operation's name."""
        return self.operation.name

    @property
    def argument(self) -> Any:
        """The first argument of the operation."""
        return self.operation.arguments[0]

    @property
    def order(self) -> tuple[int, int]:
        """A sort key that is greater than the key of every operation that this operation saw."""
        return self.call.order, self.index

    def saw(self, other: RecordedOperation) -> bool:
        """Whether this operation was computed on a state that included `other`."""
        if self.call is other.call:
            return other.index < self.index
        return other.call.event is not None and holds(self.call.visible, other.call.event)


def operations_of(
    calls: Iterable[Call], is_applied: Callable[[Call], bool] = lambda call: True
) -> list[RecordedOperation]:
    """Returns the operations of these calls as `RecordedOperation`s, oldest first."""
    ops: list[RecordedOperation] = []
    for call in calls:
        holds_it = is_applied(call)
        ops += [RecordedOperation(operation, call, index, holds_it) for index, operation in enumerate(call.operations)]
    return in_order(ops)


def in_order(ops: Iterable[RecordedOperation]) -> list[RecordedOperation]:
    """Returns the operations sorted, oldest first."""
    return sorted(ops, key=lambda op: op.order)


def superseding(op: RecordedOperation, others: Iterable[RecordedOperation]) -> Iterator[RecordedOperation]:
    """Yields the operations in `others` that supersede `op`. Input and output are oldest first.

    An operation without an event was a no-op but was acknowledged, so whatever it saw as removed must stay removed.
    """
    found: list[RecordedOperation] = []
    for other in others:
        if other is op or not other.saw(op):
            continue
        if other.call.event is None or not any(other.saw(earlier) for earlier in found):
            found.append(other)
            yield other


def survives(op: RecordedOperation, others: Iterable[RecordedOperation]) -> bool:
    """Whether an operation is applied and no applied operation in `others` supersedes it."""
    return op.is_applied and not any(other.is_applied for other in superseding(op, others))


def latest(ops: Sequence[RecordedOperation]) -> list[RecordedOperation]:
    """Returns the surviving operations, where any operation can supersede the operations that it saw."""
    return [op for op in ops if survives(op, ops)]


def kept(ops: Sequence[RecordedOperation], names: Iterable[str], removal: str) -> list[RecordedOperation]:
    """Returns the surviving operations with the given names, where only removals can supersede."""
    removals = [op for op in ops if op.name == removal]
    wanted = frozenset(names)
    return [op for op in ops if op.name in wanted and survives(op, removals)]
