"""Deeds: operations together with what each of them saw, and the rule for which of them survive.

The rule is the same for all data types. Deed B *supersedes* deed A on the same item if B saw A, and saw no deed that
had already superseded A. A deed *survives* (`stands`) on a node that has applied it and has applied no deed that
supersedes it. The types differ in which deeds concern the same item, and which can supersede others.

Both conditions are needed, because deeds arrive in any order and some are lost with a disk. A removal that saw an
element's addition and an earlier removal removes nothing. A node that has only the second removal correctly still holds
the element, permanently if the first removal was lost. So lost deeds count in what other deeds saw, but not in a node's
state.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from crdtmesh.crdts.core.operations import Operation
from simulations.clients.history import Call, holds


@dataclass(frozen=True, slots=True, eq=False)
class Deed:
    """One operation of one call, with whether a given node has applied it.

    Attributes:
        operation: the operation.
        call: the call that contained the operation.
        index: the operation's position in the call.
        is_applied: whether this node has applied it. Other deeds may have seen it even if not.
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
        """A sort key that is greater than the key of every deed that this deed saw."""
        return self.call.order, self.index

    def saw(self, other: "Deed") -> bool:
        """Whether this deed was computed on a state that included `other`."""
        if self.call is other.call:
            return other.index < self.index
        return other.call.event is not None and holds(self.call.visible, other.call.event)


def deeds_of(calls: Iterable[Call], is_applied: Callable[[Call], bool] = lambda call: True) -> list[Deed]:
    """Returns the operations of these calls as deeds, oldest first."""
    deeds: list[Deed] = []
    for call in calls:
        holds_it = is_applied(call)
        deeds += [Deed(operation, call, index, holds_it) for index, operation in enumerate(call.operations)]
    return in_order(deeds)


def in_order(deeds: Iterable[Deed]) -> list[Deed]:
    """Returns the deeds sorted, oldest first."""
    return sorted(deeds, key=lambda deed: deed.order)


def places_taken(deed: Deed, others: Iterable[Deed]) -> Iterator[Deed]:
    """Yields the deeds in `others` that supersede `deed`. Input and output are oldest first.

    A deed without an event was a no-op but was acknowledged, so whatever it saw as removed must stay removed.
    """
    found: list[Deed] = []
    for other in others:
        if other is deed or not other.saw(deed):
            continue
        if other.call.event is None or not any(other.saw(earlier) for earlier in found):
            found.append(other)
            yield other


def stands(deed: Deed, others: Iterable[Deed]) -> bool:
    """Whether a deed is applied and no applied deed in `others` supersedes it."""
    return deed.is_applied and not any(other.is_applied for other in places_taken(deed, others))


def latest(deeds: Sequence[Deed]) -> list[Deed]:
    """Returns the surviving deeds, where any deed can supersede the deeds that it saw."""
    return [deed for deed in deeds if stands(deed, deeds)]


def kept(deeds: Sequence[Deed], names: Iterable[str], removal: str) -> list[Deed]:
    """Returns the surviving deeds with the given names, where only removals can supersede."""
    removals = [deed for deed in deeds if deed.name == removal]
    wanted = frozenset(names)
    return [deed for deed in deeds if deed.name in wanted and stands(deed, removals)]
