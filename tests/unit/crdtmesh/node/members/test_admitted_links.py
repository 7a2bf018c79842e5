"""Which links are held back for a check of the disks, and what passes meanwhile."""

import copy
import itertools
from collections import defaultdict, deque

import pytest

from crdtmesh.links.frames import Channel
from crdtmesh.links.greeting import PlainGreeter
from crdtmesh.node.members.admitted_links import AdmittedLinks
from crdtmesh.replication.ended_runs.admission import Refusal
from crdtmesh.replication.options import ReplicationOptions
from simulations.restarts.mesh import RestartingMesh
from tests.unit.crdtmesh.replication.mesh import STOCK, increment


class Side:
    def __init__(self, mesh: RestartingMesh, name: str, files=None, refuse=pytest.fail) -> None:
        self.name = name
        self.files = files or {}
        self.outbox: defaultdict[str, deque[bytes]] = defaultdict(deque)
        self.admitted: list[str] = []
        self.reopened: list[str] = []
        self.links = AdmittedLinks(
            mesh.replicas[name].succession,
            PlainGreeter(),
            self,
            send=self._send,
            reopen=self.reopened.append,
            admit=self.admitted.append,
            refuse=refuse,
        )

    def read_file(self, name: str) -> bytes | None:
        return self.files.get(name)

    def write_file(self, name: str, data: bytes | None, *, wait: bool = True) -> None:
        self.files[name] = data

    def _send(self, peer: str, channel: Channel, payload: bytes) -> bool:
        self.outbox[peer].append(payload)
        return True


def sides(*, has_folded: bool) -> tuple[Side, Side]:
    mesh = RestartingMesh(1, ReplicationOptions(shards=1), lag=1)
    mesh.join("a")
    mesh.join("b")
    mesh.update("a", STOCK, increment())
    if has_folded:
        mesh.start("a")
    mesh.heal()
    return Side(mesh, "a"), Side(mesh, "b")


def link(a: Side, b: Side) -> None:
    a.links.meets(b.name, b.links.capabilities())
    b.links.meets(a.name, a.links.capabilities())
    a.links.link_up(b.name)
    b.links.link_up(a.name)


def exchange(a: Side, b: Side, rounds: int = 6) -> None:
    for one, other in ((a, b), (b, a)) * rounds:
        if one.outbox[other.name]:
            other.links.passes(one.name, Channel.CONTROL, one.outbox[other.name].popleft())


def mesh_with_an_old_disk() -> RestartingMesh:
    """`a` has an unsent update of a run that `b` has sealed, and `x` is empty. No node has a link."""
    mesh = RestartingMesh(1, ReplicationOptions(shards=1), lag=1)
    mesh.join("a")
    mesh.join("b")
    mesh.isolate("a")
    snapshot = copy.deepcopy(mesh.disks["a"])
    mesh.update("a", STOCK, increment())
    original, mesh.disks["a"] = mesh.disks["a"], snapshot
    mesh.start("a")
    mesh.heal()
    mesh.disks["a"] = original
    mesh.start("a")
    mesh.start("x")
    return mesh


def test_link_needs_no_check_in_a_mesh_that_has_folded_nothing() -> None:
    a, b = sides(has_folded=False)
    link(a, b)
    assert ["b"] == a.admitted
    assert not a.outbox["b"]


def test_nothing_passes_before_the_check_and_state_may_overtake_the_verdict() -> None:
    a, b = sides(has_folded=True)
    link(a, b)
    assert not a.links.passes("b", Channel.REPLICATION, b"early")
    exchange(a, b, rounds=2)
    assert [] == a.admitted
    assert a.links.passes("b", Channel.REPLICATION, b"state")
    assert not a.links.passes("b", Channel.CONTROL, b.outbox["a"].popleft())
    assert ["b"] == a.admitted
    assert a.links.link_down("b")
    assert not b.links.link_down("a")


def test_empty_node_checks_its_earlier_links_again_when_a_peer_shows_a_ledger() -> None:
    mesh = mesh_with_an_old_disk()
    a, b, x = (Side(mesh, name) for name in "abx")
    link(a, x)
    link(b, x)
    exchange(b, x)
    assert ["a", "b"] == x.admitted
    assert ["a"] == x.reopened


def test_empty_node_holds_an_old_disk_back_also_if_it_restarts_before_the_ledger_arrives() -> None:
    mesh = mesh_with_an_old_disk()
    b, x = Side(mesh, "b"), Side(mesh, "x")
    link(b, x)
    exchange(b, x)
    mesh.start("x")
    x = Side(mesh, "x", x.files)
    refusals = []
    a = Side(mesh, "a", refuse=refusals.append)
    link(a, x)
    exchange(a, x)
    assert [] == x.admitted
    assert not x.links.passes("a", Channel.REPLICATION, b"state")
    assert "'a'" in " ".join(x.links.warnings())
    assert [Refusal("x", True, [STOCK], may_list_too_many=True)] == refusals


@pytest.mark.parametrize(("peer", "admitted", "reopened"), [("a", ["b"], ["a"]), ("c", ["b", "c"], [])])
def test_concurrent_check_is_repeated_only_if_its_peer_lacks_the_new_records(
    peer: str, admitted: list[str], reopened: list[str]
) -> None:
    mesh = mesh_with_an_old_disk()
    mesh.disks["c"] = copy.deepcopy(mesh.disks["b"])
    mesh.start("c")
    other, b, x = (Side(mesh, name) for name in (peer, "b", "x"))
    for one, two in ((other, x), (x, other)):
        one.links.meets(two.name, ["ledger"])
        one.links.link_up(two.name)
    exchange(other, x, rounds=2)
    link(b, x)
    exchange(b, x)
    exchange(other, x)
    assert admitted == x.admitted
    assert reopened == x.reopened


