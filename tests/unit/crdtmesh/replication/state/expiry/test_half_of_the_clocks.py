"""If the clocks of exactly half of the voters jump, the voters' time goes on with the other half."""

import pytest

from tests.unit.crdtmesh.replication.mesh import LIST, Mesh
from tests.unit.crdtmesh.replication.state.expiry.expiry_helpers import connected, pass_by, put

HOUR_MS = 3_600_000
HALVES = pytest.mark.parametrize(("right", "wrong"), [("a", "b"), ("ab", "cd")])


def run_for(mesh: Mesh, seconds: int) -> None:
    """Advances time while the nodes read each other's clocks, as nodes with hosts do."""
    for _ in range(seconds):
        for node in mesh.nodes.values():
            node.replica.lease.want(mesh.now_ns)
        pass_by(mesh, 1)


def after_a_jump(right: str, wrong: str, ahead_ms: int) -> Mesh:
    """Returns a mesh with an entry that expires in 5 s."""
    mesh = connected(*right, *wrong)
    put(mesh, "a", "milk", 10)
    run_for(mesh, 2)
    for name in wrong:
        mesh[name].ahead_ms = ahead_ms
    run_for(mesh, 3)
    return mesh


@HALVES
def test_entry_expires_on_time_at_all_nodes_if_half_of_the_clocks_fall_behind(right: str, wrong: str) -> None:
    mesh = after_a_jump(right, wrong, -HOUR_MS)

    run_for(mesh, 4)
    assert {("milk",)} == set(mesh.values(LIST))
    run_for(mesh, 2)
    assert {None} == set(mesh.values(LIST))


@HALVES
def test_write_at_a_right_clock_keeps_a_live_entry_if_half_of_the_clocks_jump_ahead(right: str, wrong: str) -> None:
    mesh = after_a_jump(right, wrong, HOUR_MS)

    put(mesh, "a", "bread", 10)

    assert ("milk", "bread") == mesh.value("a", LIST)
