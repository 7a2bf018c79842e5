"""A trial in which nobody injects a fault causes no warning."""

import random
from pathlib import Path

from crdtmesh.trial.supervisor import Supervisor
from tests.e2e.cli import eventually
from tests.e2e.conftest import voting
from tests.node_warnings import assert_no_warnings


async def test_trial_starts_without_a_warning(tmp_path: Path) -> None:
    supervisor = Supervisor(tmp_path, 3, random.Random(0))
    async with supervisor.running(port=0):
        nodes = list(supervisor.cluster.nodes.values())
        assert await eventually(lambda: voting(nodes))
        await assert_no_warnings([node.log_path for node in nodes], [node.grpc for node in nodes])
