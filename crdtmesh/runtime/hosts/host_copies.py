"""Updates a host's cached copy of an actor's state, by sending either the whole state or its changed parts.

Sets, maps and documents have parts (`crdts.parts`). Other states are sent whole, and so is any state whose changes
are not all known.
"""

from crdtmesh.crdts.json.json_changes import ListOrders
from crdtmesh.crdts.json.json_parts import with_whole_lists
from crdtmesh.crdts.json.json_tree import Facts
from crdtmesh.crdts.parts import DIVISIBLE, DocumentExcerpt, Excerpt, divisible
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.state.entries.entry import EntryView, Snapshot
from crdtmesh.replication.state.entries.entry_sizes import length_of_parts
from crdtmesh.runtime.definition import ActorDefinition, StateKind
from crdtmesh.runtime.messages import StateUpdate, TurnEffects
from crdtmesh.runtime.model.objects import Activation
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.runtime.state.linearizable_registers import is_nothing
from crdtmesh.runtime.state.opaque_state import OpaqueState


def bring_up_to_date(activation: Activation, view: Snapshot, replica: Replica) -> StateUpdate | None:
    """Returns the update that makes a host's cached state equal to the snapshot `view`; None if it is already equal.

    The activation then counts the host's copy as current, so the update must be sent. Complexity: O(what is sent).
    A large state is only copied here, and a worker thread converts it later.
    """
    key = activation.key
    if activation.state is StateKind.OPAQUE or key is None:
        return _opaque(activation, view)
    if activation.deferred_init is not None:  # the entry is still empty, and the copy has the deferred changes
        activation.record_copy(view.version)
        return None
    touched = activation.touched
    is_accounted = touched is not None and activation.seen_version == view.version
    part_count = divisible(key.type_name).count_parts(view.store) if key.type_name in DIVISIBLE else 0
    activation.record_copy(view.version, part_count)
    address = activation.definition.address
    if touched is not None and is_accounted:
        if not touched:
            return None
        parts = _changed_parts(activation, view, touched, part_count)
        if parts is not None:
            is_large = replica.options.is_large(length_of_parts(view, parts.store))
            return StateUpdate(address, key.type_name, False, None, parts=parts, has_large_parts=is_large)
    if replica.is_large(view):
        return StateUpdate(address, key.type_name, True, None, copy=view.copied())
    return StateUpdate(address, key.type_name, True, view.value())


def _changed_parts(
    activation: Activation, view: Snapshot, touched: set[bytes], part_count: int
) -> Excerpt | DocumentExcerpt | None:
    """Copies the changed parts of a state. Returns None if the host cannot apply them, or the state is no larger."""
    host, type_name, store = activation.host, view.key.type_name, view.store
    if isinstance(store, Facts) and not host.applies_edits:
        touched = {with_whole_lists(name) for name in touched}
    if len(touched) >= part_count or not (host.applies_parts or type_name == "ORSet"):  # every host applies an ORSet's
        return None
    if isinstance(store, Facts) and host.applies_edits:
        if activation.list_orders is None:
            activation.list_orders = ListOrders()
        return DocumentExcerpt(store, touched, activation.list_orders)
    return Excerpt(type_name, store, touched)


def _opaque(activation: Activation, view: Snapshot) -> StateUpdate:
    activation.record_copy(view.version)
    return StateUpdate(activation.definition.address, "", True, None, opaque=state_in_copy(activation, view))


def state_in_copy(activation: Activation, view: Snapshot) -> OpaqueState:
    """Returns the opaque state that a host's copy starts from. It includes the deferred changes of the init action."""
    state, init = opaque_state(activation.definition, view), activation.deferred_init
    if isinstance(init, TurnEffects) and init.state is not None:
        return state.followed_by(init.state)
    return state


def opaque_state(definition: ActorDefinition, entry: EntryView) -> OpaqueState:
    """Returns the opaque state in an entry, or the actor's initial state if the entry holds no state."""
    value = None if entry.is_hidden else opaque.current(entry.store)
    return definition.initial if is_nothing(value) else opaque.from_plain(value)
