"""Carts with an event history, and a projection of all carts."""

from __future__ import annotations

import os
from dataclasses import dataclass, field

from crdtmesh.sdk import Context, System, action, applies, follows

system = System("shop")


@dataclass
class Put:
    item: str


@dataclass
class Goods:
    items: list[str] = field(default_factory=list)


@system.actor("cart", unnamed=True, state=Goods, history="1h")
class Cart:
    @action
    def put(self, ctx: Context[Goods], item: str) -> None:
        ctx.emit(Put(item))

    @applies
    def was_put(self, state: Goods, event: Put) -> None:
        state.items.append(event.item)


@dataclass
class Sold:
    """The sales per cart, and the process id of the node that runs the projection."""

    items: dict[str, list[str]] = field(default_factory=dict)
    node: int = 0


@system.actor("sales", state=Sold)
class Sales:
    @follows("cart")
    def sold(self, ctx: Context[Sold], event: Put) -> None:
        assert ctx.caller is not None
        ctx.state.items.setdefault(ctx.caller.name, []).append(event.item)
        ctx.state.node = os.getppid()

    @action
    def show(self, ctx: Context[Sold]) -> Sold:
        return ctx.state
