"""A node bootstraps a mesh, is alone for a while, and then yields."""

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.agreement.ballots import Ballot
from crdtmesh.replication.agreement.registers import STAMPS_TAG, UNTIL_TAG, current
from crdtmesh.replication.levels import MAJORITY, voters_key
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import EntryKey, LevelTimeout, Persist
from crdtmesh.replication.quorum.bootstrap_status import LONG_STEP, NEW, BootstrapStatus
from tests.unit.crdtmesh.replication.mesh import LIST, Mesh, add

SEAT = EntryKey("home", "seat", "LWWRegister")
LATER = Ballot(9, bytes(16))


def agreed(person: str, **tags: int) -> Operation:
    """Returns a write in the form that an activation produces."""
    return Operation("set", (["url", person.encode(), {**tags, STAMPS_TAG: LATER.encode() + bytes(8)}],))


def named(status: BootstrapStatus) -> tuple[int, str]:
    """Returns a status's step (how long the node was alone) and its first voter's name."""
    return status.step, status.first_voter.partition(".")[0]


def founded(names: str = "a") -> Mesh:
    """Nodes of which the first has bootstrapped a mesh."""
    mesh = Mesh(names, options=ReplicationOptions(checkpoint_log_rows=1))
    mesh["a"].replica.bootstrap.create_mesh(wall_ms=mesh.wall_ms)
    mesh.drain()
    return mesh


def test_new_node_counts_toward_quorum_once_it_has_bootstrapped() -> None:
    mesh = Mesh("a")
    replica = mesh["a"].replica
    assert NEW == replica.bootstrap.status()
    mesh.acknowledge("a", LIST, add("milk"), level="majority", ticket="early")
    mesh.drain()
    assert [] == mesh["a"].committed

    replica.bootstrap.create_mesh(wall_ms=mesh.wall_ms)
    mesh.drain()

    assert ["early"] == mesh["a"].committed
    assert (0, "a") == named(replica.bootstrap.status())


def test_age_of_a_single_node_grows_in_doubling_steps_and_survives_a_restart() -> None:
    mesh = founded()
    steps = []
    for _ in range(7):
        mesh.advance(1)
        mesh.drain()
        steps.append(mesh["a"].replica.bootstrap.status().step)
    assert [1, 1, 2, 2, 2, 2, 3] == steps

    mesh.restart("a")
    assert (3, "a") == named(mesh["a"].replica.bootstrap.status())


def test_node_with_a_failed_disk_stops_recording_its_age() -> None:
    mesh = founded()
    replica = mesh["a"].replica
    mesh.update("a", LIST, add("milk"))
    (group,) = replica.take_outgoing()
    assert isinstance(group, Persist)
    replica.persist_failed(group.seq, "disk full")

    for _ in range(3):  # the failure would be an exception, which stops the driver
        mesh.advance(1)

    assert (0, "a") == named(replica.bootstrap.status())


def test_mesh_that_had_a_second_voter_never_yields_even_after_that_voter_left() -> None:
    mesh = founded("ab")
    mesh.connect_all()
    mesh.enlist("b")
    assert BootstrapStatus() == mesh["a"].replica.bootstrap.status()

    mesh.update("a", EntryKey("_mesh", "voters/_mesh", "ORSet"), Operation("remove", ("b",)))
    mesh.drain()

    assert BootstrapStatus() == mesh["a"].replica.bootstrap.status()


def test_yielding_node_keeps_its_values_without_ballots_and_becomes_new() -> None:
    mesh = founded()
    mesh.update("a", SEAT, agreed("bert", **{UNTIL_TAG: 10**15}))
    mesh.update("a", SEAT._replace(key="plain"), Operation("set", ("x",)))
    mesh.drain()
    mesh.restart("a")  # rows that have not been decoded yet are found too
    assert mesh.shard("a", SEAT).entries.packed(0) is not None
    replica = mesh["a"].replica

    assert 1 == replica.bootstrap.dissolve_mesh(wall_ms=mesh.wall_ms)
    mesh.drain()

    entry = replica.read(SEAT)
    assert entry is not None
    assert ["url", b"bert", {UNTIL_TAG: 10**15}] == list(current(entry.store))
    assert "x" == mesh.value("a", SEAT._replace(key="plain"))
    assert NEW == replica.bootstrap.status()
    assert not replica.voters("home")


def test_yielding_ends_in_flight_writes_and_invalidates_running_turns() -> None:
    mesh = founded()
    replica = mesh["a"].replica
    run = mesh.update("a", SEAT, agreed("bert")).event
    replica.acknowledge("write", SEAT, run, level=MAJORITY, timeout_ns=10**9, now_ns=mesh.now_ns, ballots={SEAT: LATER})
    view = replica.snapshot(SEAT, is_linearizable=True)
    empty = replica.snapshot(SEAT._replace(key="door"), is_linearizable=True)

    replica.bootstrap.dissolve_mesh(wall_ms=mesh.wall_ms)
    mesh.drain()

    assert ["write"] == [event.ticket for event in mesh["a"].of(LevelTimeout)]
    assert view.is_detached
    assert empty.is_detached


def lose_replica_id(mesh: Mesh) -> None:
    """Shows node `a` an event of its own replica id, which a copy of the node has issued."""
    twin = Mesh(mesh.nodes)
    twin.connect_all()
    twin.drain()
    for number in range(3):
        twin.update("a", LIST, add(f"{number}"))
    twin.drain()
    mesh["a"].replica._kernel.check_own_dots(mesh.shard("a", LIST), twin.shard("a", LIST).applied, "b")
    assert mesh["a"].replica._kernel.is_identity_lost


def test_node_that_lost_its_replica_id_records_its_age_once_it_has_a_new_id() -> None:
    mesh = founded("ab")
    replica = mesh["a"].replica
    mesh.update("a", LIST, add("milk"))
    lose_replica_id(mesh)

    mesh.advance(1)
    assert (0, "a") == named(replica.bootstrap.status())

    replica.renew_replica_id(mesh.rng.randbytes(16))
    mesh.advance(1)
    assert (1, "a") == named(replica.bootstrap.status())


def test_node_that_lost_its_replica_id_writes_a_missing_bootstrap_record_once_it_has_a_new_id() -> None:
    mesh = Mesh("ab")
    replica = mesh["a"].replica
    mesh.update("a", LIST, add("milk"))
    mesh.update("a", voters_key("_mesh"), add("a"))  # as an older release did, without a bootstrap record
    lose_replica_id(mesh)

    mesh["a"].flush()
    assert BootstrapStatus() == replica.bootstrap.status()

    replica.renew_replica_id(mesh.rng.randbytes(16))
    mesh["a"].flush()
    assert (LONG_STEP, "a") == named(replica.bootstrap.status())
