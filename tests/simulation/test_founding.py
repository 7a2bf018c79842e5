"""How soon the first node of a mesh counts toward quorum, and which mesh survives if there are two."""

from contextlib import closing

import pytest

from simulations.runs.plan import RunPlan
from simulations.runs.run import Run
from simulations.runs.seats import take
from simulations.world.partitions import around
from simulations.world.scheduler import SECOND_NS


def test_single_node_writes_a_register_two_seconds_after_its_start() -> None:
    with closing(Run(RunPlan(seed=1, nodes=1, faulty_ns=0))) as mesh:
        mesh.start()
        assert (True, "anna") == take(mesh, mesh.cluster.names[0], None, "anna")
        assert 2 * SECOND_NS > mesh.scheduler.now_ns


@pytest.mark.parametrize("seed", [1, 2], ids=["meets the emptied node first", "meets the mesh first"])
def test_new_node_does_not_carry_the_writes_of_an_emptied_node_into_the_mesh(seed: int) -> None:
    with closing(Run(RunPlan(seed=seed, nodes=3, faulty_ns=0))) as mesh:
        cluster = mesh.cluster
        mesh.start()
        mesh.advance(5)
        assert (True, "anna") == take(mesh, "n2", None, "anna")
        cluster.crash("n1", wipe=True)
        partition = around("n1", cluster.names)
        cluster.network.cut(partition)
        cluster.restart("n1")
        assert (True, "bert") == take(mesh, "n1", None, "bert")

        new = cluster.join()
        mesh.advance(5)
        cluster.network.heal(partition)
        mesh.advance(20)

        assert [(True, "anna")] * 4 == [take(mesh, name, "anna", "anna") for name in cluster.names]
        assert new in cluster.nodes["n2"].replica.voter_list().voters
