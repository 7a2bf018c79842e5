"""Updates a host's cached copy of an actor's state, by sending either the whole state or the changed elements of a set.

An opaque state is always sent whole.
"""

from collections.abc import Mapping, Sequence
from itertools import islice
from typing import Final

from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.maps.mixed_maps import MIXED_MAPS
from crdtmesh.crdts.sets.set_aw import OR_SET, ORSet
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.state.entry import EntryView, Snapshot
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import ActorDefinition, StateKind
from crdtmesh.runtime.messages import StateUpdate, TurnEffects
from crdtmesh.runtime.registry.records import Activation
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.runtime.state.linearizable_registers import is_nothing
from crdtmesh.runtime.state.opaque_state import OpaqueState

# The CRDT types for which a host's cached state can be updated with only the changed elements. For all other types, the
# host gets the whole state after another writer has changed it.
SETS: Final[Mapping[str, ORSet]] = {OR_SET.name: OR_SET}

_UNPREDICTABLE_TYPES: Final = frozenset({"BoundedCounter", "FWWRegister", "TwoPhaseSet", "Vote"})
"""Types for which a host cannot predict an operation's result, because it has the value but not the CRDT metadata."""

_REMOVING_OPERATIONS: Final = frozenset({"clear", "delete", "disable", "discard", "remove", "remove_binding", "reset"})
"""Operations that may remove a key from a map by emptying its value."""


def is_foreseen(type_name: str, operations: Sequence[Operation]) -> bool:
    """Whether a host's cached state is sure to equal the node's state after both have applied these operations."""
    if type_name in MIXED_MAPS:
        return all(_stays(each.arguments) for each in operations if each.name == "update")
    return not operations or type_name not in _UNPREDICTABLE_TYPES


def _stays(arguments: Sequence[PlainValue]) -> bool:
    """Whether a key of a nested map is sure to still exist after an `update` operation with these arguments.

    An update that empties a value may also remove its key, and the host cannot tell from its copy whether it does.
    """
    kind, name, *rest = arguments[1:]
    if kind in MIXED_MAPS:
        return name == "update" and _stays(rest)
    return (
        kind not in _UNPREDICTABLE_TYPES
        and name not in _REMOVING_OPERATIONS
        and not (rest and rest[-1] in ((), [], {}))
    )


def bring_up_to_date(activation: Activation, view: Snapshot, replica: Replica) -> StateUpdate | None:
    """Returns the update that makes a host's cached state equal to the snapshot `view`; None if it is already equal.

    The activation then counts the host's copy as current, so the update must be sent. Complexity: O(changed elements)
    for a set, otherwise O(state). A large state is only copied here, and a worker thread converts it later.
    """
    key = activation.key
    if activation.state is StateKind.OPAQUE or key is None:
        return _opaque(activation, view)
    if activation.deferred_init is not None:  # the entry is still empty, and the copy has the deferred changes
        activation.record_copy(view.version)
        return None
    touched = activation.touched
    is_accounted = touched is not None and activation.seen_version == view.version
    activation.record_copy(view.version)
    if touched is not None and is_accounted:
        if not touched:
            return None
        data_type = SETS.get(key.type_name)
        if data_type is not None and _is_larger(data_type, view, len(touched)):
            return _set_change(activation.definition.address, data_type, view, touched)
    address = activation.definition.address
    if replica.is_large(view):
        return StateUpdate(address, key.type_name, True, None, copy=view.copied())
    return StateUpdate(address, key.type_name, True, view.value())


def _opaque(activation: Activation, view: Snapshot) -> StateUpdate:
    activation.record_copy(view.version)
    state, init = opaque_state(activation.definition, view), activation.deferred_init
    if isinstance(init, TurnEffects) and init.state is not None:
        state = state.followed_by(init.state)
    return StateUpdate(activation.definition.address, "", True, None, opaque=state)


def opaque_state(definition: ActorDefinition, entry: EntryView) -> OpaqueState:
    """Returns the opaque state in an entry, or the actor's initial state if the entry holds no state."""
    value = None if entry.is_hidden else opaque.current(entry.store)
    return definition.initial if is_nothing(value) else opaque.from_plain(value)


def _is_larger(data_type: ORSet, view: Snapshot, count: int) -> bool:
    """Whether a set is larger than `count`, so that sending `count` changes is cheaper than sending it whole.

    This counts dots, not elements. It may overestimate, because concurrent adds give one element several dots.
    """
    return sum(1 for _ in islice(data_type.dots(view.store), count + 1)) > count


def _set_change(address: ActorAddress, data_type: ORSet, view: Snapshot, touched: set[bytes]) -> StateUpdate:
    added: list[PlainValue] = []
    removed: list[PlainValue] = []
    # Sorted, since the order of a set of bytes differs between processes.
    for element in values.decode_all(sorted(touched)):
        (added if data_type.contains(view.store, element) else removed).append(element)
    return StateUpdate(address, data_type.name, False, None, added, removed)
