"""Which peers a node may link to, based on the bootstrap status of both."""

import asyncio
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.node.voting.bootstrapper import Bootstrapper
from crdtmesh.node.voting.invitation import Invitation
from crdtmesh.node.voting.voters import Voters
from crdtmesh.replication.levels import NON_VOTERS_KEY
from crdtmesh.replication.quorum.bootstrap_status import INVITED, NEW, BootstrapStatus, single_node_status
from crdtmesh.replication.quorum.voter_registrations import LIST_KEY
from tests.unit.crdtmesh.replication.mesh import Mesh
from tests.waits import HANG_S

OLD = single_node_status("old", 20, "01234567")


def bootstrapper_of(mesh: Mesh, name: str, invitation: Invitation | None = None, **options: Any) -> Bootstrapper:
    """Returns the bootstrapper of a node whose engine yields immediately."""
    replica = mesh[name].replica
    engine: Any = SimpleNamespace(
        replica=replica,
        wake=mesh.settle,
        create_mesh=lambda: replica.bootstrap.create_mesh(wall_ms=mesh.wall_ms),
        dissolve_mesh=lambda: replica.bootstrap.dissolve_mesh(wall_ms=mesh.wall_ms),
    )
    options.setdefault("relink", lambda: None)
    return Bootstrapper(engine, name, invitation=invitation, search_s=0.0, **options)


@pytest.fixture
def invitation(tmp_path: Path) -> Invitation:
    (tmp_path / "b.inviter").write_text("a")
    return Invitation(tmp_path / "b.inviter")


async def test_invited_node_joins_no_single_node_mesh_except_that_of_its_inviter(invitation: Invitation) -> None:
    bootstrapper = bootstrapper_of(Mesh("b"), "b", invitation)
    bootstrapper.begin(list)
    assert INVITED == bootstrapper.status, "an invited node does not bootstrap a mesh"
    assert "invited it" in bootstrapper.meets("c", OLD.capabilities())
    assert "" == bootstrapper.meets("d", INVITED.capabilities())
    assert "" == bootstrapper.meets("e", BootstrapStatus().capabilities())
    assert "" == bootstrapper.meets("a", OLD.capabilities())
    bootstrapper.close()


async def test_invitation_ends_when_the_node_joins_a_mesh_or_the_inviter_is_declared_gone(
    invitation: Invitation, tmp_path: Path
) -> None:
    bootstrapper = bootstrapper_of(Mesh("b"), "b", invitation)
    bootstrapper.begin(list)
    bootstrapper.go_on_without("c")
    assert NEW.is_new
    assert INVITED == bootstrapper.status

    bootstrapper.go_on_without("a")

    assert not (tmp_path / "b.inviter").exists()
    assert not bootstrapper.status.is_new


async def test_new_node_does_not_bootstrap_when_the_member_that_it_has_met_stalls() -> None:
    bootstrapper = bootstrapper_of(Mesh("b"), "b")
    bootstrapper.meets("a", BootstrapStatus().capabilities())
    bootstrapper.parted("a")

    bootstrapper.begin(list)
    assert bootstrapper.status.is_new
    assert ["a"] == bootstrapper.awaited

    bootstrapper.go_on_without("a")
    bootstrapper.begin(list)
    assert not bootstrapper.status.is_new


async def test_empty_node_that_needs_peers_lacks_the_state_until_it_has_caught_up_with_a_member() -> None:
    mesh = Mesh("abc")
    mesh["a"].replica.bootstrap.create_mesh(wall_ms=mesh.wall_ms)
    bootstrapper = bootstrapper_of(mesh, "b", needs_peers=True)
    bootstrapper.meets("c", NEW.capabilities())
    mesh.connect("b", "c")
    mesh.drain()
    bootstrapper.meets("a", mesh["a"].replica.bootstrap.status().capabilities())
    assert bootstrapper.lacks_state

    mesh.connect("a", "b")
    mesh.settle()
    assert not bootstrapper.lacks_state

    mesh.restart("b")
    assert not bootstrapper_of(mesh, "b", needs_peers=True).lacks_state


