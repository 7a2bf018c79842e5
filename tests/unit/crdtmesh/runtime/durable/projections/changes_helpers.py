"""What `test_changes` shares with other tests."""

from crdtmesh.runtime.definition import Follow, Handler
from tests.unit.crdtmesh.runtime.durable.projections.projections_helpers import (
    SALES,
    Shop,
    agreeing,
    carts,
)
from tests.unit.crdtmesh.runtime.mesh import definition


def projection(*handlers, from_start=True):
    handlers = tuple(Handler(each, ("Put",)) if isinstance(each, str) else each for each in handlers)
    follows = tuple(Follow(each.action, "cart", from_start) for each in handlers)
    actions = frozenset(each.action for each in handlers)
    return definition(SALES, is_stateful=True, actions=actions, follows=follows, handlers=handlers)


def shop_with(*handlers, source=None, from_start=True):
    node = agreeing()
    shop = Shop(node, source or carts())
    shop.hosts.append(node.connect(projection(*handlers, from_start=from_start)))
    shop.run()
    return shop


def stop(shop):
    shop.node.lose(shop.hosts.pop())


def deploy(shop, *handlers, from_start=True):
    shop.hosts.append(shop.node.connect(projection(*handlers, from_start=from_start)))
    shop.run()
    shop.run()
