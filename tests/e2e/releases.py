"""Four releases of one application, and a mesh that deploys them node by node under load."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from collections.abc import AsyncIterator
from dataclasses import dataclass, field

from crdtmesh.sdk import CallError, Client, Context, ORSet, PNCounter, System, action, evolves, follows, listens
from crdtmesh.trial.local_node import LocalNode

first, second, third, refused = (System("shop") for _ in range(4))


@dataclass
class Sales:
    numbers: list[int] = field(default_factory=list)


@first.actor("basket", unnamed=True, state=Sales, history="1d")
class Basket:
    @action
    def add(self, ctx: Context[Sales], number: int) -> None:
        ctx.state.numbers.append(number)
        ctx.broadcast("sold", number, keep=True)
        ctx.submit("printer", "print", {"number": number})


@first.actor("printer")
class Printer:
    @action
    def print(self, ctx: Context, number: int) -> None:
        ctx.effect("log", "record", f"job {number}", keep=True)


@first.actor("log", state=ORSet)
@second.actor("log", state=ORSet)
@third.actor("log", state=ORSet)
@refused.actor("log", state=PNCounter)
class Log:
    @action
    def record(self, ctx: Context, line: str) -> None:
        ctx.state.add(line)

    @listens("sold")
    def sold(self, ctx: Context, number: int) -> None:
        ctx.state.add(f"message {number}")


@first.actor("total", state=Sales)
class BasketTotal:
    @follows("basket", from_start=True)
    def count(self, ctx: Context[Sales], event: dict) -> None:
        ctx.state.numbers.append(event["number"])


# The second release adds a field to a state and to two arguments, and renames two actors and their actions.


@dataclass
class SalesWithGifts(Sales):
    gifts: list[int] = field(default_factory=list)


def sell(ctx: Context, numbers: list[int], number: int, is_gift: bool) -> None:
    numbers.append(number)
    if is_gift:
        ctx.state.gifts.append(number)
    ctx.broadcast("sold", number, keep=True)
    ctx.submit("receipts", "issue", {"number": number, "copies": 2})


@second.actor("cart", was="basket", unnamed=True, state=SalesWithGifts, history="1d")
class Cart:
    @action(was="add")
    def put(self, ctx: Context[SalesWithGifts], number: int, is_gift: bool = False) -> None:
        sell(ctx, ctx.state.numbers, number, is_gift)


@second.actor("receipts", was="printer")
@third.actor("receipts", was="printer")
class Receipts:
    @action(was="print")
    def issue(self, ctx: Context, number: int, copies: int = 1) -> None:
        ctx.effect("log", "record", f"job {number}", keep=True)


@second.actor("total", state=Sales)
@third.actor("total", state=Sales)
class CartTotal:
    @follows("cart", from_start=True)
    def count(self, ctx: Context[Sales], event: dict) -> None:
        ctx.state.numbers.append(event["number"])


# The third release renames a field.


def numbers_to_sold(name: str, stored: dict) -> dict:
    stored["sold"] = stored.pop("numbers")
    return stored


@evolves(upcast=numbers_to_sold)
@dataclass
class MigratedSales:
    sold: list[int] = field(default_factory=list)
    gifts: list[int] = field(default_factory=list)


@third.actor("cart", was="basket", unnamed=True, state=MigratedSales, history="1d")
class MigratedCart:
    @action(was="add")
    def put(self, ctx: Context[MigratedSales], number: int, is_gift: bool = False) -> None:
        sell(ctx, ctx.state.sold, number, is_gift)


def named(release: str) -> str:
    """Returns the value of `--actors` for a release."""
    return f"tests.e2e.releases:{release}"


async def deploy(node: LocalNode, release: str) -> None:
    """Restarts a node, whose last argument is the value of `--actors`, with another release."""
    assert 0 == await node.stop()
    node.arguments = (*node.arguments[:-1], named(release))
    await node.start()


class Load:
    """Sells numbered items by direct and durable calls, and remembers which were acknowledged.

    Attributes:
        uses_new_names: every third sale uses the second release's names and its new argument.
    """

    CUSTOMERS = tuple(f"customer-{number}" for number in range(7))

    def __init__(self, client: Client) -> None:
        self.uses_new_names = False
        self.acknowledged: set[int] = set()
        self.gifts: set[int] = set()
        self._client = client
        self._numbers = itertools.count()
        self._is_running = False

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        self._is_running = True
        async with asyncio.TaskGroup() as group:
            for _ in range(2):
                group.create_task(self._run())
            yield
            self._is_running = False

    async def acknowledges(self, count: int) -> None:
        """Waits until this many further sales are acknowledged."""
        wanted = len(self.acknowledged) + count
        while len(self.acknowledged) < wanted:  # noqa: ASYNC110
            await asyncio.sleep(0.1)

    async def _run(self) -> None:
        while self._is_running:
            with contextlib.suppress(CallError):
                await self._sell(next(self._numbers))
            await asyncio.sleep(0.1)

    async def _sell(self, number: int) -> None:
        customer = self.CUSTOMERS[number % len(self.CUSTOMERS)]
        if number % 3 == 0 and self.uses_new_names:
            await self._client.send(
                "shop", customer, "put", {"number": number, "is_gift": True}, parent="cart", delay=0
            )
            self.gifts.add(number)
        elif number % 3 == 1:
            await self._client.send("shop", customer, "add", {"number": number}, parent="basket", delay=2)
        else:
            await self._client.invoke("shop", customer, "add", {"number": number}, parent="basket")
        self.acknowledged.add(number)
