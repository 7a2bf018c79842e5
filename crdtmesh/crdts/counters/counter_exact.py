"""ExactCounter: a counter that goes up and down, and whose reset removes exactly the updates that it has seen.

State: DotFun from dot to the amount added, which is negative for a decrement. Each update keeps its own dot, and only a
reset supersedes it.
Join: that of DotFun. Value: the sum of all live amounts.

Conflicts: only the updates that are concurrent with a `reset`, or with the removal of the key, survive it. If A adds 5,
B resets, and A concurrently adds 1, the merged value is 1, whereas `PNCounter` reads 6.

The cost is size: one dot and one amount for each update since the last reset. Updates are not compacted, even when all
replicas have seen them. Use this type for counters that are reset often, such as an hourly quota. A removal leaves only
the dots in the context. An update costs O(1).

Source: the exact variant of the causal counter; for the structure, see Almeida, Shoker, Baquero 2018, section 7.
"""

from collections.abc import Mapping
from typing import ClassVar, Final

from crdtmesh.crdts.core.base import Delta, Mutation
from crdtmesh.crdts.core.codec import AMOUNT_MAX, Reader, Writer
from crdtmesh.crdts.core.dot_funs import DotFunType, written
from crdtmesh.crdts.core.dots import Dot
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import CodecError, InvalidOperation, shorten

AmountStore = dict[Dot, int]


class ExactCounter(DotFunType[int]):
    """A counter whose reset removes exactly what it has seen.

    ```
    both read 5
    A   increment(1) ──┐
                       ├─ sync ─  both read 1
    B   reset() ───────┘
    ```

    - `increment(amount=1)`: adds 0 or more; 0 has no effect
    - `decrement(amount=1)`: subtracts 0 or more; 0 has no effect
    - `reset()`: removes the updates that it has seen

    Reads as an integer, the sum of all updates that no reset has seen. Updates never conflict. It keeps an amount and a
    dot for each update until a `reset`; if that takes too much space, `PNCounter` keeps one entry for each replica.
    Removing the key does what `reset` does. In a `UWMap` this is the counter to use.
    """

    name: ClassVar[str] = "ExactCounter"
    operations: ClassVar[Mapping[str, tuple[str, ...]]] = {
        "increment": ("amount=1",),
        "decrement": ("amount=1",),
        "reset": (),
    }
    removal: ClassVar[str] = "reset"

    def _write(self, store: AmountStore, operation: Operation, mutation: Mutation) -> Delta[AmountStore] | None:
        amount = operation.arguments[0] if operation.arguments else 1
        if type(amount) is not int or not 0 <= amount <= AMOUNT_MAX:
            raise InvalidOperation(
                f"ExactCounter.{operation.name} takes an int of 0 or more below 2**63, got {shorten(amount)}; "
                "increment goes up, decrement down"
            )
        if amount == 0:
            return None
        return written(mutation, amount if operation.name == "increment" else -amount, ())

    def value(self, store: AmountStore) -> int:
        """The count."""
        return sum(store.values())

    def _write_payload(self, writer: Writer, payload: int) -> None:
        writer.integer(payload)

    def _read_payload(self, reader: Reader, dot: Dot) -> int:
        amount = reader.integer(least=-AMOUNT_MAX)
        if amount == 0:
            raise CodecError("expected an amount that counts something, got 0")
        return amount


EXACT_COUNTER: Final = ExactCounter()
"""The data type's only instance."""
