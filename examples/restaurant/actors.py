"""A template for each kind of page, the till that closes the day, and the printer.

A page can call only the actions of its own template, with any arguments. So each action checks them, before it writes.
"""

import os
from collections import Counter
from collections.abc import AsyncIterator, Iterable
from typing import Any

from crdtmesh.sdk import Context, MembersMissing, Refused, Retry, System, action

from .printer import device, layout
from .tables import SYSTEM, Closing, Line, closings, dishes, lines

PRINTER_NODE = os.environ.get("PRINTER_NODE", "bar")

system = System(SYSTEM)


@system.actor("waiter", unnamed=True, concurrent=True)
class Waiter:
    """A waiter's phone. Each action may safely run twice with one operation id."""

    @action
    async def menu(self, ctx: Context[None]) -> AsyncIterator[list[dict[str, Any]]]:
        """Yields the dishes on offer."""
        async for rows in dishes(ctx).follow():
            yield [
                {"id": dish.id, "course": dish.course, "name": dish.name, "cents": round(dish.price * 100)}
                for dish in rows
                if dish.price is not None
            ]

    @action
    async def unpaid(self, ctx: Context[None]) -> AsyncIterator[list[Line]]:
        """Yields the open lines of all tables."""
        async for rows in lines(ctx).follow(("bill", "=", ""), ("void", "=", False), order="at"):
            yield rows

    @action
    async def order(self, ctx: Context[None], seat: str, dish: str, note: str = "") -> None:
        """Adds a line at today's price."""
        found = await dishes(ctx).get(dish)
        if found is None or found.price is None:
            raise Refused("not_offered", "That dish is not on the menu")
        if not 0 < len(seat) <= 20 or len(note) > 200:
            raise Refused("bad_order", "A table's name has up to 20 characters, and a note up to 200")
        line = Line(ctx.operation_id, ctx.now, seat, found.name, round(found.price * 100), ctx.actor, note)
        await lines(ctx).insert(line, if_exists="keep")

    @action
    async def void(self, ctx: Context[None], line: str) -> None:
        """Cancels a line. If it is paid at another node meanwhile, the payment counts."""
        found = await lines(ctx).get(line)
        if found is None or found.bill:
            raise Refused("not_open", "Already paid, or not known here yet")
        await lines(ctx).update(line, void=True)

    @action
    async def pay(self, ctx: Context[None], ids: list[str]) -> None:
        """Pays exactly the lines that the waiter has seen, and prints their receipt."""
        bill = ctx.operation_id
        due = await lines(ctx).select(("id", "in", ids), ("bill", "in", ["", bill]), ("void", "=", False), order="at")
        if not due or len(due) != len(ids):
            raise Refused("not_open", "Already paid or cancelled, or not known here yet")
        await lines(ctx).update_many(ids, bill=bill)
        text = layout(f"Table {due[0].seat}, bill {bill[:6]}", ((line.name, line.cents) for line in due))
        ctx.effect("printer", "receipt", {"key": bill, "text": text}, node=PRINTER_NODE, expires="10m")


@system.actor("kitchen", unnamed=True, concurrent=True)
class Kitchen:
    """The display in the kitchen."""

    @action
    async def waiting(self, ctx: Context[None]) -> AsyncIterator[list[Line]]:
        """Yields what is still to be served, the oldest first."""
        results = lines(ctx).follow(("served", "=", False), ("void", "=", False), ("closing", "=", 0), order="at")
        async for rows in results:
            yield rows

    @action
    async def serve(self, ctx: Context[None], line: str) -> None:
        """Takes a line off the display."""
        if await lines(ctx).get(line) is None:
            raise Refused("unknown_line", "That order is not known here yet")
        await lines(ctx).update(line, served=True)


@system.actor("office", unnamed=True, concurrent=True)
class Office:
    """The owner's page."""

    @action
    async def today(self, ctx: Context[None]) -> AsyncIterator[dict[str, Any]]:
        """Yields the takings since the last closing, and the sum of the open lines."""
        async for rows in lines(ctx).follow(("closing", "=", 0)):
            unpaid = sum(line.cents for line in rows if not line.bill and not line.void)
            yield {"by_waiter": _by_waiter(rows), "unpaid": unpaid}

    @action
    async def closings(self, ctx: Context[None]) -> AsyncIterator[list[Closing]]:
        """Yields the last two weeks' closings."""
        async for rows in closings(ctx).follow(order="-id", limit=14):
            yield rows

    @action
    async def close(self, ctx: Context[None]) -> None:
        """Closes the day."""
        await ctx.actor(Till, "till").close()


@system.actor("till", state=dict)
class Till:
    """It has a single writer, so two closings never count the same line."""

    @action
    async def close(self, ctx: Context[dict[str, int]]) -> None:
        """Counts all paid lines. Open lines, and calls that a phone still holds, belong to the next closing."""
        try:
            await ctx.client.sync(timeout=5)
        except MembersMissing as error:
            raise Refused("machine_missing", "A machine is off or unreachable, and may have payments") from error
        # The number advances last, so an interrupted closing is continued with the lines that it has marked.
        number = ctx.state.get("closings", 0) + 1
        # A void line stays unmarked, because another node may be taking a payment for it.
        rows = await lines(ctx).select(("closing", "in", [0, number]), ("bill", "!=", ""))
        if not rows:
            raise Refused("nothing_to_close", "Nothing has been paid since the last closing")
        await lines(ctx).update_many([line.id for line in rows], closing=number)
        takings = _by_waiter(rows)
        await closings(ctx).insert(Closing(number, ctx.now, sum(takings.values()), takings), if_exists="overwrite")
        ctx.state["closings"] = number
        report = {"key": f"closing {number}", "text": layout(f"Closing {number}", takings.items())}
        ctx.effect("printer", "receipt", report, node=PRINTER_NODE, expires="1h")


@system.actor("printer", per_node=True)
class Printer:
    """Only the instance at `PRINTER_NODE` is used."""

    @action(retry=Retry(attempts=20, backoff="2s", on=(OSError,)))
    async def receipt(self, ctx: Context[None], key: str, text: str) -> None:
        """Prints each key once, or twice if the machine crashes while it prints."""
        printed = ctx.client.table(SYSTEM, "printed")
        if await printed.get(key) is None:
            device.write(text)
            await printed.insert({"id": key})


def _by_waiter(rows: Iterable[Line]) -> dict[str, int]:
    cents: Counter[str] = Counter()
    for line in rows:
        if line.bill:
            cents[line.waiter] += line.cents
    return dict(sorted(cents.items()))
