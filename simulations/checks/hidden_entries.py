"""Which entries a watch without a type may leave out. The rule shares no code with the product."""

from collections.abc import Mapping

from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.replication.outputs import EntryKey
from simulations.actors.actors import DIARY, POOL


def may_be_hidden(key: EntryKey, value: PlainValue) -> bool:
    """Returns whether an entry is a map of preempted writes, which never took effect.

    The losing siblings of the actors that ask no majority were acknowledged, so they must be shown.
    """
    if key.type_name != "LWWMap" or key.key in (DIARY, POOL) or not isinstance(value, Mapping):
        return False
    return bool(value) and all(map(_is_opaque_state, value.values()))


def _is_opaque_state(value: PlainValue) -> bool:
    match value:
        case [str(), bytes(), Mapping()]:
            return True
    return False
