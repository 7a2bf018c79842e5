"""RWSet: a set in which a removal wins over every concurrent add of the same element.

State: a DotMap from element, in canonical bytes, to the dots of its adds, and a second DotMap to the dots of its
removals. Each operation writes a dot to its own map, and supersedes the element's observed dots in both maps.
Join: that of DotMap and DotSet. Value: the elements with a live add and no live removal, sorted by their canonical
bytes.

Conflicts: the removal wins. An add that has seen the removal restores the element. Both operations produce a delta even
if the value does not change, so removing an absent element still overrides concurrent adds. `reset`, and the removal of
the key, drop the adds and removals that they have seen but do not act as a removal: a concurrent add survives.

A removed element keeps its bytes and a dot until it is added again or a reset supersedes it. An operation costs O(1).

Source: Bieniusa et al. 2012; the two maps follow AntidoteDB's `set_rw`.
"""

from collections.abc import Mapping
from typing import ClassVar, Final

from crdtmesh.crdts.core.base import Delta, Mutation
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.keyed_dots import ADDED, REMOVED, AddRemoveType
from crdtmesh.crdts.core.stores import KeyedDots, dots_of


class RWSet(AddRemoveType):
    """A set in which a removal wins over every concurrent add.

    ```
    A   add("x") ─────┐
                      ├─ sync ─  both read {};  a later add brings x back
    B   remove("x") ──┘
    ```

    - `add(element)`: adds the element, and cancels the removals that it has seen
    - `remove(element)`: removes the element, and wins over concurrent adds, even if the element was absent
    - `reset()`: forgets the adds and removals that it has seen

    Reads as the elements, in the order of their canonical bytes. An element is present if it has a current add and no
    current removal. An operation replaces the earlier operations on its element that it has seen, so a later add
    restores the element. `reset` does not act as a removal: an add concurrent with it survives.

    A removed element keeps its bytes and a dot until it is added again or reset. Removing the key does what `reset`
    does.
    """

    name: ClassVar[str] = "RWSet"
    operations: ClassVar[Mapping[str, tuple[str, ...]]] = {"add": ("element",), "remove": ("element",), "reset": ()}

    def _write(self, store: KeyedDots, name: str, element: bytes, mutation: Mutation) -> Delta[KeyedDots] | None:
        dot = mutation.next_dot()
        observed = [
            old for kind in self.kinds if (dots := store.keys.get(kind + element)) is not None for old in dots_of(dots)
        ]
        key = (ADDED if name == "add" else REMOVED) + element
        return Delta(KeyedDots({key: dot}), CausalContext.of_write(mutation.table, dot, observed))


RW_SET: Final = RWSet()
"""The data type's only instance."""
