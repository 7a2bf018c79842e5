"""GCounter: a grow-only counter that all replicas can increment concurrently.

State: DotFun from dot to the total that the dot's replica added. A replica writes its total under a fresh dot and
supersedes only its own previous dot, so each writer has at most one live dot.
Join: that of DotFun. Value: the sum over replicas. If lost deltas left several totals of one replica, the newest is
used.

Conflicts: increments add up. An increment that is concurrent with a `reset`, or with the removal of the key, survives
together with its replica's whole earlier total. The totals of other replicas that the reset observed are removed.

A removal leaves only the dots in the context. Size: one total for each replica id that incremented, until a later
run of its node folds it (`folding`).

Source: Shapiro et al. 2011, section 3.1.1, wrapped in dots so that its key can be removed and recreated.
"""

from collections.abc import Mapping
from typing import ClassVar, Final

from crdtmesh.crdts.core.base import Delta, Mutation, Predecessors, Touched
from crdtmesh.crdts.core.codec import AMOUNT_MAX, Reader, Writer
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dot_funs import DotFunType, slots, written
from crdtmesh.crdts.core.dots import Dot
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.stores import read_dot_fun
from crdtmesh.crdts.counters.folding import absorb_totals, dots_of_replica, foldable, indexed
from crdtmesh.crdts.counters.totals import Totals
from crdtmesh.crdts.errors import InvalidOperation, shorten

SumStore = dict[Dot, int]


class GCounter(DotFunType[int]):
    """A grow-only counter that all nodes can increment concurrently.

    ```
    A   increment(5) ──┐
                       ├─ sync ─  both read 7
    B   increment(2) ──┘
    ```

    - `increment(amount=1)`: adds 0 or more; 0 has no effect
    - `reset()`: removes the counts that it has seen

    Reads as an integer, the sum over all replicas. Increments never conflict. An increment concurrent with a `reset`
    survives with its node's whole earlier count; if only the concurrent update should survive, use `ExactCounter`. A
    negative amount or a float is rejected; use `PNCounter` to decrement. Floats are not supported because their sum
    depends on the order of addition. The total of each replica must stay below 2^63. Removing the key does what `reset`
    does.
    """

    name: ClassVar[str] = "GCounter"
    operations: ClassVar[Mapping[str, tuple[str, ...]]] = {"increment": ("amount=1",), "reset": ()}
    removal: ClassVar[str] = "reset"

    def _write(self, store: SumStore, operation: Operation, mutation: Mutation) -> Delta[SumStore] | None:
        amount = operation.arguments[0] if operation.arguments else 1
        if type(amount) is not int or not 0 <= amount <= AMOUNT_MAX:
            raise InvalidOperation(
                f"GCounter.increment takes an int of 0 or more below 2**63, got {shorten(amount)}; PNCounter goes down"
            )
        if amount == 0:
            return None
        own = dots_of_replica(store, mutation.replica)
        total = amount + (store[max(own)] if own else 0)
        if total > AMOUNT_MAX:
            raise InvalidOperation("the sum of one replica must stay below 2**63; reset the counter, then increment")
        predecessors: Predecessors | None = getattr(mutation, "predecessors", None)
        if predecessors is not None and predecessors.replicas and (ended := foldable(store, predecessors)):
            folded = total + sum(slots(ended).values())
            if folded <= AMOUNT_MAX // 2:  # folding must not bring a replica near its limit
                total = folded
                own += ended
                predecessors.on_fold()
        return written(mutation, total, own)

    def value(self, store: SumStore) -> int:
        """The count."""
        if type(store) is Totals:
            snapshot = store.snapshot()
            if snapshot.summary is None:
                snapshot.summary = sum(snapshot.payloads.values())
            return int(snapshot.summary + sum([after - before for before, after in store.changes()]))
        return sum(slots(store).values())

    def absorb(self, store: SumStore, context: CausalContext, delta: Delta[SumStore]) -> tuple[SumStore, Touched]:
        """Joins a delta in place, in O(dots in the delta)."""
        return absorb_totals(store, context, delta)

    def decode(self, reader: Reader) -> SumStore:
        """Reads a store that `encode` wrote."""
        return indexed(read_dot_fun(reader, lambda dot: self._read_payload(reader, dot)))

    def _write_payload(self, writer: Writer, payload: int) -> None:
        writer.integer(payload)

    def _read_payload(self, reader: Reader, dot: Dot) -> int:
        return reader.integer(least=1)


G_COUNTER: Final = GCounter()
"""The data type's only instance."""
