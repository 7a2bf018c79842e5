"""Actors whose work fails or waits, for the tests of monitoring."""

from dataclasses import dataclass

from crdtmesh.sdk import Context, System, action, follows

system = System("shop")


@dataclass
class Count:
    items: int = 0


@system.actor("cart", state=Count, history="30d")
class Cart:
    @action
    def put(self, ctx: Context[Count], item: str) -> None:
        ctx.state.items += 1


@system.actor("sales", state=Count)
class Sales:
    @follows("cart")
    def sold(self, ctx: Context[Count], item: str) -> None:
        if item == "poison":
            raise ValueError("no price")


@system.actor("mail")
class Mail:
    @action
    def send(self, ctx: Context) -> None:
        raise ConnectionError("no server")
