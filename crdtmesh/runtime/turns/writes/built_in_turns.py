"""Decides which built-in actions need the actor's host: a migration, and the read of an outdated state.

Only a host has the classes and upcasters. The node has the format that the host has declared.
"""

import functools
import json
from typing import Any

from crdtmesh.common.call_metadata import MIGRATE_ACTION, READ_ACTIONS
from crdtmesh.common.state_formats import formats_differ, parse_format
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.address import ActorAddress, declared_as
from crdtmesh.runtime.definition import StateKind
from crdtmesh.runtime.hosts.host_copies import opaque_state
from crdtmesh.runtime.model.objects import Activation, Turn
from crdtmesh.runtime.model.phases import TurnKind
from crdtmesh.runtime.registry.instances import Instances
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.runtime.state.linearizable_registers import is_nothing


def is_built_in(turn: Turn) -> bool:
    """Whether a host's turn is a migration or a built-in read. It leaves the state's meaning unchanged."""
    return turn.kind is TurnKind.OWN and (turn.action == MIGRATE_ACTION or turn.action in READ_ACTIONS)


def has_stored_state(replica: Replica, activation: Activation) -> bool:
    """Whether an actor's opaque state was written, and is neither deleted nor expired."""
    entry = None if activation.key is None else replica.read(activation.key)
    return entry is not None and not entry.is_hidden and not is_nothing(opaque.current(entry.store))


def is_outdated(replica: Replica, activation: Activation) -> bool:
    """Whether the host would read an actor's state differently from how it is stored. Complexity: O(state)."""
    definition, key = activation.definition, activation.key
    if key is None or activation.state is not StateKind.OPAQUE or not definition.state_format:
        return False
    entry = replica.read(key)
    state = definition.initial if entry is None else opaque_state(definition, entry)
    return bool(state.type_url) and not _is_current(definition.state_format, state.type_url, state.data)


def declared_formats(instances: Instances, address: ActorAddress) -> list[str]:
    """Returns the distinct formats of an actor's hosts on all live nodes; see `ActorOffer.formats`."""
    offers = {**instances.remote_offers.displaced(address), **instances.remote_offers.by_node(address)}
    return sorted({*instances.hosts.formats(address), *[text for offer in offers.values() for text in offer.formats]})


def migration_refusal(instances: Instances, address: ActorAddress) -> str | None:
    """Returns why an actor's state must not be migrated now, or None."""
    if formats_differ(declared_formats(instances, address)):
        return (
            f"the hosts of actor {declared_as(address)} differ in the format of its state; finish the deployment first"
        )
    return None


@functools.lru_cache(8)  # so that a large state which is read often is parsed once
def _is_current(format_text: str, type_url: str, data: bytes) -> bool:
    declared = parse_format(format_text)
    return declared is None or declared.is_current(type_url, _json_in(data) if type_url.endswith("JSONType") else None)


def _json_in(data: bytes) -> Any:
    """Parses a `JSONType`, or returns None. A core cannot use `wire.payloads`, because that imports protobuf."""
    start = 1  # after the tag of field 1 comes its length, as a varint
    while start < len(data) and data[start] >= 0x80:
        start += 1
    try:
        return json.JSONDecoder().raw_decode(data[start + 1 :].decode(errors="replace").lstrip())[0]
    except ValueError, RecursionError:
        return None
