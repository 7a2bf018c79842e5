"""Verdicts about a node while its peers stop or are overloaded."""

import pytest

from crdtmesh.common.silence import Silence
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.options import RuntimeOptions
from tests.unit.crdtmesh.runtime.durable.jobs.cluster import Cluster
from tests.unit.crdtmesh.runtime.mesh import SYSTEM, definition

OUTBOX = ActorAddress(SYSTEM, "outbox")


def cluster_with_a_job_at_c():
    """Returns a settled cluster in which `c` runs a job that only `a` could take over."""
    cluster = Cluster()
    cluster.lose_hosts("b")
    cluster.run(6_000)
    cluster.submit("c")
    cluster.run(1_000)
    assert [0, 0, 1] == cluster.started()
    return cluster


def refuse_connections_of(cluster, *names):
    """Makes the port of `c` refuse these nodes, which still list it as alive."""
    for name in names:
        cluster.links.remove((name, "c"))
        for node, other in ((name, "c"), ("c", name)):
            cluster[node].replica.peer_down(other, now_ns=cluster[node].now_ns)
            cluster.runtime(node).peer_down(other)
        cluster.runtime(name).peer_silent("c", Silence(cluster[name].now_ns, is_refused=True))
    cluster.announce = lambda: None  # gossip has not given its verdict


@pytest.mark.slow
def test_node_does_not_count_its_own_vote_for_a_stopping_peer():
    cluster = cluster_with_a_job_at_c()
    refuse_connections_of(cluster, "a")
    cluster.run(4_000)
    cluster.runtime("b").shutdown.drain()
    for _ in range(20):
        cluster.run(250)
        assert not cluster["a"].runtime.liveness.is_lost("c")
    assert [0, 0, 1] == cluster.started()


@pytest.mark.slow
def test_backlog_of_calls_for_one_peer_does_not_stop_the_failover_of_another():
    cluster = cluster_with_a_job_at_c()
    cluster["b"].connect(definition(OUTBOX))
    cluster.deliver()
    calls = [(number, OUTBOX, "echo", "", b"", 0, None) for number in range(100, 101 + RuntimeOptions().peer_calls_max)]
    cluster.runtime("a").invoke(1, calls)
    cluster["a"].flush()
    cluster["a"].calls_to_peers.clear()  # so that they are never answered
    assert ErrorCode.MAILBOX_FULL is cluster["a"].failure(calls[-1][0]).code
    refuse_connections_of(cluster, "a", "b")
    cluster.run(4_000)
    assert cluster["a"].runtime.liveness.has_crashed("c")
    assert [1, 0, 1] == cluster.started()
