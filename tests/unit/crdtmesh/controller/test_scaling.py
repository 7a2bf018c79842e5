"""Scaling decisions, against a model of StatefulSets, kubelets and the voter list."""

from __future__ import annotations

import pytest

from crdtmesh.controller import scaling
from crdtmesh.controller.scaling import Action, HostSize, NodeReport, Pod, VoterPlan, decide
from tests.unit.crdtmesh.controller.cluster_model import Cluster


@pytest.mark.parametrize(("replicas", "voters"), [(1, 1), (2, 2), (3, 3), (5, 3)])
def test_new_system_starts_with_its_voters_and_needs_no_restart(replicas: int, voters: int) -> None:
    cluster = Cluster(shop=replicas).settle()

    assert {f"shop-{ordinal}" for ordinal in range(voters)} == cluster.listed
    assert [] == cluster.taken
    assert (1 if replicas == 1 else 3) == cluster.pods["shop-0"].expected_nodes


def test_scaling_above_three_pods_touches_no_voter() -> None:
    cluster = Cluster(shop=3).settle()
    for replicas in (7, 3):
        cluster.wanted["shop"] = replicas
        assert [] == cluster.settle().taken


def test_last_voter_is_restarted_while_three_still_vote_and_then_the_others_leave_from_the_end() -> None:
    cluster = Cluster(shop=5).settle()
    cluster.wanted["shop"] = 1

    assert [(Action.RESTART, "shop-0"), (Action.LEAVE, "shop-2"), (Action.LEAVE, "shop-1")] == cluster.settle().taken
    assert ({"shop-0"}, 1) == (cluster.listed, cluster.pods["shop-0"].expected_nodes)


def test_growing_from_one_pod_restarts_nothing_and_ends_the_exception_for_the_sole_voter() -> None:
    cluster = Cluster(shop=1).settle()
    cluster.wanted["shop"] = 3

    assert [] == cluster.settle().taken
    assert VoterPlan(("shop-0", "shop-1", "shop-2")) == cluster.plan


def test_successors_join_before_the_voters_of_a_deleted_host_leave() -> None:
    cluster = Cluster(old=3).settle()
    cluster.wanted["new"] = 3
    cluster.settle()
    del cluster.wanted["old"]

    assert [Action.RESTART] * 3 + [Action.LEAVE] * 3 == [action for action, _ in cluster.settle().taken]
    assert {"new-0", "new-1", "new-2"} == cluster.listed


def test_voters_of_a_stopped_system_return_to_hand_over_to_another_host() -> None:
    cluster = Cluster(old=3).settle()
    cluster.wanted, cluster.checks_majority = {}, False
    cluster.settle()
    assert 3 == len(cluster.listed)
    cluster.wanted, cluster.replicas = {"new": 1}, {}

    assert {"new-0"} == cluster.settle().listed


def test_system_whose_volumes_were_deleted_starts_again_with_new_voters() -> None:
    decision = decide([HostSize("new", 1, 0)], [], (), VoterPlan(("old-0", "old-1", "old-2")))

    assert (VoterPlan(("new-0",), "new-0"), {"new": 1}) == (decision.plan, decision.replicas)


def test_non_voters_of_a_stopping_system_end_before_its_voters() -> None:
    cluster = Cluster(shop=5).settle()
    cluster.wanted["shop"] = 0

    assert {"shop": 3} == cluster.decide().replicas


def test_new_pods_do_not_vote_while_the_existing_voter_is_down() -> None:
    cluster = Cluster(shop=1).settle()
    cluster.broken, cluster.wanted["shop"] = {"shop-0"}, 3

    assert "waiting for the voters shop-0 to respond" == cluster.run(50).waiting
    assert ("shop-0",) == cluster.plan.voters
    cluster.broken = set()
    assert 3 == len(cluster.settle().listed)


def test_nothing_is_restarted_or_retired_while_another_voter_is_down() -> None:
    cluster = Cluster(shop=3).settle()
    cluster.broken, cluster.wanted["shop"] = {"shop-0"}, 2
    cluster.run(500)

    assert ([], {"shop": 3}) == (cluster.steps, cluster.replicas)


