"""The restaurant's data. Every node can read and write it, also while it reaches no other."""

from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal
from typing import Any

from crdtmesh.sdk import Awaited, Context, Table

SYSTEM = "restaurant"


@dataclass
class Dish:
    """A row of the menu's spreadsheet. A dish without a price is not offered."""

    id: str
    course: str
    name: str
    price: Decimal | None


@dataclass
class Line:
    """One ordered dish. All totals are sums of lines, so money counts once, whichever nodes have handled it.

    A line is never deleted, because a retry of its order would bring it back.
    """

    id: str  # the operation id of its order
    at: datetime
    seat: str
    name: str
    cents: int
    waiter: str
    note: str = ""
    served: bool = False
    void: bool = False
    bill: str = ""  # the operation id of its payment
    closing: int = 0  # the number of the closing that has counted it


@dataclass
class Closing:
    """The takings of one day, in cents."""

    id: int
    at: datetime
    cents: int
    by_waiter: dict[str, int]


def dishes(ctx: Context[Any]) -> Table[Awaited, Dish]:
    return ctx.client.table(SYSTEM, "menu", of=Dish)


def lines(ctx: Context[Any]) -> Table[Awaited, Line]:
    return ctx.client.table(SYSTEM, "lines", of=Line)


def closings(ctx: Context[Any]) -> Table[Awaited, Closing]:
    return ctx.client.table(SYSTEM, "closings", of=Closing)
