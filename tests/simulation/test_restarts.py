"""Counts stay exact, and counters and session tokens stay small, over hundreds of restarts."""

from contextlib import closing

import pytest

from simulations.restarts.histories import history
from simulations.runs.ageing import with_old_disk
from simulations.runs.plan import RunPlan
from simulations.runs.run import Run
from simulations.world.partitions import around


@pytest.mark.long
def test_history_with_hundreds_of_restarts_has_no_violation() -> None:
    assert [] == history(1)


@pytest.mark.long
def test_mesh_that_an_old_disk_has_split_recovers_when_the_old_side_is_emptied() -> None:
    plan = RunPlan(seed=1, nodes=3, faulty_ns=0)
    with closing(Run(with_old_disk(plan, "original", lag=1))) as run:
        cluster = run.cluster
        name = cluster._old_disks.name
        cable = around(name, cluster.names)
        others = [each for each in cluster.names if each != name]
        run.start()
        run.advance(3)
        snapshot = cluster.copy_disk(name)
        cluster.network.cut(cable)
        run.advance(2)
        original = cluster.copy_disk(name)
        cluster.start_on(name, snapshot)
        cluster.network.heal(cable)
        run.advance(6)

        for each in others:
            cluster.crash(each, wipe=False)
        cluster.start_on(name, original)
        old_side = sorted([name, cluster.join(), cluster.join()])
        run.advance(4)
        run.heal()
        run.advance(12)

        assert [old_side] * 5 == [node.nodes_to_empty for node in cluster.nodes.values()]
        assert cluster.empty_old_side()
        assert [] == run.verdict(run.settle()).failures
