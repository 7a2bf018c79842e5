"""Private entries: the data that the mesh keeps for itself, such as calls for later with their arguments.

Operators may read them as any other entry. For everybody else they are not there, as in the list of kept calls the
arguments are not.
"""

from __future__ import annotations

from crdtmesh.edge.access import current, is_operator
from crdtmesh.edge.grpc_api.failures import Failed
from crdtmesh.replication.levels import MESH_SYSTEM
from crdtmesh.replication.state.operation_ids import SEPARATOR
from crdtmesh.runtime.durable.task import PREFIX
from crdtmesh.runtime.errors import ErrorCode


def is_private(system: str, key: str) -> bool:
    """Whether the caller whose request is served may not read the entries under a key."""
    is_own = SEPARATOR in key or (system == MESH_SYSTEM and key.startswith(PREFIX))
    return is_own and not is_operator(current())


def refuse_private(system: str, key: str) -> None:
    """Ends a request for one entry that its caller may not read.

    Raises:
        Failed: that is so.
    """
    if is_private(system, key):
        raise Failed(ErrorCode.FORBIDDEN, "this entry is internal to the mesh; only operators may read it")
