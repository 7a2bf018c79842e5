"""What `test_stand_ins` shares with other tests."""

from tests.unit.crdtmesh.runtime.mesh import Node, link_voters


def two_voters():
    a, b = Node("a"), Node("b")
    link_voters(a, b)
    return a, b
