"""Actors whose work can stall: by a forward to a name from a message, or by a thread that hangs."""

import time
from pathlib import Path

from crdtmesh.sdk import Context, Refused, Retry, System, action, listens

system = System("shop")


@system.actor("north", state=dict)
class Warehouse:
    @action
    def ship(self, ctx: Context, order: dict) -> None:
        ctx.state.setdefault("shipped", []).append(order["number"])


@system.actor("router")
class Router:
    @listens("orders", in_order=True)
    def route(self, ctx: Context, order: dict) -> None:
        return ctx.forward(order["warehouse"], "ship")

    @listens("checked_orders", in_order=True)
    @action(retry=Retry(attempts=2))
    def check_and_route(self, ctx: Context, order: dict) -> None:
        if order["warehouse"] != "north":
            raise Refused("unknown_warehouse")
        return ctx.forward(order["warehouse"], "ship")


@system.actor("quotes", concurrent=2)
class Quotes:
    @action
    def await_file(self, ctx: Context, path: str) -> None:
        while not Path(path).exists():
            time.sleep(0.1)
