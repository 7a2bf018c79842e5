"""The upgrade gate on its own."""

import pytest

from crdtmesh.persistence.base import FORMAT_LATCHED
from crdtmesh.runtime.upgrade import MESH_VERSION, UpgradeGate


def test_feature_is_refused_with_the_older_members_and_changes_nothing():
    calls = []
    gate = UpgradeGate(calls.append, lambda: calls.append("used"))
    gate.older = ["b", "c"]

    assert "upgrade 'b', 'c'" in gate.refusal("tables")
    assert [] == calls


def test_first_use_raises_the_format_once_and_keeps_the_gate_open():
    calls = []
    gate = UpgradeGate(calls.append, lambda: calls.append("used"))

    assert gate.refusal("tables") is None
    gate.older = ["late"]
    assert gate.refusal("tables") is None

    assert [FORMAT_LATCHED, "used"] == calls


def test_sole_node_keeps_the_old_format_beside_an_older_node_that_is_joining():
    calls = []
    gate = UpgradeGate(calls.append, lambda: calls.append("used"))
    gate.is_sole, gate.older = True, ["late"]
    assert not gate.begin_new_format()

    gate.older = []
    assert gate.begin_new_format()
    assert gate.begin_new_format()
    assert [FORMAT_LATCHED, "used"] == calls


@pytest.mark.parametrize(("is_latched", "linked"), [(False, [-1, 0, 1]), (True, [0, 1])])
def test_node_links_to_the_neighbouring_releases_but_not_backwards_after_the_latch(is_latched, linked):
    gate = UpgradeGate(lambda _: None, lambda: None)
    if is_latched:
        gate.latch()

    assert linked == [step for step in range(-2, 3) if gate.links_to(MESH_VERSION + step)]
