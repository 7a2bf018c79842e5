"""What `test_opaque_actors` shares with other tests."""

from tests.unit.crdtmesh.runtime.mesh import Node


def alone() -> Node:
    """Returns a node that is the only voter."""
    node = Node()
    node.enlist("a")
    return node
