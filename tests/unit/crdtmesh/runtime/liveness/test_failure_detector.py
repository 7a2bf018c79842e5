"""Verdicts of the failure detector while the nodes' member lists differ."""

from crdtmesh.common.silence import Silence
from tests.unit.crdtmesh.runtime.durable.jobs.cluster import Cluster


def cluster_with_crashed_c():
    """Returns a cluster in which `c` refuses connections, and `a` still lists it as alive."""
    cluster = Cluster()
    cluster.isolate("c")
    cluster.runtime("a").remote_offers_changed({name: cluster[name].runtime.reports.offers() for name in "bc"}, {}, [])
    for name in "ab":
        cluster.runtime(name).peer_silent("c", Silence(cluster[name].now_ns, is_refused=True))
    cluster.run(1_000)
    assert {"c"} == lost_at_a(cluster)
    return cluster


def lost_at_a(cluster):
    return {name for name in cluster.nodes if cluster["a"].runtime.liveness.is_lost(name)}


def test_node_stays_lost_when_a_peer_learns_of_its_death_first():
    cluster = cluster_with_crashed_c()
    cluster.runtime("b").peer_silent("c", None)
    cluster.run(1_000)
    assert {"c"} == lost_at_a(cluster)


def test_node_is_not_lost_once_a_peer_has_a_link_to_it_again():
    cluster = cluster_with_crashed_c()
    cluster.runtime("b").peer_silent("c", None)
    cluster.runtime("b").peer_up("c")
    cluster.run(1_000)
    assert not lost_at_a(cluster)
