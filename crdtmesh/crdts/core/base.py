"""The interface of a data type: a pure, stateless description of how to join, mutate, read and encode its stores.

A *store* is a tree of `DotSet`, `DotFun` and `DotMap` (`stores`) whose leaves are identified by dots. A shard holds
many entries under one causal context, so a type operates on stores and receives the contexts as arguments. A dot that
is in the context but not in the store was removed or superseded; there are no tombstones.

`tests/property/test_crdt_laws.py` checks the laws that every type must satisfy. The registry test fails for a type that
is missing there.

Source: Almeida, Shoker, Baquero 2018, "Delta state replicated data types".
"""

import enum
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final, Generic, Literal, NamedTuple, Protocol, TypeAlias, TypeVar

from crdtmesh.crdts.core.clock import Stamp
from crdtmesh.crdts.core.codec import Reader, Writer
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import Dot, ReplicaTable
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue

S = TypeVar("S")


class Whole(enum.Enum):
    """The type of `WHOLE`."""

    WHOLE = "whole"


WHOLE: Final[Literal[Whole.WHOLE]] = Whole.WHOLE
"""Reported instead of a list of elements when the store changed as a whole."""

Touched: TypeAlias = Sequence[bytes] | Literal[Whole.WHOLE]
"""What a join changed: the canonical bytes of the affected elements or keys in no particular order, or `WHOLE`.

An empty sequence means that nothing changed. A document reports paths of keys; see `divisible`.
"""


class Delta(NamedTuple, Generic[S]):
    """The effect of one or more mutations: a small store with its causal context.

    A delta must not be modified after it is created, because the state, the log and the queues to peers share it.

    Attributes:
        store: the data that the mutations add. All of its dots are in `context`.
        context: the dots of the mutations, and the dots that they supersede.
    """

    store: S
    context: CausalContext


class Predecessors(NamedTuple):
    """Ended runs whose counter totals a replica may add to its own, by replica id and as interned in its table.

    The replica must have their final totals, and no other replica may fold them.

    Attributes:
        recent: the replica's later predecessors, which it will fold in a later run.
        on_fold: called for each delta that folds a total.
    """

    ids: frozenset[bytes]
    replicas: frozenset[int]
    recent: frozenset[bytes]
    on_fold: Callable[[], None]


class Mutation(Protocol):
    """Supplies dots and timestamps to `DataType.mutate`. It is provided by the holder of the state, such as a shard.

    If it also has an attribute `predecessors` that is not None, counters fold the totals of those `Predecessors`.

    Attributes:
        table: the replica table that the holder's dots refer to.
        replica: the holder's own replica, as interned in `table`.
        keeps_deleted: whether a Yjs document keeps its deleted content when its updates are rewritten.
    """

    @property
    def table(self) -> ReplicaTable: ...  # noqa: D102 - see the class

    @property
    def replica(self) -> int: ...  # noqa: D102 - see the class

    @property
    def keeps_deleted(self) -> bool: ...  # noqa: D102 - see the class

    def next_dot(self) -> Dot:
        """Allocates the local replica's next dot. Successive calls return consecutive dots."""
        ...

    def stamp(self, after: Stamp | None) -> Stamp:
        """Returns a hybrid clock stamp that is greater than `after` and than the clock's time."""
        ...

    def may_use_new_format(self) -> bool:
        """Returns whether the delta may have a format that the previous release would misread."""
        ...


class DataType(Protocol[S]):
    """One replicated data type over stores of shape S. Instances are stateless; each module exports one.

    A type may set `joins_by_dots = True` if `decode`, `absorb` and `encode` only copy what `Reader.payload`, `time` and
    `amounts` return, and use dots only for their order and membership. A repair then joins similar entries as columns.
    A false declaration gives wrong joins.
    """

    @property
    def name(self) -> str:
        """The name of the type, as in `crdtmesh.v1.<name>`."""
        ...

    @property
    def operations(self) -> Mapping[str, tuple[str, ...]]:
        """The operations of the type, each with the names of its arguments.

        An argument with a default, such as `amount=1`, is optional. A final `*arguments` accepts several values.
        """
        ...

    def bottom(self) -> S:
        """A new empty store."""
        ...

    def is_bottom(self, store: S) -> bool:
        """Whether a store holds no dot."""
        ...

    def dots(self, store: S) -> Iterator[Dot]:
        """The live dots of a store, each once, in no particular order."""
        ...

    def copy(self, store: S) -> S:
        """A store that `absorb` may change without touching the original."""
        ...

    def restrict(self, store: S, keep: Callable[[Dot], bool]) -> S:
        """Returns a new store with only the live dots for which `keep` returns True."""
        ...

    def join(self, a: S, a_context: CausalContext, b: S, b_context: CausalContext) -> S:
        """Returns the join (least upper bound) of two stores as a new store. The arguments are not modified.

        Raises:
            ReplicaTableMismatch: the contexts belong to different replica tables.
        """
        ...

    def absorb(self, store: S, context: CausalContext, delta: Delta[S]) -> tuple[S, Touched]:
        """Joins a delta into a store in place, in time proportional to the size of the delta.

        Args:
            store: may be modified. The caller must use the returned store from then on.
            context: the store's context before this delta. It is not modified, so the caller must add the delta's
                context to it afterwards.
            delta: is not modified, and shares no mutable data with the returned store.

        Returns:
            The joined store, and the elements or keys that changed.

        Raises:
            ReplicaTableMismatch: the delta belongs to another replica table. Nothing was changed.
        """
        ...

    def mutate(self, store: S, operation: Operation, mutation: Mutation) -> Delta[S] | None:
        """Returns the minimal delta of an operation, without modifying the store.

        A removal also allocates a dot, which appears only in the delta's context.

        Returns:
            None if the operation has no effect. In that case no dot is allocated.

        Raises:
            InvalidOperation: the type has no such operation, or the arguments are invalid. If the result is too large,
                dots may already have been allocated, and the caller must release them.
        """
        ...

    def stamp(self, store: S) -> Stamp | None:
        """Returns the greatest stamp in a store, or None if it has none. The local clock advances to this stamp."""
        ...

    def value(self, store: S) -> PlainValue:
        """Returns the value of the store as newly created plain data."""
        ...

    def encode(self, store: S, writer: Writer) -> None:
        """Writes a store in canonical form. Its context must have been written first."""
        ...

    def decode(self, reader: Reader) -> S:
        """Reads a store. Its context must have been read first.

        Raises:
            CodecError: the items are not a canonical store of this type.
        """
        ...
