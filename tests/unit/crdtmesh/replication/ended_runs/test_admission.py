"""Which old disks are merged, and which are refused. `simulations.restarts` covers all counter types at random."""

import copy

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import CodecError
from crdtmesh.replication.ended_runs import claims
from crdtmesh.replication.ended_runs.admission import Admission, Refusal, Verdict, encode_message
from crdtmesh.replication.levels import MESH_SYSTEM, voters_key
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.update import Update
from simulations.restarts.mesh import Disk, RestartingMesh
from tests.unit.crdtmesh.replication.mesh import STOCK, increment

LAG = 3
OTHER = EntryKey(STOCK.system, "other", STOCK.type_name)


def mesh_of(members: str, lag: int = LAG) -> RestartingMesh:
    mesh = RestartingMesh(1, ReplicationOptions(shards=1), lag=lag)
    for name in members:
        mesh.join(name)
    mesh.update("a", STOCK, increment())
    mesh.update("a", OTHER, increment())
    mesh.drain()
    return mesh


def restart(mesh: RestartingMesh, times: int = 1, *, counts: bool = True, links: bool = True) -> None:
    for _ in range(times):
        mesh.start("a")
        if links:
            mesh.link("a")
        mesh.wait(*[100, 1_000, 1_000] * 2)  # the members confirm the claim, and then the seals
        if counts:
            mesh.update("a", STOCK, increment())
        mesh.drain()


def original_after_a_stand_in(mesh: RestartingMesh, starts: int) -> Disk:
    """Counts once offline, lets a snapshot from before that stand in, and returns the original disk."""
    snapshot = copy.deepcopy(mesh.disks["a"])
    mesh.isolate("a")
    mesh.update("a", STOCK, increment())
    original, mesh.disks["a"] = mesh.disks["a"], snapshot
    restart(mesh, starts)
    return original


def start_on(mesh: RestartingMesh, disk: Disk) -> None:
    mesh.disks["a"] = disk
    mesh.start("a")
    mesh.heal()


def count(mesh: RestartingMesh, name: str) -> int:
    return mesh.replicas[name].read(STOCK).value()


def test_original_that_returns_within_the_lag_is_merged_exactly() -> None:
    mesh = mesh_of("ab")
    restart(mesh, 5)
    start_on(mesh, original_after_a_stand_in(mesh, LAG - 1))
    assert {} == mesh.refused
    assert [9, 9] == [count(mesh, name) for name in "ab"]


def test_original_with_unsent_events_of_a_folded_run_is_refused_and_lists_them() -> None:
    mesh = mesh_of("ab")
    start_on(mesh, original_after_a_stand_in(mesh, LAG))
    assert {"a": Refusal("b", True, [STOCK])} == mesh.refused
    assert [2, 4] == [count(mesh, name) for name in "ab"]


@pytest.mark.slow
def test_snapshot_from_beyond_the_lag_is_merged_with_its_new_updates() -> None:
    mesh = mesh_of("ab")
    snapshot = copy.deepcopy(mesh.disks["a"])
    restart(mesh, 2 * LAG)
    mesh.disks["a"] = snapshot
    restart(mesh, 2 * LAG, links=False)
    mesh.heal()
    restart(mesh)
    assert [14, 14] == [count(mesh, name) for name in "ab"]


@pytest.mark.parametrize("counts_offline", [False, True])
def test_aged_image_from_before_a_join_is_refused_only_if_it_has_folded(counts_offline: bool) -> None:
    mesh = mesh_of("a")
    restart(mesh, 4)
    image = copy.deepcopy(mesh.disks["a"])
    restart(mesh)
    mesh.join("b")
    mesh.disks["a"] = image
    restart(mesh, links=False, counts=counts_offline)
    mesh.link("a")
    mesh.update("a", STOCK, increment())
    mesh.heal()
    assert ({"a": Refusal("b", False, [STOCK])} if counts_offline else {}) == mesh.refused
    assert (6 if counts_offline else 7) == count(mesh, "b")


def test_image_that_has_sealed_a_run_alone_does_not_stop_the_members_with_more_events() -> None:
    mesh = mesh_of("a")
    image = copy.deepcopy(mesh.disks["a"])
    mesh.update("a", STOCK, increment())
    mesh.join("b")
    mesh.disks["a"] = image
    restart(mesh, LAG, links=False)
    mesh.heal()
    assert ["a"] == list(mesh.refused)
    assert 2 == count(mesh, "b")


def test_new_node_that_has_copied_an_image_does_not_stop_the_last_member() -> None:
    mesh = mesh_of("a")
    image = copy.deepcopy(mesh.disks["a"])
    mesh.update("a", STOCK, increment())
    mesh.join("b")
    mesh.disks["a"] = image
    restart(mesh, LAG, links=False)
    mesh.start("x")
    mesh.connect("a", "x")
    mesh.wait(1_000)
    mesh.update("x", voters_key(MESH_SYSTEM), Operation("add", ("x",)))
    mesh.wait(1_000, 1_000)
    mesh.link("b")
    assert {} == mesh.refused
    assert [1 + LAG, 2] == [count(mesh, name) for name in "xb"]


