"""ORMultiMap: a map from strings to sets, in which adding a binding wins over every concurrent removal of it.

State: DotMap from key to the store of an `ORSet`, all under one context. A *binding* is a key with one of its values.
Join: that of DotMap and DotSet. Value: key to the values bound to it, in the order of their canonical bytes; a key
without bindings is absent.

Conflicts: a binding is present if and only if it has an add that no removal has seen. `put(key, values)` adds and
removes only the bindings that differ from the given values. It does not touch unchanged bindings, so it overrides
neither a concurrent removal nor a concurrent add. Concurrent puts of different values leave the values of both.
`remove(key)` and `clear` remove the bindings that they have seen.

A removal leaves only the dots in the context. Size: one dot for each binding in the steady state. Changing one binding
costs O(1), and a put costs O(bindings of the key). A large map finds superseded dots through an index, which is built
once in O(dots).

Source: Almeida, Shoker, Baquero 2018, section 7.5; the operations follow Akka's `ORMultiMap`.
"""

from collections.abc import Mapping
from typing import Any, ClassVar, Final

from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.base import DataType, Delta, Mutation
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import Dot
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.stores import DotSet, KeyedDots, dots_of
from crdtmesh.crdts.errors import InvalidOperation, shorten
from crdtmesh.crdts.maps.nested import Nested
from crdtmesh.crdts.maps.typed_maps import TypedMap
from crdtmesh.crdts.sets.set_aw import OR_SET

_LEVELS_AROUND: Final = 1
"""Reads return a key's values in a list, which takes one of the nesting levels that the wire format allows."""


class ORMultiMap(TypedMap):
    """A map from strings to sets. A binding that is added wins over every concurrent removal of it.

    ```
    both read {ann: [milk, tea]}
    A   put(ann, [tea, wine]) ─────┐
                                   ├─ sync ─  both read {ann: [bread, wine]}
    B   add_binding(ann, bread)    │
        remove_binding(ann, tea) ──┘
    ```

    A `put` records only its differences: here it removes milk and adds wine. So both of B's changes survive.

    Operations: `add_binding(key, value)`, `remove_binding(key, value)`, `put(key, values)`, `remove(key)`, `clear()`.
    It reads as key to list of values; a key without bindings is absent. Two concurrent puts of one key leave the
    values of both.
    """

    name: ClassVar[str] = "ORMultiMap"
    operations: ClassVar[Mapping[str, tuple[str, ...]]] = {
        "add_binding": ("key", "value"),
        "remove_binding": ("key", "value"),
        "put": ("key", "values"),
        "remove": ("key",),
        "clear": (),
    }
    inner: ClassVar[DataType[Any]] = OR_SET
    updates: ClassVar[Mapping[str, str]] = {"add_binding": "add", "remove_binding": "remove"}

    def _update(self, store: Nested, entry: bytes, operation: Operation, mutation: Mutation) -> Delta[Nested] | None:
        if operation.name != "put":
            if operation.name == "add_binding":
                values.require_depth(operation.arguments[1], _LEVELS_AROUND)
            return super()._update(store, entry, operation, mutation)
        wanted = operation.arguments[1]
        if not isinstance(wanted, list | tuple):
            raise InvalidOperation(
                f"ORMultiMap.put takes a list of values, got {shorten(wanted)}; for one value call add_binding"
            )
        for value in wanted:
            values.require_depth(value, _LEVELS_AROUND)
        bindings: KeyedDots = store.keys.get(entry, KeyedDots())
        return _replaced(entry, bindings, {values.encode(value) for value in wanted}, mutation)


def _replaced(entry: bytes, bindings: KeyedDots, wanted: set[bytes], mutation: Mutation) -> Delta[Nested] | None:
    """Returns the delta that changes `bindings` into `wanted`. Each add and each removal gets its own dot."""
    gone = sorted(bindings.keys.keys() - wanted)
    new = sorted(wanted - bindings.keys.keys())
    if not gone and not new:
        return None
    covered: list[Dot] = []
    for value in gone:
        covered += (mutation.next_dot(), *dots_of(bindings.keys[value]))
    added: dict[bytes, DotSet] = {value: mutation.next_dot() for value in new}
    covered += (dot for dots in added.values() for dot in dots_of(dots))
    store = Nested({entry: KeyedDots(added)}) if added else Nested()
    return Delta(store, CausalContext(mutation.table, covered))


OR_MULTI_MAP: Final = ORMultiMap()
"""The data type's only instance."""
