"""ORSet: a set in which an add wins over every concurrent removal of the same element. No tombstones.

State: DotMap from element, in canonical bytes, to the dots of its adds. `add` replaces all observed dots of the element
with a fresh dot. `remove` and `clear` only supersede the dots that they have observed.
Join: that of DotMap and DotSet. Value: the elements with a live dot, sorted by their canonical bytes.

Conflicts: an element is present if and only if it has an add that no removal has seen. `True`, `1`, `1.0` and "1" are
four different elements.

A removal leaves only the dots in the context. Size: one dot for each element in the steady state.

Source: Bieniusa et al. 2012, "An optimized conflict-free replicated set"; Almeida, Shoker, Baquero 2018.
"""

from collections.abc import Mapping, Sequence
from typing import ClassVar, Final

from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.base import Delta, Mutation
from crdtmesh.crdts.core.batches import mutate_each
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import Dot
from crdtmesh.crdts.core.gil_yield import pause
from crdtmesh.crdts.core.keyed_dots import UNMARKED, KeyedDotsType
from crdtmesh.crdts.core.operations import Operation, require_operation
from crdtmesh.crdts.core.stores import DotSet, KeyedDots, dots_of
from crdtmesh.crdts.core.values import PlainValue


class ORSet(KeyedDotsType):
    """An observed-remove set, in which an add wins over every concurrent removal.

    ```
    both read {x}
    A   add("x") ─────┐
                      ├─ sync ─  both read {x}
    B   remove("x") ──┘
    ```

    - `add(element)`: adds the element; this wins over concurrent removals, even if the element was already present
    - `remove(element)`: removes the element; no effect if it is absent
    - `clear()`: removes all elements that it has seen

    Reads as the elements, in the order of their canonical bytes. An element is present if and only if it has an add
    that no removal has seen. So a `remove` or `clear` never removes an add that it has not seen, and an add that has
    seen a removal brings the element back.

    Nothing is kept of a removed element. Removing the key does what `clear` does. If a removal should win, use `RWSet`.
    """

    name: ClassVar[str] = "ORSet"
    operations: ClassVar[Mapping[str, tuple[str, ...]]] = {"add": ("element",), "remove": ("element",), "clear": ()}
    kinds: ClassVar[tuple[bytes, ...]] = UNMARKED
    emptied_by: ClassVar[str] = "clear"

    def _write(self, store: KeyedDots, name: str, element: bytes, mutation: Mutation) -> Delta[KeyedDots] | None:
        observed = store.keys.get(element)
        if observed is None:
            if name == "remove":
                return None
            dot = mutation.next_dot()
            return Delta(KeyedDots({element: dot}), CausalContext.of_one(mutation.table, dot))
        dot = mutation.next_dot()
        added = KeyedDots({element: dot} if name == "add" else None)
        return Delta(added, CausalContext.of_write(mutation.table, dot, dots_of(observed)))

    def mutate_all(
        self, store: KeyedDots, operations: Sequence[Operation], mutation: Mutation
    ) -> Delta[KeyedDots] | None:
        """The joined delta of several operations; see `batches.mutate_all`.

        Adds and removals need neither a delta each nor a copy of the set.
        """
        if any(operation.name == self.emptied_by for operation in operations):
            return mutate_each(self, store, operations, mutation)
        added: dict[bytes, DotSet] = {}
        superseded: set[bytes] = set()
        dots: list[Dot] = []
        for operation in operations:
            pause()
            require_operation(self.name, operation, self.operations)
            element = values.encode(operation.arguments[0])
            is_present = added.pop(element, None) is not None
            if element in store.keys and element not in superseded:
                is_present = True
                superseded.add(element)
                dots.extend(dots_of(store.keys[element]))
            if operation.name == "add" or is_present:
                dots.append(mutation.next_dot())
            if operation.name == "add":
                added[element] = dots[-1]
        return Delta(KeyedDots(added), CausalContext(mutation.table, dots)) if dots else None

    def contains(self, store: KeyedDots, element: PlainValue) -> bool:
        """Returns whether an element is in the set, without decoding the set."""
        return values.encode(element) in store.keys

    def value(self, store: KeyedDots) -> tuple[PlainValue, ...]:
        """The elements, in the order of their canonical bytes."""
        return values.decode_all(sorted(store.keys))


OR_SET: Final = ORSet()
"""The data type's only instance."""
