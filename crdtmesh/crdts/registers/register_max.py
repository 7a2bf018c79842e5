"""MaxRegister: the greatest number that anyone has set.

State: DotFun from dot to (number, canonical bytes). A `set` that raises the value supersedes all dots that it has seen;
any other `set` is a no-op. Siblings therefore exist only after concurrent sets.
Join: that of DotFun. Value: the greatest live number, or None if there is none. An int and a float that are equal are
ordered by their canonical bytes, so that every replica reads the same one.

Conflicts: the greater number wins, regardless of when it was set. `clear` removes the numbers that it has seen. A
concurrent set survives only if it raised the value, because otherwise it was a no-op.

A removal leaves only the dots in the context, so the register starts empty again. A plain maximum without dots could
never decrease.
"""

from collections.abc import Mapping
from typing import ClassVar, Final

from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.base import Delta, Mutation
from crdtmesh.crdts.core.codec import Reader, Writer
from crdtmesh.crdts.core.dot_funs import DotFunType, written
from crdtmesh.crdts.core.dots import Dot
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.errors import CodecError, InvalidOperation, shorten

Number = tuple[int | float, bytes]
"""A number and its canonical bytes. Python compares ints and floats exactly."""

ExtremeStore = dict[Dot, Number]


class ExtremeRegister(DotFunType[Number]):
    """The base of `MaxRegister` and `MinRegister`, which differ in direction alone."""

    operations: ClassVar[Mapping[str, tuple[str, ...]]] = {"set": ("number",), "clear": ()}
    removal: ClassVar[str] = "clear"
    is_greatest: ClassVar[bool]

    def _write(self, store: ExtremeStore, operation: Operation, mutation: Mutation) -> Delta[ExtremeStore] | None:
        number = operation.arguments[0]
        encoded = values.encode(number)
        if isinstance(number, bool) or not isinstance(number, int | float):
            raise InvalidOperation(f"{self.name}.set takes an int or a float, got {shorten(number)}; convert it first")
        payload = number + 0, encoded
        if store and self._extreme((*store.values(), payload)) in store.values():
            return None
        return written(mutation, payload, list(store))

    def _extreme(self, payloads: tuple[Number, ...]) -> Number:
        return max(payloads) if self.is_greatest else min(payloads)

    def value(self, store: ExtremeStore) -> PlainValue:
        """The extreme number; None when there is none."""
        return values.decode(self._extreme(tuple(store.values()))[1]) if store else None

    def _write_payload(self, writer: Writer, payload: Number) -> None:
        writer.value(payload[1])

    def _read_payload(self, reader: Reader, dot: Dot) -> Number:
        encoded = reader.value()
        number = values.decode(encoded)
        if isinstance(number, bool) or not isinstance(number, int | float):
            raise CodecError(f"expected a number in a {self.name}, got {shorten(number)}")
        return number, encoded


class MaxRegister(ExtremeRegister):
    """The greatest number that anyone has set. `set` with a number that is not greater has no effect.

    ```
    A   set(7) ──────┐               reads 9
                     ├─ sync ─
    B   set(9) ──────┘               reads 9

        both read 9
    A   clear() ─────┐               reads 12
                     ├─ sync ─
    B   set(12) ─────┘               reads 12: the clear had not seen it
    ```

    - `set(number)`: sets an int or a float, if it is greater than the current value
    - `clear()`: removes the numbers it has seen; a concurrent set that raised the value survives

    Reads as the number, or None. Removing the key does what `clear` does: the register starts again from nothing, and
    no old maximum comes back. An int and a float that are equal are ordered by their canonical bytes, so that all
    replicas read the same one.
    """

    name: ClassVar[str] = "MaxRegister"
    is_greatest: ClassVar[bool] = True


MAX_REGISTER: Final = MaxRegister()
"""The data type's only instance."""
