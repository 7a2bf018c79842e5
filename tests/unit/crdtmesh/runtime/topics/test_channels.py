"""The subscriptions of deleted instances."""

from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import Channel, Kind
from tests.unit.crdtmesh.runtime.mesh import ECHO, SYSTEM, Node, definition

CART = ActorAddress(SYSTEM, "cart-1", "cart")


def node_with_a_deleted_instance() -> Node:
    node = Node()
    node.connect(definition(ActorAddress(SYSTEM, "cart"), kind=Kind.UNNAMED, channels=(Channel("prices", "echo"),)))
    node.runtime.at(node.now_ns, node.wall_ms).spawn([CART])
    node.sync()
    assert node.runtime.forget(CART)
    node.sync()
    return node


def test_deleted_instance_leaves_nothing_in_memory() -> None:
    assert {} == node_with_a_deleted_instance().runtime._channels._unsettled


def test_deleted_instance_is_not_subscribed_again_when_a_host_connects() -> None:
    node = node_with_a_deleted_instance()
    node.connect(definition(ECHO))
    node.sync()
    assert [] == node.runtime._channels.groups(SYSTEM, "prices")