@pytest.mark.parametrize(("first", "second"), [(OLD, BootstrapStatus()), (BootstrapStatus(), OLD)])
async def test_new_node_carries_no_state_between_two_meshes_if_one_must_yield(first, second) -> None:
    mesh = Mesh("ab")
    bootstrapper = bootstrapper_of(mesh, "b")
    assert "" == bootstrapper.meets("a", first.capabilities())
    mesh.connect("a", "b")

    assert "another mesh" in bootstrapper.meets("c", second.capabilities())
    assert "" == bootstrapper.meets("d", first.capabilities())
    rejects_new_peer = bool(bootstrapper.meets("e", NEW.capabilities()))
    assert (first == OLD) == rejects_new_peer

    mesh.disconnect("a", "b")
    assert "" == bootstrapper.meets("c", second.capabilities())


async def test_node_becomes_no_voter_of_a_single_node_mesh_while_a_member_of_a_larger_mesh_is_alive() -> None:
    mesh = Mesh("ab")
    founder = mesh["a"].replica.bootstrap
    founder.create_mesh(wall_ms=mesh.wall_ms)
    alive = {"a", "c"}
    bootstrapper = bootstrapper_of(mesh, "b")
    bootstrapper.meets("a", founder.status().capabilities())
    bootstrapper.begin(lambda: alive)
    mesh.connect("a", "b")
    bootstrapper.meets("c", BootstrapStatus().capabilities())
    mesh.settle()

    registered = asyncio.Queue()
    bootstrapper.register(registered.put_nowait, "shop")
    assert registered.empty()

    alive.remove("c")
    assert "shop" == await asyncio.wait_for(registered.get(), HANG_S)
    bootstrapper.close()


async def test_single_node_mesh_yields_before_it_accepts_a_link() -> None:
    bootstrapper = bootstrapper_of(Mesh("b"), "b")
    bootstrapper.begin(list)
    assert not bootstrapper.status.is_new
    assert "first" in bootstrapper.meets("a", OLD.capabilities())
    assert "" == bootstrapper.meets("c", NEW.capabilities())


async def test_replica_of_a_single_node_mesh_leaves_yielding_to_the_voter() -> None:
    mesh = Mesh("ab")
    mesh["a"].replica.bootstrap.create_mesh(wall_ms=mesh.wall_ms)
    mesh.connect_all()
    mesh.settle()
    laptop = bootstrapper_of(mesh, "b")
    assert "a" == laptop.status.first_voter.partition(".")[0]
    assert "first" in laptop.meets("old", OLD.capabilities())
    assert "" == laptop.meets("c", BootstrapStatus().capabilities()), "accepted, because a's mesh may have grown"
    assert "" == laptop.meets("a", mesh["a"].replica.bootstrap.status().capabilities())
    assert "first" in laptop.meets("d", BootstrapStatus().capabilities()), "refused, because a is linked and alone"


@pytest.mark.parametrize("member", ["a", "d"], ids=["the first voter", "a later voter"])
async def test_two_replicas_of_a_single_node_mesh_rejoin_it_after_it_has_grown_in_their_absence(member) -> None:
    mesh = Mesh("ab")
    mesh["a"].replica.bootstrap.create_mesh(wall_ms=mesh.wall_ms)
    mesh.connect_all()
    mesh.settle()
    laptop = bootstrapper_of(mesh, "b")
    assert "" == laptop.meets("other-laptop", laptop.capabilities())

    assert "" == laptop.meets(member, BootstrapStatus().capabilities())


async def test_new_node_stops_waiting_for_the_voter_list_of_a_dissolved_mesh(monkeypatch) -> None:
    monkeypatch.setattr("crdtmesh.node.voting.bootstrapper._VOTER_LIST_S", 0.0)
    mesh = Mesh("ab")
    bootstrapper = bootstrapper_of(mesh, "b")
    bootstrapper.meets("a", OLD.capabilities())
    mesh.connect("a", "b")

    assert "" == bootstrapper.meets("c", BootstrapStatus().capabilities())


