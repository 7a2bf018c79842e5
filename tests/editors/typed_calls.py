"""A program for type checkers. They must report exactly the lines that end in `# mistake`."""

from dataclasses import dataclass
from typing import Any, Literal, TypedDict, assert_type

from crdtmesh.sdk import Client, Context, System, action, sync

system = System("shop")


@dataclass
class Receipt:
    cents: int


class Address(TypedDict):
    town: str


@system.actor("cashier")
class Cashier:
    @action
    async def charge(self, ctx: Context, cents: int, currency: str = "EUR") -> Receipt:
        return Receipt(cents)

    @action(name="ship-to")
    def ship(self, ctx: Context, address: Address) -> None: ...

    @action
    def close(self, ctx: Context) -> None: ...


@system.actor("order", state=Receipt, unnamed=True)
class Order:
    @action
    async def pay(self, ctx: Context[Receipt]) -> None:
        ctx.effect(Cashier.close, delay=5)
        ctx.effect(Cashier.ship, Address(town="Ulm"), keep=True)
        ctx.effect(self.mark, "paid")
        ctx.effect("cashier", "charge", 5, keep=True)
        ctx.effect(Cashier.chrage, 5)  # mistake
        ctx.effect(Cashier.charge, "5")  # mistake
        ctx.effect(Cashier.charge)  # mistake
        ctx.effect(Order.mark, "payed")  # mistake
        ctx.effect(Cashier.close, kep=True)  # mistake

        assert_type(ctx.submit(Cashier.charge, 5, answers=Order.charged), str)
        ctx.submit(Cashier.charge, 5, "USD", answers=self.charged)
        ctx.submit(Cashier.close, answers=Order.closed)
        ctx.submit("cashier", "charge", 5, answers="charged")
        ctx.submit(Cashier.chrage, 5)  # mistake
        ctx.submit(Cashier.charge, 5, 6)  # mistake
        ctx.submit(Cashier.charge, 5, answers=Order.mark)  # mistake
        ctx.submit(Cashier.charge, 5, answers=Order.never_fails)  # mistake

        cashier = ctx.actor(Cashier, "cashier", operation_id="first")
        await cashier.chrage(5)  # mistake
        await cashier.charge("5")  # mistake
        len(await cashier.charge(5))  # mistake

    @action
    def charged(self, ctx: Context[Receipt], receipt: Receipt | None) -> None: ...

    @action
    def never_fails(self, ctx: Context[Receipt], receipt: Receipt) -> None: ...

    @action
    def closed(self, ctx: Context[Receipt]) -> None: ...

    @action
    def mark(self, ctx: Context[Receipt], status: Literal["paid", "open"] | None = None) -> None: ...


async def awaited(client: Client) -> None:
    await client.send(Order.mark, "paid", name="42", existing=True, operation_id="a")
    await client.send("shop", "42", "mark", parent="order")
    await client.send(Order.mrak, name="42")  # mistake
    await client.send(Order.mark, 1, name="42")  # mistake
    await client.send("shop", "42", "mark", parnet="order")  # mistake

    job = await client.submit(Cashier.charge, 5, job_id="a")
    assert_type(await job.result(), Receipt)
    assert_type((await job.status()).attempt, int)
    await client.submit(Cashier.chrage, 5)  # mistake
    await client.submit(Cashier.charge, "5")  # mistake
    len(await job.result())  # mistake

    cashier = client.actor(Cashier, "cashier", operation_id="a")
    await cashier.chrage(5)  # mistake
    await cashier.charge("5")  # mistake
    len(await cashier.charge(5))  # mistake

    receipts = client.map("shop", "receipts", of=Receipt)
    assert_type(await receipts.put("a", Receipt(5), operation_id="a"), dict[str, Receipt])
    await receipts.put("a", 5)  # mistake


async def returns(client: Client) -> None:
    assert_type(await client.invoke("shop", "cashier", "charge", returns=Receipt), Receipt)
    assert_type(await (await client.submit("shop", "cashier", "charge", returns=Receipt)).result(), Receipt)
    assert_type(await (await client.submit("shop", "cashier", "charge")).result(), Any)
    assert_type(await client.job("a", returns=list[Receipt]).result(), list[Receipt])
    assert_type(await anext(client.answers("shop", "cashier", "charge", returns=Receipt)), Receipt)
    assert_type((await anext(client.subscribe("shop", "sold", returns=Receipt))).value, Receipt)
    assert_type((await anext(client.subscribe("shop", "sold"))).value, Any)


def blocking(client: sync.Client) -> None:
    client.send(Cashier.close)
    client.send(Cashier.clsoe)  # mistake
    client.send(Cashier.close, 1)  # mistake

    assert_type(client.submit(Cashier.charge, 5, "USD").result(), Receipt)
    assert_type(client.submit("shop", "cashier", "charge", returns=int).result(), int)
    assert_type(client.invoke("shop", "cashier", "charge", returns=Receipt), Receipt)
    assert_type(next(client.subscribe("shop", "sold", returns=Receipt)).value, Receipt)
    client.submit(Cashier.chrage, 5)  # mistake
    client.submit(Cashier.charge, None)  # mistake
    len(client.submit(Cashier.charge, 5).result())  # mistake


async def in_a_handler(ctx: Context[Receipt]) -> None:
    assert_type(ctx.state, Receipt)
    assert_type(ctx.client, Client)
    assert_type(ctx.blocking_client, sync.Client)
    await ctx.client.instanses("shop")  # mistake