def test_run_stays_unsealed_for_a_peer_that_was_linked_but_has_not_joined_yet() -> None:
    mesh = mesh_of("a")
    mesh.start("b")
    mesh.link("b")
    snapshot = copy.deepcopy(mesh.disks["a"])
    mesh.update("a", STOCK, increment())
    mesh.wait(1_000, 1_000)
    mesh.disks["a"] = snapshot
    restart(mesh, LAG, links=False)
    mesh.heal()
    assert {} == mesh.refused
    assert [5, 5] == [count(mesh, name) for name in "ab"]


def test_peer_that_never_joins_delays_sealing_by_at_most_another_lag() -> None:
    mesh = mesh_of("a")
    mesh.start("b")
    mesh.link("b")
    for starts in range(1, 4 * LAG):
        restart(mesh, links=False)
        assert starts - len(mesh.replicas["a"].succession.ledger.seals) < 2 * LAG


@pytest.mark.parametrize("links", ["ax xb", "xb ax", "xy ax yb", "xy yb ax", "ax yb xy"])
@pytest.mark.parametrize("is_empty", [True, False], ids=["empty", "equally old"])
def test_other_nodes_do_not_carry_unsent_events_of_a_folded_run_into_the_mesh(links: str, is_empty: bool) -> None:
    mesh = mesh_of("ab")
    bystander = Disk() if is_empty else copy.deepcopy(mesh.disks["b"])
    mesh.disks["a"] = original_after_a_stand_in(mesh, LAG)
    mesh.disks |= {name: copy.deepcopy(bystander) for name in "xy"}
    for name in "axy":
        mesh.start(name)
    for one, other in links.split():
        mesh.connect(one, other)
    mesh.wait(*[10, 10, 5_000] * 3)
    assert [2, 4, 4] == [count(mesh, name) for name in "axb"]
    mesh.link("a")
    assert {"a": Refusal("b", True, [STOCK])} == mesh.refused


@pytest.mark.parametrize(("starts", "refused", "total"), [(LAG - 3, [], 4), (LAG - 2, ["a"], 3)])
def test_run_of_a_node_that_has_left_keeps_the_lag(starts: int, refused: list[str], total: int) -> None:
    mesh = mesh_of("abc")
    original = original_after_a_stand_in(mesh, 1)
    mesh.replicas["a"].succession.leave()
    mesh.update("a", voters_key(MESH_SYSTEM), Operation("remove", ("a",)))
    mesh.drain()
    mesh.isolate("a")
    del mesh.replicas["a"]
    mesh.heal()
    for _ in range(starts):
        mesh.start("b")
        mesh.heal()
    mesh.update("b", STOCK, increment())
    start_on(mesh, original)
    assert refused == list(mesh.refused)
    assert total == count(mesh, "c")


def test_fold_that_was_computed_in_a_thread_is_recorded() -> None:
    mesh = mesh_of("ab")
    restart(mesh, LAG, counts=False)
    replica = mesh.replicas["a"]
    update = Update(STOCK, [increment()] * 100)
    work = replica.begin_offloaded(update, wall_ms=mesh.wall_ms)
    work.work()
    work.use()
    replica.apply(update, wall_ms=mesh.wall_ms)
    mesh.flush("a")
    replica.succession.ledger.refresh()
    assert 1 == len(replica.read(STOCK).store)
    assert [replica.replica_id] == list(replica.succession.ledger.folds)


def test_run_that_version_0_3_0_has_folded_is_sealed_at_the_upgrade() -> None:
    mesh = mesh_of("ab")
    original = original_after_a_stand_in(mesh, 1)
    replica = mesh.replicas["a"]
    claim = claims.read_claims(replica._systems)[replica.replica_id]
    mesh.isolate("a")
    mesh.update("a", claims.CLAIMS_KEY, claims.writing(claim._replace(settled=())))  # as that version writes it
    restart(mesh)
    start_on(mesh, original)
    assert ["a"] == list(mesh.refused)


@pytest.mark.stand_in
def test_conflict_that_was_merged_without_a_check_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    mesh = mesh_of("ab")
    original = original_after_a_stand_in(mesh, LAG)
    assert not mesh.replicas["a"].succession.has_merged_conflict()
    monkeypatch.setattr(Admission, "_judge", lambda self, ours, theirs: Verdict(False, False, True))
    start_on(mesh, original)
    assert mesh.replicas["a"].succession.has_merged_conflict()


@pytest.mark.parametrize("payload", [b"", b"\x09", b"\x00\xff", encode_message(Verdict(False, False, True))])
def test_malformed_or_early_message_admits_nothing(payload: bytes) -> None:
    check = Admission(mesh_of("a").replicas["a"].succession, "b", [].append)
    with pytest.raises(CodecError):
        check.receive(payload)
    check.peer_has_admitted()
    assert not check.has_ended
