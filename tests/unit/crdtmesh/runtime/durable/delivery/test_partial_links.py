"""A connected majority makes progress although links are missing between nodes that gossip keeps alive."""

import pytest

from tests.unit.crdtmesh.runtime.durable.helpers import later
from tests.unit.crdtmesh.runtime.durable.jobs.cluster import Cluster
from tests.unit.crdtmesh.runtime.mesh import ECHO


class GossipingCluster(Cluster):
    """A cluster whose nodes know each other's hosts without a direct link, except those of the `unannounced` nodes."""

    unannounced = ""

    def announce(self):
        for name in self.nodes:
            others = [node for node in self.nodes.values() if node.name not in name + self.unannounced]
            self.runtime(name).remote_offers_changed({node.name: node.runtime.reports.offers() for node in others})

    def leave_one_link(self, name, peer):
        self.isolate(name)
        self.link(name, peer)


def owned_by_a_without_hosts(names):
    cluster = GossipingCluster(names)
    for name in names[1:]:
        cluster.lose_hosts(name)
    cluster.deliver()
    cluster["a"].call(ECHO, "echo", extra=later(cluster["a"], 0))
    cluster.run(1_000)
    cluster.finish("a")
    cluster.run(500)
    cluster.lose_hosts("a")
    return cluster


@pytest.mark.slow
def test_job_of_an_owner_that_reaches_too_few_voters_is_taken_over():
    cluster = GossipingCluster("abcd")
    cluster.submit("a")
    cluster.deliver()
    cluster.leave_one_link("a", "b")
    cluster.run(16_000)
    (heir,) = [name for name in "bcd" if cluster.turns[name]]
    cluster.finish(heir)
    cluster.run(500)
    assert b"done" == cluster.outcome("c")


@pytest.mark.slow
def test_owner_with_a_majority_keeps_its_job_although_it_lacks_a_link():
    cluster = GossipingCluster()
    cluster.submit("a")
    cluster.deliver()
    cluster.leave_one_link("a", "b")
    cluster.run(20_000)
    assert [1, 0, 0] == cluster.started()


@pytest.mark.slow
def test_owner_without_a_host_passes_its_work_to_a_node_that_it_does_not_reach():
    cluster = owned_by_a_without_hosts("abc")
    cluster.leave_one_link("a", "b")
    cluster.add_host("c")
    cluster["a"].call(ECHO, "echo", extra=later(cluster["a"], 0))
    cluster.submit("a")
    cluster.run(20_000)
    assert 2 == len(cluster.turns["c"])


@pytest.mark.slow
def test_queue_is_taken_from_an_owner_that_restarted_without_a_host_and_reaches_only_its_heir():
    cluster = owned_by_a_without_hosts("abcd")
    cluster.unannounced = "a"
    cluster.leave_one_link("a", "b")
    cluster.add_host("b")
    cluster.run(3_000)
    cluster["c"].call(ECHO, "echo", extra=later(cluster["c"], 0))
    cluster.run(22_000)
    assert 1 == len(cluster.turns["b"])
