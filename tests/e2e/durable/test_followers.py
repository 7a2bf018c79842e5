"""A projection receives each event exactly once and in order while nodes stop and restart."""

from __future__ import annotations

import asyncio
from typing import Any

from crdtmesh.sdk.client.client import Client
from crdtmesh.sdk.errors import CallError
from tests.e2e.cli import eventually
from tests.e2e.conftest import Nodes, linked, voting
from tests.e2e.sales import Sold

ACTORS = ("--actors", "tests.e2e.sales:system")
CARTS = ("ann", "bob", "cem")


async def test_projection_gets_each_event_once_across_node_restarts(nodes: Nodes) -> None:
    a = await nodes.start("a", *ACTORS)
    trio = [a, *await asyncio.gather(*(nodes.start(name, *ACTORS, join=a) for name in "bc"))]
    assert await eventually(lambda: linked(trio))
    assert await eventually(lambda: voting(trio))
    async with Client(a.grpc) as client:
        assert await eventually(lambda: _put(client, "ann", "0"))
        for number in range(1, 20):
            for cart in CARTS:
                assert await _put(client, cart, str(number))

        async def counted() -> Sold:
            return await client.invoke("shop", "sales", "show", returns=Sold)

        async def has_all() -> Any:
            try:
                sold = await counted()
            except CallError:
                return None
            return sold if all(last in sold.items.get(cart, []) for cart in CARTS) else None

        last = "19"
        before = sold = await eventually(has_all)
        owner = next(node for node in trio if node.pid == sold.node)
        rest = [node for node in trio if node is not owner]
    async with Client(rest[0].grpc) as client:
        await owner.kill()
        for number in range(20, 30):
            for cart in CARTS:
                assert await eventually(lambda: _put(client, cart, str(number)), timeout_s=30.0)  # noqa: B023
        last = "29"
        sold = await eventually(has_all, timeout_s=30.0)
    assert sold.node != before.node
    expected = [str(number) for number in range(1, 30)]
    assert {"ann": ["0", *expected], "bob": expected, "cem": expected} == sold.items


async def _put(client: Client, cart: str, item: str) -> bool:
    """Puts an item into a cart, and returns whether that succeeded. Repeating the call is safe."""
    try:
        await client.invoke("shop", cart, "put", item, parent="cart", operation_id=f"{cart}-{item}")
    except CallError:
        return False
    return True