async def test_replica_of_a_single_node_mesh_accepts_its_voter_after_that_has_lost_its_disk() -> None:
    mesh = Mesh("ab")
    mesh["a"].replica.bootstrap.create_mesh(wall_ms=mesh.wall_ms)
    mesh.connect_all()
    mesh.settle()
    on_new_disk = single_node_status("a", 20, "01234567")

    assert "" == bootstrapper_of(mesh, "b").meets("a", on_new_disk.capabilities())


async def test_replica_of_a_single_node_mesh_follows_its_voter_into_another_single_node_mesh() -> None:
    mesh = Mesh("ab")
    mesh["a"].replica.bootstrap.create_mesh(wall_ms=mesh.wall_ms)
    mesh.connect_all()
    mesh.settle()
    bootstrapper = bootstrapper_of(mesh, "b")

    assert "must first dissolve" in bootstrapper.meets("old", OLD.capabilities())
    assert "" == bootstrapper.meets("a", OLD.capabilities())


async def test_replica_names_the_absent_voter_that_keeps_it_from_an_older_mesh_until_it_is_removed() -> None:
    mesh = Mesh("ab")
    mesh["a"].replica.bootstrap.create_mesh(wall_ms=mesh.wall_ms)
    mesh.connect_all()
    mesh.settle()
    bootstrapper = bootstrapper_of(mesh, "b")
    bootstrapper.begin(lambda: ["old"])
    assert "" == bootstrapper.awaited_voter

    bootstrapper.meets("a", bootstrapper.capabilities())
    assert "must first dissolve" in bootstrapper.meets("old", OLD.capabilities())
    assert "" == bootstrapper.awaited_voter
    bootstrapper.parted("a")
    assert "a" == bootstrapper.awaited_voter

    Voters("b", mesh["b"].replica, wall_ms=lambda: mesh.wall_ms).replace("a")
    assert "" == bootstrapper.awaited_voter
    assert "" == bootstrapper.meets("old", OLD.capabilities())
    assert OLD.yields_to(bootstrapper.status)


async def test_replica_of_a_dissolved_mesh_renews_its_hellos_and_searches_again(monkeypatch) -> None:
    monkeypatch.setattr("crdtmesh.node.voting.bootstrapper._VOTER_LIST_S", 0.0)
    monkeypatch.setattr("crdtmesh.node.voting.bootstrapper._AGAIN_S", 0.0)
    mesh = Mesh("ab")
    voter = mesh["b"].replica.bootstrap
    voter.create_mesh(wall_ms=mesh.wall_ms)
    mesh.connect_all()
    mesh.settle()
    relinked = asyncio.Event()
    bootstrapper = bootstrapper_of(mesh, "a", relink=relinked.set)
    bootstrapper.meets("b", NEW.capabilities())
    bootstrapper.begin(list)

    voter.dissolve_mesh(wall_ms=mesh.wall_ms)
    mesh.settle()
    bootstrapper.entry_changed(LIST_KEY)
    await asyncio.wait_for(relinked.wait(), HANG_S)
    assert bootstrapper.status.is_new, "the former voter may have joined a mesh since its last hello"

    bootstrapper.meets("b", NEW.capabilities())
    await asyncio.sleep(0.001)
    assert mesh["a"].replica.bootstrap.is_sole_voter


@pytest.mark.parametrize(("non_voter", "keeps_its_mesh"), [("a", True), ("c", False)])
async def test_sole_voter_yields_to_its_inviter_unless_that_is_a_member_of_its_own_mesh(
    invitation: Invitation, non_voter: str, keeps_its_mesh: bool
) -> None:
    mesh = Mesh("b")
    bootstrapper_of(mesh, "b").begin(list)
    mesh["b"].replica.update(NON_VOTERS_KEY, [Operation("add", (non_voter,))], ticket=None, wall_ms=mesh.wall_ms)

    renewed = bootstrapper_of(mesh, "b", invitation)
    renewed.begin(list)
    renewed.close()

    assert keeps_its_mesh is not renewed.status.is_new
