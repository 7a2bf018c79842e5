"""Whom a node may have a link to yet, by what both say of their meshes."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from crdtmesh.node.voting.bootstrapper import Bootstrapper
from crdtmesh.node.voting.invitation import Invitation
from crdtmesh.replication.quorum.bootstrap_status import INVITED, NEW, BootstrapStatus, single_node_status
from tests.unit.crdtmesh.replication.mesh import Mesh

OLD = single_node_status("old", 20, "01234567")


def founder_of(mesh: Mesh, name: str, invitation: Invitation | None = None) -> Bootstrapper:
    """That of a node whose engine gives way at once."""
    replica = mesh[name].replica
    engine: Any = SimpleNamespace(
        replica=replica,
        found=lambda: replica.founding.found(wall_ms=mesh.wall_ms),
        give_way=lambda: replica.founding.give_way(wall_ms=mesh.wall_ms),
    )
    return Bootstrapper(engine, name, relink=lambda: None, invitation=invitation, look_s=0.0)


@pytest.fixture
def invitation(tmp_path: Path) -> Invitation:
    (tmp_path / "b.inviter").write_text("a")
    return Invitation(tmp_path / "b.inviter")


async def test_invited_node_joins_no_single_node_mesh_except_that_of_its_inviter(invitation: Invitation) -> None:
    founder = founder_of(Mesh("b"), "b", invitation)
    founder.begin(list)
    assert INVITED == founder.standing, "it has founded nothing"
    assert "invited it" in founder.meets("c", OLD.capabilities())
    assert "" == founder.meets("d", INVITED.capabilities())
    assert "" == founder.meets("e", BootstrapStatus().capabilities())
    assert "" == founder.meets("a", OLD.capabilities())
    founder.close()


async def test_invitation_ends_when_the_node_joins_a_mesh_or_the_inviter_is_declared_gone(
    invitation: Invitation, tmp_path: Path
) -> None:
    founder = founder_of(Mesh("b"), "b", invitation)
    founder.begin(list)
    founder.go_on_without("c")
    assert NEW.is_new
    assert INVITED == founder.standing

    founder.go_on_without("a")

    assert not (tmp_path / "b.inviter").exists()
    assert not founder.standing.is_new


async def test_single_node_mesh_yields_before_it_accepts_a_link() -> None:
    founder = founder_of(Mesh("b"), "b")
    founder.begin(list)
    assert not founder.standing.is_new
    assert "first" in founder.meets("a", OLD.capabilities())
    assert "" == founder.meets("c", NEW.capabilities())


async def test_replica_of_a_single_node_mesh_leaves_yielding_to_the_voter() -> None:
    mesh = Mesh("ab")
    mesh["a"].replica.founding.found(wall_ms=mesh.wall_ms)
    mesh.connect_all()
    mesh.settle()
    laptop = founder_of(mesh, "b")
    assert "a" == laptop.standing.founder.partition(".")[0]
    assert "first" in laptop.meets("old", OLD.capabilities())
    assert "" == laptop.meets("c", BootstrapStatus().capabilities()), "the mesh of a may have grown"
    assert "" == laptop.meets("a", mesh["a"].replica.founding.standing().capabilities())
    assert "first" in laptop.meets("d", BootstrapStatus().capabilities()), "a is here, and will say so"
