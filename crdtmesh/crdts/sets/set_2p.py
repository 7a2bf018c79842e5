"""TwoPhaseSet: a set whose removed elements never return.

State: a DotMap from element, in canonical bytes, to the dots of its adds, and a second DotMap to the dots of its
removals. `add` writes a dot only if the element is in neither map. `remove` writes a dot to the second map and
supersedes the adds that it has seen.
Join: that of DotMap and DotSet. Value: the elements with a live add and no live removal, sorted by their canonical
bytes.

Conflicts: a removal wins over every earlier, concurrent or later add of the element, even if the removing replica has
never seen the element. Adding a present or removed element, and removing a removed element, are no-ops.

`reset`, and the removal of the key, drop exactly the adds and removals that they have seen, after which the elements
can be added again. Until then each removed element costs one dot and its bytes. Use `ORSet` if elements must be able to
return.

Source: Shapiro et al. 2011, "A comprehensive study of convergent and commutative replicated data types", section 3.3.
"""

from collections.abc import Mapping
from typing import ClassVar, Final

from crdtmesh.crdts.core.base import Delta, Mutation
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.keyed_dots import ADDED, REMOVED, AddRemoveType
from crdtmesh.crdts.core.stores import KeyedDots, dots_of


class TwoPhaseSet(AddRemoveType):
    """A set whose removed elements never return.

    A removal wins over every add of the element, whether it came before, concurrently or later.

    ```
    A   add("k17") ─────┐                    reads {}
                        ├─ sync ─
    B   remove("k17") ──┘                    reads {}: B removed an element it had never seen

    later:  A   add("k17")                   no effect
    ```

    Use it for things that are used only once, such as revoked keys or spent vouchers. If elements may be added again,
    use `ORSet`.

    - `add(element)`: adds the element, unless it was removed
    - `remove(element)`: removes it permanently, even if it is absent
    - `reset()`: forgets the adds and removals it has seen; those concurrent with it survive

    It reads as the list of elements that were added and not removed. A removed element still takes up space, until
    `reset` or until the key is removed. After either, elements may be added again.
    """

    name: ClassVar[str] = "TwoPhaseSet"
    operations: ClassVar[Mapping[str, tuple[str, ...]]] = {"add": ("element",), "remove": ("element",), "reset": ()}

    def _write(self, store: KeyedDots, name: str, element: bytes, mutation: Mutation) -> Delta[KeyedDots] | None:
        added = store.keys.get(ADDED + element)
        if REMOVED + element in store.keys or (name == "add" and added is not None):
            return None
        dot = mutation.next_dot()
        superseded = () if added is None else dots_of(added)
        key = (ADDED if name == "add" else REMOVED) + element
        return Delta(KeyedDots({key: dot}), CausalContext.of_write(mutation.table, dot, superseded))


TWO_PHASE_SET: Final = TwoPhaseSet()
"""The data type's only instance."""
