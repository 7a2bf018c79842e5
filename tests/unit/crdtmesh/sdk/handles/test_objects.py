"""A handle with `of=` meets values that an earlier release has stored."""

import uuid
from dataclasses import dataclass, field

import pytest

from crdtmesh.sdk import System
from crdtmesh.testing import ActorTestKit
from crdtmesh.wire.payloads import UnreadableAnswer


@dataclass
class Product:
    cents: int
    id: uuid.UUID = field(default_factory=uuid.uuid4)


async def test_applied_write_does_not_raise_for_another_value_that_does_not_fit():
    milk = Product(120)
    async with ActorTestKit.running(System("shop")) as kit:
        await kit.map("shop", "products").put("tea", {"euros": 3})
        await kit.register("shop", "offer").swap({"euros": 3})
        products = kit.map("shop", "products", of=Product)

        assert {"milk": milk, "tea": {"euros": 3}} == await products.put("milk", milk)
        assert {"euros": 3} == (await kit.register("shop", "offer", of=Product).swap(milk)).previous
        with pytest.raises(UnreadableAnswer):
            await products.get()


async def test_applied_write_does_not_raise_what_the_class_raises_for_another_value():
    @dataclass
    class Stock:
        count: int

        def __post_init__(self):
            assert self.count >= 0

    async with ActorTestKit.running(System("shop")) as kit:
        await kit.map("shop", "stock").put("tea", {"count": -1})

        result = await kit.map("shop", "stock", of=Stock).put("milk", Stock(1))

    assert {"tea": {"count": -1}, "milk": Stock(1)} == result
