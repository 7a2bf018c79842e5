"""The random id of a mesh."""

from unittest.mock import Mock

from crdtmesh.node.remote.mesh_id import MeshId
from tests.unit.crdtmesh.runtime.mesh import Node, link_voters, run


def id_at(node: Node) -> str:
    return MeshId(Mock(replica=node.replica)).read()


def test_id_is_shared_by_the_nodes_of_a_mesh_and_by_no_other_mesh() -> None:
    a, b = Node("a"), Node("b")
    link_voters(a, b)

    created = id_at(a)
    run(1_000, a, b)

    assert created == id_at(a) == id_at(b)
    assert created != id_at(Node("a"))