def test_unwanted_voter_that_stays_down_is_removed_by_the_remaining_majority() -> None:
    cluster = Cluster(shop=3).settle()
    cluster.broken, cluster.wanted["shop"], cluster.checks_majority = {"shop-2"}, 2, False

    assert [(Action.REMOVE, "shop-2")] == cluster.settle().taken


def test_one_of_two_voters_is_never_removed_while_its_volume_exists() -> None:
    cluster = Cluster(shop=2).settle()
    cluster.broken, cluster.wanted["shop"] = {"shop-1"}, 1
    cluster.run(500)

    assert {"shop-0", "shop-1"} == cluster.listed


def test_pods_of_a_rejected_host_are_not_restarted() -> None:
    cluster = Cluster(shop=3).settle()
    cluster.frozen, cluster.template = {"shop"}, 1
    cluster.run(50)

    assert [] == cluster.steps


def test_rollout_stops_at_the_first_pod_that_does_not_start_and_continues_after_a_fix() -> None:
    cluster = Cluster(shop=3).settle()
    cluster.template = 1
    cluster.tick()
    cluster.broken = {"shop-2"}
    cluster.run(100)
    assert [(Action.RESTART, "shop-2")] == cluster.steps

    cluster.template = 2
    assert "shop-2" == cluster.decide().step.pod
    cluster.broken = set()
    cluster.settle()


@pytest.mark.parametrize("seed", range(40))
def test_random_changes_keep_a_majority_and_settle_although_the_controller_is_killed(seed: int) -> None:
    cluster = Cluster(seed, a=3).settle()
    cluster.crash_rate = 0.2
    for _ in range(8):
        cluster.wanted[cluster.random.choice("ab")] = cluster.random.choice((0, 1, 1, 2, 3, 5))
        if not any(cluster.wanted.values()):
            cluster.wanted["a"] = 1
        cluster.template += cluster.random.random() < 0.3
        for _ in range(cluster.random.choice((1, 5, 15, 60))):
            cluster.tick()
    cluster.settle()

    assert min(3, sum(cluster.wanted.values())) == len(cluster.listed)
    assert cluster.listed == set(cluster.plan.voters)
    assert all(cluster.pods[name].expected_nodes // 2 < len(cluster.listed) for name in cluster.listed)


@pytest.mark.parametrize(("steady_s", "goes_on"), [(1, False), (scaling.REGISTRATION_S, True)])
def test_rollout_waits_for_a_new_application_that_has_registered_no_actors(steady_s: float, goes_on: bool) -> None:
    voters = ("shop-0", "shop-1")
    report = NodeReport(voters=frozenset(voters), votes=True, expected_nodes=3, uptime_s=600, hosts=0)
    old = Pod(name="shop-0", is_ready=True, is_node_ready=True, is_outdated=True, steady_s=600, node=report)
    new = Pod(name="shop-1", is_ready=True, is_node_ready=True, steady_s=steady_s, node=report)

    assert goes_on is (decide([HostSize("shop", 2, 2)], [old, new], voters, VoterPlan(voters)).step is not None)


@pytest.mark.parametrize(("voters_of_last_pod", "replicas"), [({"shop-3"}, 4), ({"shop-0", "shop-1", "shop-2"}, 3)])
def test_pod_is_scaled_away_only_if_it_can_hand_its_writes_to_a_voter(voters_of_last_pod: set, replicas: int) -> None:
    voters = ("shop-0", "shop-1", "shop-2")
    pods = []
    for name, known in {**dict.fromkeys(voters, voters), "shop-3": voters_of_last_pod}.items():
        report = NodeReport(voters=frozenset(known), votes=name in voters, expected_nodes=3, uptime_s=60, hosts=1)
        pods.append(Pod(name=name, is_ready=True, is_node_ready=True, steady_s=60, node=report))

    decision = decide([HostSize("shop", 3, 4)], pods, [pod.name for pod in pods], VoterPlan(voters))

    assert {"shop": replicas} == decision.replicas
