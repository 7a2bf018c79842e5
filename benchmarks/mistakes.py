"""Five small applications, each with a mistake that shows only under a fault, and each with its cure."""

import asyncio
import contextlib
import random
import uuid
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final, NamedTuple

from crdtmesh.sdk import CallError, Context, LockLost, LockTaken, System, action
from crdtmesh.testing import SimulatedCluster


class Application(NamedTuple):
    """What the hosts run, and a test that fails if the mistake has shown."""

    systems: list[System]
    test: Callable[[SimulatedCluster], Awaitable[None]]


@dataclass
class Names:
    """The state of most actors here."""

    names: list[str] = field(default_factory=list)


async def _retried(call: Callable[..., Any], *arguments: str) -> Any:
    while True:
        with contextlib.suppress(CallError):
            return await call(*arguments)
        await asyncio.sleep(1)


class _Bank:
    def __init__(self) -> None:
        self.invoices_by_key: dict[str, str] = {}

    def charge(self, invoice: str, key: str) -> None:
        self.invoices_by_key[key] = invoice


def charged_twice(*, is_cured: bool) -> Application:
    """Each attempt of a payment job has a new idempotency key. The cure is the invoice's name."""
    system, bank = System("billing"), _Bank()

    @system.actor("payments")
    class Payments:
        @action
        def collect(self, ctx: Context[None], invoice: str) -> None:
            bank.charge(invoice, invoice if is_cured else str(uuid.uuid4()))

    @system.actor("invoices", state=Names)
    class Invoices:
        @action
        def issue(self, ctx: Context[Names], invoice: str) -> None:
            if invoice not in ctx.state.names:
                ctx.state.names.append(invoice)
                ctx.submit(Payments.collect, invoice)

    async def test(cluster: SimulatedCluster) -> None:
        nonlocal bank
        bank = cluster.outside(_Bank(), "bank")
        invoices, names = cluster.client().actor(Invoices, "invoices"), ["a", "b", "c", "d"]
        async with cluster.faults():
            for name in names:
                await _retried(invoices.issue, name)
                await asyncio.sleep(0.5)
        await cluster.settle()
        assert sorted(bank.invoices_by_key.values()) == names

    return Application([system], test)


def lost_stock(*, is_cured: bool) -> Application:
    """A saga compensates with a one-way call, which a crash can lose. The cure is a durable call."""
    system = System("warehouse")

    @dataclass
    class Reservations:
        seen: list[str] = field(default_factory=list)
        held: list[str] = field(default_factory=list)

    @system.actor("shelf", state=Reservations)
    class Shelf:
        @action
        def reserve(self, ctx: Context[Reservations], order: str) -> list[str]:
            if order not in ctx.state.seen:
                ctx.state.seen.append(order)
                ctx.state.held.append(order)
                ctx.effect(Checkout.decide, name=order, keep=True)
            return ctx.state.held

        @action
        def cancel(self, ctx: Context[Reservations], order: str) -> None:
            ctx.state.held.remove(order)

    @system.actor("checkout", unnamed=True, state=Names)
    class Checkout:
        @action
        def decide(self, ctx: Context[Names]) -> None:
            ctx.state.names.append("decided")
            if ctx.ref.name.startswith("unpaid"):
                ctx.effect(Shelf.cancel, ctx.ref.name, keep=is_cured)

    async def test(cluster: SimulatedCluster) -> None:
        shelf = cluster.client().actor(Shelf, "shelf")
        async with cluster.faults():
            for order in ("paid-1", "unpaid-1", "paid-2", "unpaid-2", "unpaid-3"):
                await _retried(shelf.reserve, order)
                await asyncio.sleep(0.5)
        await cluster.settle()
        assert await shelf.reserve("paid-1") == ["paid-1", "paid-2"]

    return Application([system], test)


def unknown_as_failed(*, is_cured: bool) -> Application:
    """A client repeats a call whose outcome is unknown. The cure is an operation id."""
    system = System("bookkeeping")

    @system.actor("journal", state=Names)
    class Journal:
        @action
        def post(self, ctx: Context[Names], entry: str) -> list[str]:
            ctx.state.names.append(entry)
            return ctx.state.names

    async def test(cluster: SimulatedCluster) -> None:
        client, entries = cluster.client(), list("abcdefgh")
        async with cluster.faults():
            for entry in entries:
                journal = client.actor(Journal, "journal", operation_id=entry if is_cured else "")
                await _retried(journal.post, entry)
                await asyncio.sleep(0.3)
        await cluster.settle()
        assert await client.actor(Journal, "journal").post("end") == [*entries, "end"]

    return Application([system], test)


def check_then_act(*, is_cured: bool) -> Application:
    """One call checks that a seat is free, and another takes it. The cure lets the seat decide."""
    system = System("theatre")

    @system.actor("seat", state=Names)
    class Seat:
        @action
        def holders(self, ctx: Context[Names]) -> list[str]:
            return ctx.state.names

        @action
        def take(self, ctx: Context[Names], visitor: str) -> bool:
            if not is_cured or not ctx.state.names:
                ctx.state.names = [visitor]
            return ctx.state.names == [visitor]

    @system.actor("visitor", unnamed=True)
    class Visitor:
        @action
        async def buy(self, ctx: Context[None]) -> bool:
            seat = ctx.actor(Seat, "seat")
            is_free = await seat.holders() in ([], [ctx.ref.name])
            return is_free and await seat.take(ctx.ref.name)

    async def test(cluster: SimulatedCluster) -> None:
        async def visit(number: int, node: str) -> bool:
            await asyncio.sleep(number + random.random() / 2)  # so far apart that only a fault makes them overlap
            return bool(await _retried(cluster.client(node).actor(Visitor, f"visitor-{number}").buy))

        async with cluster.faults():
            tickets = await asyncio.gather(*(visit(number, node) for number, node in enumerate(cluster.names)))
        assert tickets.count(True) == 1

    return Application([system], test)


class _Document:
    def __init__(self) -> None:
        self.lines: list[str] = []
        self.acknowledged: set[str] = set()
        self._highest_token = 0

    async def load(self, token: int) -> list[str]:
        self._check(token)
        return self.lines

    async def save(self, token: int, lines: list[str]) -> None:
        self._check(token)
        self.lines = lines
        self.acknowledged |= set(lines)

    def _check(self, token: int) -> None:
        if token < self._highest_token:
            raise PermissionError("a later holder has used the document")
        self._highest_token = token


def lock_without_fencing(*, is_cured: bool) -> Application:
    """Editors save under a lock without its token, so a frozen holder overwrites later work. The cure passes it."""

    async def test(cluster: SimulatedCluster) -> None:
        document = cluster.outside(_Document(), "document")

        async def edit(node: str) -> None:
            client = cluster.client(node)
            for line in (f"first of {node}", f"second of {node}"):
                with contextlib.suppress(CallError, LockLost, LockTaken, PermissionError):
                    async with client.lock("editing", "document", ttl=5, wait=40) as token:
                        passed = token if is_cured else 0
                        await document.save(passed, [*await document.load(passed), line])
                await asyncio.sleep(1)

        async with cluster.faults():
            await asyncio.gather(
                *(cluster.run(f"{node}.editor", partial(edit, node), on=node) for node in cluster.names)
            )
        assert set(document.lines) == document.acknowledged

    return Application([], test)


MISTAKES: Final = (charged_twice, lost_stock, unknown_as_failed, check_then_act, lock_without_fencing)