def mesh_with_lost_pages(others: str) -> RestartingMesh:
    """`a` has shown a fold to `x`, and was set back to an image before it sent anything. The image has folded too."""
    mesh = RestartingMesh(1, ReplicationOptions(shards=1), lag=1)
    mesh.join("a")
    mesh.update("a", STOCK, increment())
    image = copy.deepcopy(mesh.disks["a"])
    for name in others:
        mesh.start(name)
    for disk in (mesh.disks["a"], image):
        mesh.disks["a"] = disk
        mesh.start("a")
        mesh.wait(100, 1_000)
        mesh.update("a", STOCK, increment())
        if disk is not image:
            mesh.connect("a", "x")
    return mesh


def test_old_disk_is_refused_although_the_announced_pages_were_lost() -> None:
    mesh = mesh_with_lost_pages("x")
    mesh.connect("a", "x")
    assert {"a": Refusal("x", False, [STOCK])} == mesh.refused


@pytest.mark.parametrize("gains_a_link", [False, True])
def test_old_disk_without_links_is_refused_once_its_peer_has_caught_up_with_the_others(gains_a_link: bool) -> None:
    mesh = mesh_with_lost_pages("xyz")
    mesh.connect("x", "y")
    refusals = []
    a, x = Side(mesh, "a", refuse=refusals.append), Side(mesh, "x")
    x.links.link_up("y")
    link(a, x)
    exchange(a, x)
    x.links.passes("y", Channel.REPAIR, b"state")
    exchange(a, x)
    assert [] == refusals
    if gains_a_link:
        mesh.connect("a", "z")
    mesh.wait(100, 1_000)
    x.links.passes("y", Channel.REPAIR, b"state")
    exchange(a, x)
    assert ([] if gains_a_link else [Refusal("x", False, [STOCK])]) == refusals


@pytest.mark.parametrize("fails_before_the_query", [False, True])
def test_refusal_does_not_wait_for_a_node_that_is_down(fails_before_the_query: bool) -> None:
    mesh = mesh_with_lost_pages("xy")
    mesh.connect("x", "y")
    refusals = []
    a, x = Side(mesh, "a", refuse=refusals.append), Side(mesh, "x")
    x.links.link_up("y")
    link(a, x)
    if not fails_before_the_query:
        exchange(a, x)
    x.links.link_down("y")
    mesh.isolate("y")
    exchange(a, x)
    assert [Refusal("x", False, [STOCK], may_list_too_many=True)] == refusals


def meet(mesh: RestartingMesh, one: str, other: str) -> list[Side]:
    """Links the nodes within each of two groups, and then lets the groups meet."""
    found = {name: Side(mesh, name) for name in one + other}
    for group in (one, other):
        for name, peer in itertools.combinations(group, 2):
            mesh.connect(name, peer)
            found[name].links.link_up(peer)
            found[peer].links.link_up(name)
    mesh.wait(100, 1_000, 1_000, 5_000)
    for name, peer in itertools.product(one, other):
        link(found[name], found[peer])
        exchange(found[name], found[peer])
    return list(found.values())


@pytest.mark.parametrize(("old", "current"), [("axy", "b"), ("ax", "byz")], ids=["larger", "smaller"])
def test_all_nodes_name_the_side_of_the_old_disk_whatever_its_size(old: str, current: str) -> None:
    mesh = mesh_with_an_old_disk()
    mesh.start("y")
    mesh.start("z")
    for side in meet(mesh, old, current):
        [warning] = side.links.warnings()
        assert f"The old side is {', '.join(map(repr, old))}:" in warning


def test_mesh_is_not_named_for_overrunning_the_seal_of_an_image_that_ran_alone() -> None:
    mesh = RestartingMesh(1, ReplicationOptions(shards=1), lag=1)
    mesh.join("a")
    image = copy.deepcopy(mesh.disks["a"])
    for name in "bc":
        mesh.join(name)
        mesh.update("a", STOCK, increment())
    mesh.heal()
    mesh.disks["a"] = image
    mesh.start("a")
    mesh.wait(100, 1_000)
    mesh.update("a", STOCK._replace(key="orders"), increment())
    mesh.start("x")

    a, x, b, c = (" ".join(side.links.warnings()) for side in meet(mesh, "ax", "bc"))

    assert all("cannot tell" in warning for warning in (a, x, b, c))
    assert "about 1 on this node's side, for example in 'orders' of 'shop'; on the other side, 2 " in x
    assert "about 2 on this node's side, for example in 'stock' of 'shop'; on the other side, 1 " in b


def test_held_link_is_checked_again_if_the_seal_arrives_through_another_peer() -> None:
    mesh = mesh_with_an_old_disk()
    a, *_ = meet(mesh, "ax", "b")
    a.links.passes("x", Channel.REPLICATION, b"state")
    assert [] == a.reopened

    mesh.replicas["a"].succession.ledger.seals.update(mesh.replicas["b"].succession.ledger.seals)
    a.links.passes("x", Channel.REPLICATION, b"state")
    assert ["b"] == a.reopened
