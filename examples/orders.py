"""An order that goes through several actors: a check, a forward, a pipe and a durable call.

    crdtmesh up --system orders --actors examples.orders:system
    crdtmesh invoke orders/desk order '{"item": "tea", "count": 3}'
    crdtmesh invoke orders/ledger sum

The client calls the desk and receives the till's result. Desk, store and till may run on different nodes.
"""

from dataclasses import dataclass
from typing import Any

from crdtmesh.sdk import Context, PNCounter, Refused, System, action

CENTS = {"tea": 350, "coffee": 420}

system = System("orders")


@dataclass
class Order:
    """What is ordered."""

    item: str
    count: int = 1


@dataclass
class Parcel:
    """What the store has packed."""

    order: Order
    cents: int


@system.actor("desk")
class Desk:
    """Where orders come in."""

    @action
    def order(self, ctx: Context, order: Order) -> Any:
        """Rejects unknown items, and forwards other orders unchanged to the store."""
        if order.item not in CENTS:
            raise Refused("unknown_item", f"no {order.item} here")
        return ctx.forward("store", "pack")


@system.actor("store")
class Store:
    """Packs orders."""

    @action
    def pack(self, ctx: Context, order: Order) -> Parcel:
        """Pipes the parcel to the till, whose result goes to the original caller."""
        return ctx.pipe("till", "charge", Parcel(order, CENTS[order.item] * order.count))


@system.actor("till")
class Till:
    """Writes bills."""

    @action
    def charge(self, ctx: Context, parcel: Parcel) -> str:
        """Returns the bill, and reports the amount to the ledger with a durable call, which survives a crash."""
        ctx.effect("ledger", "add", parcel.cents, keep=True)
        return f"{parcel.order.count} x {parcel.order.item}: {parcel.cents} cents"


@system.actor("ledger", state=PNCounter)
class Ledger:
    """A running total that every node can add to, even during a partition.

    It is a statistic, because a CRDT can count a call twice if a node fails while it runs. For exact books, use
    single-writer state, as the ledger of `examples.shop` does.
    """

    @action
    def add(self, ctx: Context[PNCounter], cents: int) -> None:
        """Adds the amount of a bill."""
        ctx.state.increment(cents)

    @action
    def sum(self, ctx: Context[PNCounter]) -> int:
        """Returns the total in cents."""
        return ctx.state.value
