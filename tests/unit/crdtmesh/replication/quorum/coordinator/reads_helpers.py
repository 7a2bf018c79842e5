"""What `test_reads` shares with other tests."""

from __future__ import annotations

from crdtmesh.replication.outputs import ReadAt
from tests.unit.crdtmesh.replication.mesh import (
    Mesh,
)
from tests.unit.crdtmesh.replication.quorum.coordinator.writes_helpers import told


def read_of(mesh: Mesh, name: str, ticket: str) -> ReadAt:
    (event,) = told(mesh, name, ticket)
    assert isinstance(event, ReadAt)
    return event
