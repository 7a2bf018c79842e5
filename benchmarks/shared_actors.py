"""Actors with CRDT state that all nodes write, and a client that calls the nodes in rotation.

Each collection has the same actions, here and in the hosts of `sdk_clients`. `put` writes one key and returns the
number that it was given, `fill` writes several keys, and `size` counts the keys.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from benchmarks.actor_calls.workloads import product_key
from benchmarks.load import verify
from crdtmesh.sdk import Client, Context, JsonDocument, LWWMap, ORMap, ORSet, PNCounter, RWSet, System, action

SYSTEM_NAME: Final = "shared"

_FILLED_AT_ONCE: Final = 1_000
_TIMEOUT_S: Final = 60.0

system = System(SYSTEM_NAME)


@dataclass
class Product:
    """A value of the map."""

    name: str
    cents: int


class Collection:
    """The actions of a set. Other collections override `write`."""

    def write(self, state: Any, key: str, cents: int) -> None:
        """Writes one key."""
        del cents
        state.add(key)

    @action
    def put(self, ctx: Context[Any], product: Product) -> int:
        """Writes one key."""
        self.write(ctx.state, product.name, product.cents)
        return product.cents

    @action
    def fill(self, ctx: Context[Any], keys: list[str]) -> None:
        """Writes several keys."""
        for key in keys:
            self.write(ctx.state, key, 0)

    @action
    def size(self, ctx: Context[Any]) -> int:
        """Counts the keys."""
        return len(ctx.state)


@system.actor("set", unnamed=True, state=ORSet)
class Names(Collection):
    """A set without tombstones."""


@system.actor("remove_wins_set", unnamed=True, state=RWSet)
class RemovableNames(Collection):
    """A set that keeps its removals."""


@system.actor("map", unnamed=True, state=LWWMap[Product])
class Catalog(Collection):
    """A map of objects."""

    def write(self, state: Any, key: str, cents: int) -> None:
        """Replaces a product."""
        state[key] = Product(key, cents)


@system.actor("nested_map", unnamed=True, state=ORMap)
class Sales(Collection):
    """A map of counters."""

    def write(self, state: Any, key: str, cents: int) -> None:
        """Adds to a counter."""
        state[key, PNCounter].increment(cents + 1)


@system.actor("document", unnamed=True, state=JsonDocument)
class PriceList(Collection):
    """A document with an object for each product."""

    def write(self, state: Any, key: str, cents: int) -> None:
        """Changes a field of a product, or creates the product."""
        if key in state:
            state[key]["cents"] = cents
        else:
            state[key] = {"name": key, "cents": cents}


@system.actor("counter", state=PNCounter, unnamed=True)
class Counter:
    """A counter."""

    @action
    def add(self, ctx: Context[PNCounter], amount: int) -> int:
        """Adds an amount, and returns the count that this node has seen."""
        ctx.state.increment(amount)
        return ctx.state.value


class Rotation:
    """Calls the instances of one template, each time at the next node."""

    def __init__(self, clients: Sequence[Client], template: str) -> None:
        self._calls = [partial(client.invoke, SYSTEM_NAME, parent=template) for client in clients]
        self._rotation = itertools.cycle(self._calls)

    async def call(self, name: str, action_name: str, *argument: object) -> Any:
        """Calls an action at the next node."""
        return await next(self._rotation)(name, action_name, *argument)

    def stay_at_first(self) -> None:
        """Ends the rotation, like a client on the first node's machine."""
        self._rotation = itertools.cycle(self._calls[:1])

    async def converged(self, name: str, action_name: str, *argument: object) -> Any:
        """Repeats a read until all nodes return the same result, and returns that."""
        async with asyncio.timeout(_TIMEOUT_S):
            while True:
                first, *others = await asyncio.gather(*(call(name, action_name, *argument) for call in self._calls))
                if all(first == other for other in others):
                    return first
                await asyncio.sleep(0.05)

    async def put(self, name: str, key: str, cents: int) -> int:
        """Writes one key of a collection."""
        return int(await self.call(name, "put", {"name": key, "cents": cents}))

    async def fill(self, name: str, size: int) -> None:
        """Gives a collection this many keys unless it has them, and waits until every host has loaded them."""
        for first in range(await self.converged(name, "size"), size, _FILLED_AT_ONCE):
            keys = [product_key(number) for number in range(first, min(size, first + _FILLED_AT_ONCE))]
            await self._calls[0](name, "fill", keys)
        verify(size, await self.converged(name, "size"))


@contextlib.asynccontextmanager
async def connect(addresses: Sequence[str], template: str) -> AsyncIterator[Rotation]:
    """Connects to all nodes, and waits until each has a host of the template, so that no call is forwarded."""
    async with contextlib.AsyncExitStack() as stack:
        clients = [await stack.enter_async_context(Client(address, timeout=_TIMEOUT_S)) for address in addresses]
        async with asyncio.timeout(_TIMEOUT_S):
            while True:
                actors = await clients[0].actors(SYSTEM_NAME)
                if any(each.name == template and len(each.nodes) == len(clients) for each in actors):
                    break
                await asyncio.sleep(0.05)
        yield Rotation(clients, template)
