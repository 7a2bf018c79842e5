"""Which tasks a node may run without a majority."""

import pytest

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.durable.tasks.own_work import is_own
from tests.unit.crdtmesh.runtime.cluster import TILL_KEY, Cluster
from tests.unit.crdtmesh.runtime.mesh import SYSTEM

TASK = EntryKey(SYSTEM, "task", "LWWRegister")


@pytest.mark.parametrize(
    ("asker", "state_key", "expected"),
    [("a", "", True), ("b", "", False), ("a", TILL_KEY.key, False)],
    ids=["a client's", "another node's", "a single-writer turn's"],
)
def test_task_is_own_unless_another_node_may_find_it_in_a_state(asker, state_key, expected):
    mesh = Cluster()
    mesh.add("a", "1")
    mesh.nodes["a"].update(TASK, "set", 1)
    mesh.deliver()
    node = mesh.nodes[asker]

    assert expected == is_own(node.runtime._kernel, TASK, min(node.replica.read(TASK).store), state_key)
