"""A node that joins takes its duties only once it has the data, and calls succeed meanwhile."""

import pytest

from crdtmesh.testing.cluster.world.shapes import PathShape
from simulations.joins.stories import STORIES, only_source_dies
from simulations.joins.transfers import open_join


@pytest.mark.sampled(1)
@pytest.mark.parametrize("story", STORIES)
def test_join_keeps_its_guarantees(story) -> None:
    assert [] == story(1)


@pytest.mark.parametrize("restarted", [(), ("n1", "n2")])
def test_new_node_routes_calls_long_before_the_transfer_brings_the_announcements(restarted) -> None:
    with open_join(1, 60) as story:
        story.begin("n1")
        story.start("n2")
        story.run.advance(3)
        for name in restarted:
            story.cluster.crash(name, wipe=False)
        for name in restarted:
            story.start(name)
            story.run.advance(3)
        story.callers = ["n2"]
        share = story.share("n2")
        story.wait_for(lambda: story.share("n2") > share + 0.05, "n2 gets no orders")
        assert [] == story.violations


def test_dead_source_can_be_removed_without_force() -> None:
    assert [] == only_source_dies(2)


def test_new_nodes_wait_for_a_founder_that_is_lost_after_its_hello_until_it_is_removed() -> None:
    with open_join(1, 1, nodes=3, blackbox=None) as story:
        cluster = story.cluster
        story.begin("n3")
        cluster.payload_loss = PathShape(loss=1.0)
        story.start("n1", "n2")
        story.run.advance(3)
        cluster.crash("n3", wipe=True)
        cluster.names.remove("n3")
        story.run.heal()
        story.run.advance(60)
        assert "members remove n3" in story.warnings("n1")
        assert not cluster.nodes["n1"].all_voters()

        assert story.run.settle() is not None
        assert {"n1", "n2"} == cluster.nodes["n1"].all_voters()
        assert [] == cluster.breakages


@pytest.mark.long
@pytest.mark.parametrize("story", STORIES)
def test_join_keeps_its_guarantees_if_the_transfer_takes_minutes(story) -> None:
    assert [] == story(2, transfer_s=180)


def test_founder_that_has_withdrawn_as_a_voter_has_the_state_of_later_members() -> None:
    with open_join(1, 1, nodes=3, non_voters=1) as story:
        story.begin("n3")
        for name in ("n1", "n2"):
            story.start(name)
            story.run.advance(8)
        founder = story.cluster.nodes["n3"]
        assert {"n1", "n2"} == founder.all_voters()
        assert founder.replica.bootstrap.has_state_of({"n2"})


@pytest.mark.sampled(1)
@pytest.mark.parametrize("expected_nodes", [0, 3])
def test_new_node_finishes_its_join_with_a_peer_that_was_new_when_they_linked(expected_nodes) -> None:
    with open_join(1, 4, non_voters=1, expected_nodes=expected_nodes) as story:
        cluster = story.cluster
        story.begin("n1", "n2")
        to_founders = [path for name in ("n1", "n2") for path in (("n4", name), (name, "n4"))]
        story.start("n3", "n4")
        story.await_part("n4")
        cluster.network.cut(to_founders)
        story.callers.clear()
        story.wait_for(lambda: story.share("n4") == 1, "n4 does not get the orders from n3")
        story.run.advance(30)
        assert cluster.nodes["n4"].passes_readiness
        assert not cluster.nodes["n4"].replica.first_fetch.is_active
        assert [] == story.violations
