"""Which hidden entries a node may have, and which entries a watch without a type may leave out."""

from collections.abc import Mapping

from crdtmesh.common.entry_keys import MESH_SYSTEM
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.replication.agreement.registers import REGISTER_TYPE
from crdtmesh.replication.hidden.kind import SEPARATOR
from crdtmesh.replication.hidden.rules import KINDS
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.state.opaque_state import SIBLINGS_TYPE
from simulations.actors.actors import DIARY, POOL


def undeclared_entries(replica: Replica) -> list[EntryKey]:
    """Returns the hidden entries whose kind is not declared."""
    shards = replica.succession.systems
    keys = (EntryKey(shard.system, *name) for shard in shards for name, _ in shard.entries.names())
    return [key for key in keys if is_undeclared(key)]


def is_undeclared(key: EntryKey) -> bool:
    """Whether an entry is hidden, and of no declared kind. A register's losing siblings are of the register's kind."""
    if key.system != MESH_SYSTEM and SEPARATOR not in key.key:
        return False
    register = key._replace(type_name=REGISTER_TYPE) if key.type_name == SIBLINGS_TYPE else key
    return not any(kind.includes(key) or kind.includes(register) for kind in KINDS)


def may_be_hidden(key: EntryKey, value: PlainValue) -> bool:
    """Returns whether an entry is a map of preempted writes, which never took effect.

    The losing siblings of the actors that ask no majority were acknowledged, so they must be shown. This rule shares no
    code with the product.
    """
    if key.type_name != "LWWMap" or key.key in (DIARY, POOL) or not isinstance(value, Mapping):
        return False
    return bool(value) and all(map(_is_opaque_state, value.values()))


def _is_opaque_state(value: PlainValue) -> bool:
    match value:
        case [str(), bytes(), Mapping()]:
            return True
    return False
