"""Which peers are polled about a node in a mesh with non-voters. Only the reports of voters count."""

import pytest

from crdtmesh.common.silence import Silence
from tests.unit.crdtmesh.runtime.durable.jobs.cluster import Cluster


def polled_by(cluster, name):
    cluster[name].advance(1_000)
    cluster[name].flush()
    return {message.peer for message in cluster[name].calls_to_peers}


def test_non_voter_polls_only_the_voters_about_a_silent_peer():
    cluster = Cluster("abcdef", voters="abc")
    cluster.runtime("d").peer_silent("f", Silence(cluster["d"].now_ns, is_refused=True))
    assert {"a", "b", "c"} == polled_by(cluster, "d")


def test_non_voter_learns_that_the_voters_have_lost_a_peer_that_it_still_hears():
    cluster = Cluster("abcde", voters="abc")
    for name in "ab":
        cluster.runtime(name).peer_silent("e", Silence(cluster[name].now_ns, is_refused=True))
    cluster.run(1_000)
    assert cluster["d"].runtime.liveness.is_lost("e")


def unlink_e(cluster, names):
    """Ends the links of these nodes to `e`, which they still list as alive."""
    cluster.announce = lambda: None
    for name in names:
        cluster.links.remove((name, "e"))
        cluster.runtime(name).peer_down("e")


def test_voter_asks_only_voters_about_a_missing_link():
    cluster = Cluster("abcde", voters="abc")
    unlink_e(cluster, "a")
    assert {"b", "c"} == polled_by(cluster, "a")


@pytest.mark.slow
def test_non_voter_learns_that_a_peer_lacks_links_to_a_majority():
    cluster = Cluster("abcde", voters="abc")
    unlink_e(cluster, "ab")
    cluster.run(15_000)
    assert cluster["d"].runtime.liveness.is_minority("e")
