"""What `test_voter_lists` shares with other tests."""

from tests.unit.crdtmesh.replication.mesh import Mesh


def work(mesh: Mesh) -> None:
    """Runs the mesh for a few seconds. Some nodes may be unlinked."""
    for _ in range(6):
        mesh.drain()
        mesh.advance(0.6)
    mesh.drain()
