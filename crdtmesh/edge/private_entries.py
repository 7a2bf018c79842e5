"""Private entries: the mesh's internal data, such as delayed calls with their arguments.

Operators can read them like any other entry. They are hidden from all other callers, just as the list of durable calls
hides the arguments.
"""

from __future__ import annotations

from crdtmesh.common.entry_keys import SCHEDULE_PREFIX
from crdtmesh.edge.access import current, is_operator
from crdtmesh.edge.grpc_api.calls.failures import Failed
from crdtmesh.replication.levels import MESH_SYSTEM
from crdtmesh.replication.state.entries.operation_ids import SEPARATOR
from crdtmesh.runtime.errors import ErrorCode


def is_private(system: str, key: str) -> bool:
    """Whether the entries under a key are hidden from the current caller."""
    is_own = SEPARATOR in key or (system == MESH_SYSTEM and key.startswith(SCHEDULE_PREFIX))
    return is_own and not is_operator(current())


def refuse_private(system: str, key: str) -> None:
    """Refuses a request for an entry that is hidden from the current caller.

    Raises:
        Failed: the entry is private.
    """
    if is_private(system, key):
        raise Failed(ErrorCode.FORBIDDEN, "this entry is internal to the mesh; only operators may read it")
