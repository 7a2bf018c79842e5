"""What `test_own_rights` shares with other tests."""

from __future__ import annotations

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.engine.engine import Engine
from crdtmesh.replication.levels import MESH_SYSTEM, voters_key


def enlist(engine: Engine, *names: str) -> None:
    engine.replica.update(
        voters_key(MESH_SYSTEM), [Operation("add", (name,)) for name in names], ticket=None, wall_ms=1_000
    )
    engine.wake()
