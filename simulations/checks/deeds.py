"""Deeds: operations with what each of them saw, and which of them stand.

The rule, once for all data types: a deed *takes the place* of another one about the same thing if it saw it, and saw
none that had taken its place before. A deed *stands* on a node that has applied it, and none that took its place. Which
deeds are about the same thing, and which of them take a place at all, is what the types differ in.

Both halves of the first sentence matter, because deeds arrive in any order and some are lost with a disk. Whoever
removes an element that is gone already removes nothing: it saw the element's addition *and* the removal before its
own. A node that has the second removal and not yet the first (or never, if that one died with a disk) still holds the
element, and is right to. So deeds that are lost count in what others saw, and not in what a node holds.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from crdtmesh.crdts.core.operations import Operation
from simulations.clients.history import Call, holds


@dataclass(frozen=True, slots=True, eq=False)
class Deed:
    """One operation of one call, as a node sees it.

    Attributes:
        operation: what was done.
        call: the call that did it.
        index: its place among the operations of the call.
        is_applied: whether the node has applied it; if not, others may have seen it all the same.
    """

    operation: Operation
    call: Call
    index: int
    is_applied: bool = True

    @property
    def name(self) -> str:
        """Of the operation."""
        return self.operation.name

    @property
    def argument(self) -> Any:
        """The first argument of the operation."""
        return self.operation.arguments[0]

    @property
    def order(self) -> tuple[int, int]:
        """Greater than that of all that it saw."""
        return self.call.order, self.index

    def saw(self, other: "Deed") -> bool:
        """Whether it was computed on a state that held another one."""
        if self.call is other.call:
            return other.index < self.index
        return other.call.event is not None and holds(self.call.visible, other.call.event)


def deeds_of(calls: Iterable[Call], is_applied: Callable[[Call], bool] = lambda call: True) -> list[Deed]:
    """The deeds of calls that did something somewhere, oldest first."""
    deeds: list[Deed] = []
    for call in calls:
        holds_it = is_applied(call)
        deeds += [Deed(operation, call, index, holds_it) for index, operation in enumerate(call.operations)]
    return in_order(deeds)


def in_order(deeds: Iterable[Deed]) -> list[Deed]:
    """Oldest first."""
    return sorted(deeds, key=lambda deed: deed.order)


def places_taken(deed: Deed, others: Iterable[Deed]) -> Iterator[Deed]:
    """Those of others, given and found oldest first, that took the place of a deed.

    One without an event found nothing to do, and was acknowledged as if it had: what it saw was gone, and stays so.
    """
    found: list[Deed] = []
    for other in others:
        if other is deed or not other.saw(deed):
            continue
        if other.call.event is None or not any(other.saw(earlier) for earlier in found):
            found.append(other)
            yield other


def stands(deed: Deed, others: Iterable[Deed]) -> bool:
    """Whether a deed is applied, and none of others that took its place."""
    return deed.is_applied and not any(other.is_applied for other in places_taken(deed, others))


def latest(deeds: Sequence[Deed]) -> list[Deed]:
    """Those that stand, if each takes the place of all that it saw."""
    return [deed for deed in deeds if stands(deed, deeds)]


def kept(deeds: Sequence[Deed], names: Iterable[str], removal: str) -> list[Deed]:
    """Those of some names that stand, if only removals take a place."""
    removals = [deed for deed in deeds if deed.name == removal]
    wanted = frozenset(names)
    return [deed for deed in deeds if deed.name in wanted and stands(deed, removals)]
