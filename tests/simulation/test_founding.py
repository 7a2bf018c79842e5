"""How soon the first node of a mesh counts toward quorum, and which mesh survives if there are two."""

from contextlib import closing

import pytest

from crdtmesh.testing.cluster.world.scheduler import SECOND_NS
from simulations.runs.plan import RunPlan
from simulations.runs.run import Run
from simulations.runs.seats import take
from simulations.world.partitions import around, between


def test_single_node_writes_a_register_two_seconds_after_its_start() -> None:
    with closing(Run(RunPlan(seed=1, nodes=1, faulty_ns=0))) as mesh:
        mesh.start()
        assert (True, "anna") == take(mesh, mesh.cluster.names[0], None, "anna")
        assert 2 * SECOND_NS > mesh.scheduler.now_ns


def sell_twice(mesh):
    """Sells a seat in the mesh, and again on n1, which has lost its disk. Returns the partition around n1."""
    cluster = mesh.cluster
    mesh.start()
    mesh.advance(5)
    assert (True, "anna") == take(mesh, "n2", None, "anna")
    cluster.crash("n1", wipe=True)
    partition = around("n1", cluster.names)
    cluster.network.cut(partition)
    cluster.restart("n1")
    assert (True, "bert") == take(mesh, "n1", None, "bert")
    return partition


def assert_one_mesh_with_the_first_sale(mesh):
    names = mesh.cluster.names
    assert {(True, "anna")} == {take(mesh, name, "anna", "anna") for name in names}
    assert set(names) == set(mesh.cluster.nodes["n2"].replica.voter_list().voters)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("count", "seed"),
    [(1, 1), (1, 2), (2, 3)],
    ids=["meets the emptied node first", "meets the mesh first", "two meet each other first"],
)
def test_new_node_does_not_carry_the_writes_of_an_emptied_node_into_the_mesh(count: int, seed: int) -> None:
    with closing(Run(RunPlan(seed=seed, nodes=3, faulty_ns=0))) as mesh:
        partition = sell_twice(mesh)

        for _ in range(count):
            mesh.cluster.join()
        mesh.advance(5)
        mesh.cluster.network.heal(partition)
        mesh.advance(20)

        assert_one_mesh_with_the_first_sale(mesh)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("count", "seed"), [(1, 1), (2, 3)])
def test_new_nodes_beside_an_emptied_node_join_the_mesh_after_it_has_yielded(count: int, seed: int) -> None:
    with closing(Run(RunPlan(seed=seed, nodes=3, faulty_ns=0))) as mesh:
        cluster = mesh.cluster
        partition = sell_twice(mesh)

        beside_n1 = [cluster.join() for _ in range(count)]
        beside_the_mesh = cluster.join()
        chain = between(beside_n1, ["n2", "n3"]) + between([beside_the_mesh], ["n1"])
        cluster.network.cut(chain)
        mesh.advance(5)
        cluster.network.heal(partition + chain)
        mesh.advance(30)

        assert_one_mesh_with_the_first_sale(mesh)
