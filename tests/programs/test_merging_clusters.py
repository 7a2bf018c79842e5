"""New nodes that began as a cluster of their own still join the existing one."""

import pytest

from tests.applications.machines import simulate
from tests.programs.second_cluster import meet, system

pytestmark = pytest.mark.slow


def test_clusters_merge_if_only_one_has_single_writer_state():
    async def scenario(cluster):
        book = await meet(cluster, 0)
        assert [1_000, 1_000] == [await book("n1"), await book("n3")]
        assert 1 == await cluster.client("n1").counter("shop", "visits").get()

    simulate(scenario, system, nodes=2, spare=2)
