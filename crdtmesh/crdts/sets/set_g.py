"""GSet: a grow-only set, which can be reset only as a whole.

State: DotMap from element, in canonical bytes, to the dots of its adds. Each element has its own dot, instead of one
payload per writer, so that the delta of an add is only as large as the element and a large set can be divided.
Join: that of DotMap and DotSet. Value: the elements, sorted by their canonical bytes.

Conflicts: adds never conflict, because single elements cannot be removed. Adding a present element is a no-op. `reset`,
and the removal of the key, remove exactly the adds that they have seen; only concurrent adds survive.

A removal leaves only the dots in the context. Size: each element, with one dot for each replica that added it
concurrently. An operation costs O(1).

Source: Shapiro et al. 2011, section 3.3.1; made removable as Almeida, Shoker, Baquero 2018 do with add-wins sets.
"""

from collections.abc import Mapping
from typing import ClassVar, Final

from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.base import Delta, Mutation
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.keyed_dots import UNMARKED, KeyedDotsType
from crdtmesh.crdts.core.stores import KeyedDots
from crdtmesh.crdts.core.values import PlainValue


class GSet(KeyedDotsType):
    """A grow-only set, which can only be reset as a whole.

    ```
    A   add("x") ──┐
                   ├─ sync ─  both read {x, y}
    B   add("y") ──┘
    ```

    - `add(element)`: adds the element; no effect if it is present
    - `reset()`: removes all adds that it has seen

    Reads as the elements, in the order of their canonical bytes. No element can be removed individually, so adds never
    conflict. An add concurrent with a `reset` survives, and restores none of the elements that were reset. Removing the
    key does what `reset` does. To remove single elements, use `ORSet`.
    """

    name: ClassVar[str] = "GSet"
    operations: ClassVar[Mapping[str, tuple[str, ...]]] = {"add": ("element",), "reset": ()}
    kinds: ClassVar[tuple[bytes, ...]] = UNMARKED

    def _write(self, store: KeyedDots, name: str, element: bytes, mutation: Mutation) -> Delta[KeyedDots] | None:
        if element in store.keys:
            return None
        dot = mutation.next_dot()
        return Delta(KeyedDots({element: dot}), CausalContext.of_one(mutation.table, dot))

    def value(self, store: KeyedDots) -> tuple[PlainValue, ...]:
        """The elements, in the order of their canonical bytes."""
        return values.decode_all(sorted(store.keys))


G_SET: Final = GSet()
"""The data type's only instance."""
