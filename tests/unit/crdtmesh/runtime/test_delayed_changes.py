"""An activation learns of a transferred state before the delayed `Changed` event arrives."""

import pytest

from crdtmesh.replication.outputs import ChangesDelayed
from tests.unit.crdtmesh.runtime.cluster import TILL_KEY, Cluster


@pytest.mark.parametrize(("added", "turns"), [(TILL_KEY.key, 0), ("another", 1)])
def test_turn_waits_for_a_majority_only_if_the_transfer_added_its_state(added, turns):
    mesh = Cluster()
    mesh.leave_to("a")
    mesh.call("a")
    mesh.hosts["a"].run_all()  # the activation has a ballot, and no state
    mesh.deliver()
    mesh.hold("ab", "ac")
    mesh.nodes["a"].runtime.changes_delayed(ChangesDelayed(TILL_KEY.system, lambda key: int(key.key == added)))
    mesh.call("a")
    assert turns == len(mesh.hosts["a"].take())
