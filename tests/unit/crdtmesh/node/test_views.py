"""Computing `status` does not block other work on the loop."""

from __future__ import annotations

import asyncio

import pytest

from crdtmesh.node.views import expected_nodes_warnings, majority_view, system_views, voter_gauges
from crdtmesh.observability.metrics import VoterGauges
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.wire.gen.crdtmesh.v1.cluster_pb2 import MajorityStatus
from tests.unit.crdtmesh.replication.mesh import Mesh, increment
from tests.unit.crdtmesh.replication.quorum.coordinator.writes_helpers import voting


@pytest.mark.slow
async def test_computing_many_digests_does_not_block_the_loop() -> None:
    mesh = Mesh("a")
    for number in range(3_000):
        mesh.update("a", EntryKey("shop", f"{number}", "PNCounter"), increment())
    replica = mesh["a"].replica
    making = asyncio.create_task(system_views(replica, digests=True))
    turns = 0
    while not making.done():
        await asyncio.sleep(0)
        turns += 1
    (view,) = making.result()
    assert replica.digest("shop").hex() == view.digest
    assert turns > 5


def test_status_says_who_is_missing_and_how_many_may_be_away() -> None:
    mesh = voting("abc")
    views = [majority_view(node.replica, {"a", "b"}) for node in mesh.nodes.values()]
    label = views[0].list
    assert MajorityStatus(list=label, voters="abc", missing="c", may_be_away=1) == views[0]
    assert 8 == len(label)
    assert [views[0]] * 3 == views
    number = int(label, 16)
    assert VoterGauges(3, 1, 0, number) == voter_gauges(mesh["a"].replica, {"a", "b"})
    assert VoterGauges(3, 2, -1, number) == voter_gauges(mesh["a"].replica, {"a"})
    assert VoterGauges(3, 0, 0, number) == voter_gauges(mesh["a"].replica, {"a", "b", "c"}, {"c"}), "c's disk is full"


def test_of_two_voters_none_may_be_away() -> None:
    assert 0 == majority_view(voting("ab")["a"].replica, {"a", "b"}).may_be_away


def test_status_names_no_list_while_nobody_votes() -> None:
    assert MajorityStatus() == majority_view(Mesh("a")["a"].replica, {"a"})
    assert 0 == voter_gauges(Mesh("a")["a"].replica, {"a"}).spare, "no alert for a negative value must fire"


@pytest.mark.parametrize(
    ("voters", "missing", "expected", "is_named"),
    [("a", "", 3, True), ("abc", "c", 5, True), ("ab", "", 3, False), ("abc", "bc", 3, False), ("a", "", 0, False)],
)
def test_expected_nodes_is_named_only_if_it_is_what_blocks_a_majority(
    voters: str, missing: str, expected: int, is_named: bool
) -> None:
    majority = MajorityStatus(voters=list(voters), missing=list(missing), expected_nodes=expected)

    assert is_named == any("expected_nodes" in warning for warning in expected_nodes_warnings(majority))
