"""Handles read one key or element, also from a node that can only send the whole value."""

from collections.abc import AsyncIterator
from dataclasses import dataclass
from typing import Any

import pytest

from crdtmesh.edge.grpc_api.state.partial_reads import PARTS_MAX
from crdtmesh.sdk import Client, InvalidRequest, Operation, System, action
from crdtmesh.sdk.state import EntryRequests
from crdtmesh.testing import ActorTestKit

system = System("shop")


@system.actor("idle")
class Idle:
    @action
    def rest(self, ctx: Any) -> None: ...


@dataclass
class Product:
    price: int


@pytest.fixture
async def client() -> AsyncIterator[Client]:
    async with ActorTestKit.running(system) as kit:
        yield kit


async def test_sets_contain_exactly_their_elements(client: Client) -> None:
    for kind in ("ORSet", "RWSet", "GSet", "TwoPhaseSet"):
        tags = client.set("shop", "tags", kind=kind)
        assert not await tags.contains(1)
        for element in (1, None, ["a", {"b": 2}]):
            await tags.add(element)
            assert await tags.contains(element)
        assert [False] * 3 == [await tags.contains(other) for other in (True, 1.0, "1")]
        if kind != "GSet":
            await tags.remove(1)
            assert not await tags.contains(1)


async def test_lookup_reads_an_object_although_another_key_does_not_fit(client: Client) -> None:
    products = client.map("shop", "products", of=Product, read="majority")
    assert await products.lookup("tea") is None
    await products.put("tea", Product(3))
    await client.map("shop", "products").put("odd", None)

    assert Product(3) == await products.lookup("tea")
    assert await products.lookup("milk") is None
    assert await products.contains("odd")
    assert not await products.contains("milk")


async def test_lookup_of_each_map_agrees_with_its_whole_value(client: Client) -> None:
    counts, tags, document = (
        client.counter_map("shop", "a"),
        client.multi_map("shop", "b"),
        client.document("shop", "c"),
    )
    mixed = [client.mixed_map("shop", "d", kind=kind) for kind in ("ORMap", "RWMap", "UWMap")]
    for key in ("tea", ""):
        await counts.increment(key, 2)
        await tags.put(key, [1, 2])
        await document.set([key], {"lines": [1]})
        for each in mixed:
            await each.update(key, "ORSet", Operation("add", (1,)))

    for handle, absent in [(counts, 0), (tags, ()), (document, None), *((each, {}) for each in mixed)]:
        assert await handle.get() == {key: await handle.lookup(key) for key in ("tea", "")}
        assert absent == await handle.lookup("milk")


async def test_node_sends_only_the_named_parts_and_refuses_unusable_ones() -> None:
    async with ActorTestKit.running(system) as kit:
        stored = {"small": 1, "large": "x" * 100_000}
        await kit.state.update("shop", "map", "LWWMap", [Operation("put", item) for item in stored.items()])
        await kit.counter("shop", "count").increment()
        for key, value in stored.items():
            assert {key: value} == (await EntryRequests(kit.state, ("shop", "map", "")).get(None, [key, "no"])).value
        for key, parts in (("map", [1]), ("map", ["a"] * (PARTS_MAX + 1)), ("count", ["a"])):
            with pytest.raises(InvalidRequest, match="parts: "):
                await EntryRequests(kit.state, ("shop", key, "")).get(None, parts)
