"""A second cluster of the same name does not replace the first one's state."""

import pytest

from tests.applications.machines import simulate
from tests.programs.second_cluster import meet, system

pytestmark = pytest.mark.slow


def test_clusters_stay_apart_if_both_have_single_writer_state():
    async def scenario(cluster):
        book = await meet(cluster, 5)
        assert [1_000, 5] == [await book("n1"), await book("n3")]
        warnings = [each for node in ("n1", "n3") for each in (await cluster.client(node).status()).warnings]
        assert any("belongs to another cluster" in each for each in warnings)

    simulate(scenario, system, nodes=2, spare=2)
