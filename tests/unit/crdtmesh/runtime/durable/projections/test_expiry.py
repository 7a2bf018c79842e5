"""Projections whose own state expires while they are active."""

import pytest

from crdtmesh.runtime.state.history.offsets import INSIDE_MAX
from tests.unit.crdtmesh.edge.views.feed_helpers import Copy, projection, write
from tests.unit.crdtmesh.runtime.durable.projections.projections_helpers import (
    SALES,
    SALES_KEY,
    Shop,
    agreeing,
    carts,
    sales,
)


@pytest.mark.slow
def test_projection_whose_state_expires_applies_each_event_once_to_its_new_state():
    node = agreeing()
    shop = Shop(node, carts(), sales())
    names = [f"{number:03}" for number in range(2 * INSIDE_MAX)]
    shop.put(*(f"{name}a" for name in names))
    node.update(SALES_KEY, "set", ["t", b"0", {}], ttl_ms=100)
    shop.run()
    shop.told.clear()
    node.advance(200)
    shop.put(*(f"{name}b" for name in names))
    shop.put(*(f"{name}c" for name in names))
    assert {name: ["a", "b", "c"] for name in names} == {name: shop.of(name) for name in names}


def test_projection_whose_state_expires_starts_an_empty_view_table():
    node, host = projection()
    Copy(node, SALES)
    write(node, host, SALES, b"a1", b"b1", b"c1")
    node.update(SALES_KEY, "set", ["t", b"0", {}], ttl_ms=100)
    node.advance(200)
    write(node, host, SALES, b"d1")
    assert [b"d1"] == Copy(node, SALES).states()
