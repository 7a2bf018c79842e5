"""A random id that the nodes of one mesh share, so that the operation ids of two meshes differ.

Settings cannot tell meshes apart: the shops of a chain may all have the default cluster name and no secret.
"""

import contextlib
import secrets
from typing import Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.engine.engine import Engine, wall_clock_ms
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.hidden import mesh_kinds

_KEY: Final = mesh_kinds.MESH_ID.key()


class MeshId:
    """Reads the id from a replicated register, and creates it at its first use.

    It is not created at the start, when a new node has not received its mesh's id yet. If two nodes create it at once,
    the other mesh may miss a duplicate, which at-least-once delivery allows.
    """

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._proposed = secrets.token_hex(16)

    def read(self) -> str:
        """Returns the id."""
        replica = self._engine.replica
        if (stored := replica.read(_KEY)) is not None:
            return str(stored.value())
        with contextlib.suppress(ReplicationError):  # a read-only node uses the id without storing it
            replica.update(_KEY, [Operation("set", (self._proposed,))], ticket=None, wall_ms=wall_clock_ms())
            self._engine.wake()
        return self._proposed
