"""Upgrades that wait for pods which were scaled away."""

from __future__ import annotations

import pytest

from crdtmesh.controller import objects, scaling
from crdtmesh.controller.scaling import Action, VoterPlan
from crdtmesh.controller.upgrades import UpgradePlan
from tests.unit.crdtmesh.controller.cluster_model import Cluster

WAITING = "the features of version 9.0.0 wait for shop-3, scaled away on an older version"


def scaled_down(before: int = 4, seed: int = 0) -> Cluster:
    cluster = Cluster(seed, shop=before).settle()
    cluster.wanted["shop"] = 3
    cluster.settle()
    cluster.older = {f"shop-{ordinal}" for ordinal in range(3, before)}
    return cluster


def test_awaited_pods_start_on_their_volumes_and_leave_from_the_end() -> None:
    cluster = scaled_down(5)

    assert {"shop": 5} == cluster.decide().replicas
    assert [(Action.LEAVE, "shop-4"), (Action.LEAVE, "shop-3")] == cluster.settle().taken
    assert UpgradePlan() == cluster.upgrade


@pytest.mark.parametrize("seed", range(10))
def test_upgrade_ends_although_the_controller_is_killed(seed: int) -> None:
    cluster = scaled_down(6, seed)
    cluster.crash_rate, cluster.template = 0.3, 1

    assert {"shop-3", "shop-4", "shop-5"} == {pod for action, pod in cluster.settle().taken if action is Action.LEAVE}
    assert not cluster.older


def test_member_is_removed_only_if_its_volume_is_gone() -> None:
    cluster = scaled_down()
    cluster.volumes.remove("shop-3")

    assert [(Action.REMOVE, "shop-3")] == cluster.settle().taken


def test_member_that_is_no_pod_is_only_named() -> None:
    cluster = Cluster(shop=3).settle()
    cluster.older = {"laptop"}

    assert "wait for laptop" in cluster.run(20).waiting
    assert [] == cluster.steps


def test_pod_of_a_deleted_host_is_recalled() -> None:
    cluster = Cluster(shop=3).settle()
    cluster.volumes.add("kiosk-0")
    cluster.older = {"kiosk-0"}

    assert [(Action.LEAVE, "kiosk-0")] == cluster.settle().taken


def test_member_is_only_named_until_the_own_image_of_its_host_is_current() -> None:
    cluster = scaled_down()
    cluster.own_images["shop"] = True
    cluster.older.add("shop-0")
    decision = cluster.run(50)
    assert f"{WAITING}; to upgrade shop-3, give its host a pod with a current node image" == decision.waiting
    assert {"shop": 3} == decision.replicas

    cluster.own_images["shop"] = False
    assert [(Action.LEAVE, "shop-3")] == cluster.settle().taken


def test_own_image_of_a_host_without_pods_is_not_started() -> None:
    cluster = Cluster(shop=3).settle()
    cluster.wanted["kiosk"], cluster.own_images["kiosk"] = 0, True
    cluster.volumes.add("kiosk-0")
    cluster.older = {"kiosk-0"}

    assert {"shop": 3, "kiosk": 0} == cluster.run(20).replicas


def test_system_without_pods_only_names_the_member() -> None:
    cluster = scaled_down()
    cluster.tick()
    cluster.wanted["shop"], cluster.broken = 0, {"shop-3"}

    assert f"{WAITING}; to upgrade shop-3, scale a host up" == cluster.run(50).waiting
    assert not cluster.pods


def test_recalled_pod_that_does_not_start_is_kept_until_nothing_waits_for_it() -> None:
    cluster = scaled_down()
    cluster.broken = {"shop-3"}
    assert WAITING == cluster.run(int(scaling.LOST_AFTER_S) + 10).waiting

    cluster.older = set()  # `members remove`
    assert [] == cluster.settle().taken


def test_plans_are_read_as_they_were_stored() -> None:
    upgrade = UpgradePlan({"shop-3": "0.7.0"}, frozenset({"shop-3", "shop-4"}))
    stored = objects.voters_config("shops", VoterPlan(("shop-0",)), {"shop-1", "shop-0"}, upgrade)

    assert upgrade == objects.upgrade_in(stored)
    assert ["shop-0", "shop-1"] == objects.serving_in(stored)
