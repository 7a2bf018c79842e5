"""The type `Row` under the faults of drawn runs."""

from dataclasses import replace

import pytest

from crdtmesh.testing.cluster.world.scheduler import SeedStreams
from simulations.runs.drawing import draw_plan
from simulations.runs.run import execute


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", [1, 2])
def test_rows_converge_to_their_specification_under_faults(seed: int) -> None:
    plan = draw_plan(seed, SeedStreams(seed), seconds=15, nodes=3)
    assert [] == execute(replace(plan, workload=replace(plan.workload, mix=(("Row", 1.0),)))).failures
