"""How soon a mesh's first node counts toward quorum."""

from contextlib import closing

from simulations.runs.plan import RunPlan
from simulations.runs.run import Run
from simulations.runs.seats import take
from simulations.world.scheduler import SECOND_NS


def test_single_node_writes_a_register_two_seconds_after_its_start() -> None:
    with closing(Run(RunPlan(seed=1, nodes=1, faulty_ns=0))) as mesh:
        mesh.start()
        assert (True, "anna") == take(mesh, mesh.cluster.names[0], None, "anna")
        assert 2 * SECOND_NS > mesh.scheduler.now_ns
