"""MinRegister: the least number that anyone has set. It otherwise works like `register_max`.

Conflicts: the smaller number wins, regardless of when it was set. `clear` removes the numbers that it has seen; a
concurrent set that lowered the value survives. A removal leaves only the dots in the context.
"""

from typing import ClassVar, Final

from crdtmesh.crdts.registers.register_max import ExtremeRegister


class MinRegister(ExtremeRegister):
    """The least number that anyone has set. `set` with a number that is not smaller has no effect.

    ```
    A   set(9) ──────┐               reads 7
                     ├─ sync ─
    B   set(7) ──────┘               reads 7

        both read 7
    A   clear() ─────┐               reads 5
                     ├─ sync ─
    B   set(5) ──────┘               reads 5: the clear had not seen it
    ```

    - `set(number)`: sets an int or a float, if it is smaller than the current value
    - `clear()`: removes the numbers it has seen; a concurrent set that lowered the value survives

    Reads as the number, or None. Removing the key does what `clear` does: the register starts again from nothing, and
    no old minimum comes back. An int and a float that are equal are ordered by their canonical bytes, so that all
    replicas read the same one.
    """

    name: ClassVar[str] = "MinRegister"
    is_greatest: ClassVar[bool] = False


MIN_REGISTER: Final = MinRegister()
"""The data type's only instance."""
