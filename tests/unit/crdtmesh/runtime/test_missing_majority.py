"""An error that a missing majority causes says so, and names the missing voters."""

import pytest

from crdtmesh.runtime.errors import ErrorCode, Outcome
from tests.unit.crdtmesh.runtime.cluster import TILL, Cluster


def run(cluster, seconds):
    for _ in range(2 * seconds):
        cluster.advance(500)


@pytest.mark.slow
@pytest.mark.parametrize("is_link_up", [False, True])
def test_call_at_a_partitioned_node_names_the_missing_voters(is_link_up):
    cluster = Cluster()
    run(cluster, 2)
    if is_link_up:
        cluster.hold("ba", "ca")
    else:
        cluster.cut("ab", "ac")
    node = cluster.nodes["a"]

    call = node.call(TILL, "add")
    run(cluster, 12)

    failure = node.failure(call)
    assert (ErrorCode.TIMEOUT, Outcome.NOT_APPLIED) == (failure.code, failure.outcome)
    assert failure.message.startswith("no majority of the voters has answered (missing: b, c)")


@pytest.mark.slow
def test_call_whose_deadline_passes_first_names_the_missing_voters():
    cluster = Cluster()
    cluster.cut("ab", "ac")
    run(cluster, 5)
    node = cluster.nodes["a"]

    call = node.call(TILL, "add", timeout_ms=500)
    run(cluster, 2)

    assert node.failure(call).message.endswith("(no majority; missing: b, c)")


@pytest.mark.slow
def test_one_missing_voter_of_three_is_no_missing_majority():
    cluster = Cluster()
    cluster.cut("ab")
    run(cluster, 5)

    assert "" == cluster.nodes["a"].replica.lease.absence_note()
