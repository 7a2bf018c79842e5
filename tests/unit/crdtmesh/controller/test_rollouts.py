"""Rollouts of releases that serve no actors."""

from __future__ import annotations

import pytest

from crdtmesh.controller.scaling import Action
from tests.unit.crdtmesh.controller.cluster_model import Cluster

HUNG = 1


def stopped_rollout(replicas: int) -> Cluster:
    cluster = Cluster(shop=replicas).settle()
    cluster.template, cluster.actorless = HUNG, {HUNG}
    cluster.run(200)
    return cluster


@pytest.mark.parametrize("replicas", [2, 3, 5])
def test_rollout_stops_at_the_first_pod_that_serves_no_actors(replicas: int) -> None:
    assert [(Action.RESTART, f"shop-{replicas - 1}")] == stopped_rollout(replicas).steps


@pytest.mark.parametrize("template", [0, 2], ids=["revert", "fix"])
def test_hung_pods_are_replaced_first_and_one_voter_at_a_time(template: int) -> None:
    cluster = stopped_rollout(3)
    cluster.pods["shop-0"].is_terminating = True  # an eviction, after which it has the hung release too
    cluster.run(50)
    cluster.template, cluster.steps, cluster.checks_majority = template, [], True

    assert [(Action.RESTART, "shop-2"), (Action.RESTART, "shop-0")] == cluster.settle().taken[:2]


def test_annotation_lets_a_release_without_actors_proceed_and_is_not_needed_for_the_next() -> None:
    cluster = stopped_rollout(3)
    cluster.annotated = {"shop"}
    assert 3 == len(cluster.settle().taken)

    cluster.annotated, cluster.template, cluster.actorless = set(), 2, {HUNG, 2}
    assert 3 == len(cluster.settle().taken)


def test_application_that_never_had_actors_is_replaced_one_pod_at_a_time() -> None:
    cluster = Cluster(shop=6)
    cluster.actorless = {0, 1}
    cluster.settle().run(40)
    cluster.template = 1
    for _ in range(300):
        cluster.tick()
        assert len(cluster.up()) >= 5

    assert 6 == len(cluster.steps)


def test_pod_that_was_scaled_away_is_no_longer_expected_to_serve() -> None:
    cluster = Cluster(shop=4).settle()
    cluster.wanted["shop"] = 3

    assert {"shop-0", "shop-1", "shop-2"} == cluster.settle().serving
