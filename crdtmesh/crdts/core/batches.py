"""Combines several operations on one store into one delta. Each operation sees the result of the previous ones.

For a type that rewrites a whole value on each update, such as `UWMap`, applying operations one by one takes quadratic
time. Such types, and all types that may contain them, implement their own `mutate_all`.
"""

from collections.abc import Sequence
from typing import Any, Generic, TypeVar, cast

from crdtmesh.crdts.core.base import DataType, Delta, Mutation
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.gil_yield import pause
from crdtmesh.crdts.core.operations import Operation

S = TypeVar("S")


class Changes(Generic[S]):
    """Accumulates the deltas of successive operations on a store.

    Attributes:
        store: the result of the operations so far. It is a copy, so the original is unchanged if a later operation is
            rejected.
    """

    __slots__ = ("_context", "_data_type", "_joined", "_nothing", "store")

    def __init__(self, data_type: DataType[S], store: S, mutation: Mutation) -> None:
        self.store = data_type.copy(store)
        self._data_type = data_type
        self._joined = data_type.bottom()
        self._context = CausalContext(mutation.table)
        # An empty context is enough for joining into `store`, because a mutation adds only fresh dots, which cannot
        # have been removed before.
        self._nothing = CausalContext(mutation.table)

    def add(self, delta: Delta[S] | None) -> None:
        """Applies the delta of an operation on `store`. `delta` is None if the operation had no effect."""
        pause()
        if delta is not None:
            self.store, _ = self._data_type.absorb(self.store, self._nothing, delta)
            self._joined, _ = self._data_type.absorb(self._joined, self._context, delta)
            self._context.update(delta.context)

    def delta(self) -> Delta[S] | None:
        """Returns the join of all added deltas, or None if no operation had an effect."""
        return Delta(self._joined, self._context) if self._context else None


def mutate_all(
    data_type: DataType[S], store: S, operations: Sequence[Operation], mutation: Mutation
) -> Delta[S] | None:
    """Returns the joined delta of several operations, without modifying the store.

    Returns:
        None if no operation has an effect.

    Raises:
        InvalidOperation: an operation is invalid. Dots may already have been allocated; the caller must release them.
    """
    if len(operations) == 1:
        return data_type.mutate(store, operations[0], mutation)
    own: Any = getattr(data_type, "mutate_all", None)
    if own is not None:
        return cast("Delta[S] | None", own(store, operations, mutation))
    changes = Changes(data_type, store, mutation)
    for operation in operations:
        changes.add(data_type.mutate(changes.store, operation, mutation))
    return changes.delta()
