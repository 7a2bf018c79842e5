"""Private entries: the mesh's internal data, such as delayed calls with their arguments.

Operators can read them like any other entry. They are hidden from all other callers, just as the list of durable calls
hides the arguments.

Most other internal entries have names from all systems, in their keys or values. So a caller to whom a system is closed
sees only what the SDKs need to list instances: the records of the other systems, and their aliases.
"""

from __future__ import annotations

from collections.abc import Iterable

from crdtmesh.common.entry_keys import ALIASES_KEY, INSTANCE_SEPARATOR
from crdtmesh.edge.access import closed_systems, current, is_operator
from crdtmesh.edge.grpc_api.calls.failures import Failed
from crdtmesh.replication.hidden import rules as hidden_rules
from crdtmesh.replication.hidden.kind import SEPARATOR
from crdtmesh.replication.levels import MESH_SYSTEM
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.wire.gen.crdtmesh.v1 import state_pb2


def is_private(system: str, key: str) -> bool:
    """Whether the entries under a key are hidden from the current caller."""
    is_own = SEPARATOR in key or (system == MESH_SYSTEM and key.startswith(hidden_rules.PRIVATE_PREFIXES))
    if is_own:
        return not is_operator(current())
    if system != MESH_SYSTEM or (closed := closed_systems()) is None:
        return False
    return not key.startswith(hidden_rules.OWN_SYSTEM_PREFIXES) or key.split(INSTANCE_SEPARATOR)[1] in closed


def is_listed(system: str, key: str) -> bool:
    """Whether the current caller may list the entries under a key. The page must pass `hide_closed_aliases`."""
    return (system == MESH_SYSTEM and key in hidden_rules.FILTERED_KEYS) or not is_private(system, key)


def hide_closed_aliases(system: str, entries: Iterable[state_pb2.StateEntry]) -> None:
    """Removes the aliases of the systems that are closed to the current caller from a page of a system's entries."""
    if system != MESH_SYSTEM or (closed := closed_systems()) is None:
        return
    for entry in entries:
        if entry.key.key == ALIASES_KEY:
            aliases = entry.value.data.map.entries
            for alias in [each for each in aliases if each.partition(INSTANCE_SEPARATOR)[0] in closed]:
                del aliases[alias]


def refuse_private(system: str, key: str) -> None:
    """Refuses a request for an entry that is hidden from the current caller.

    Raises:
        Failed: the entry is private.
    """
    if is_private(system, key):
        raise Failed(ErrorCode.FORBIDDEN, "this entry is internal to the mesh; only operators may read it")
