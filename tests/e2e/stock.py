"""A source with an evolved event, and a projection whose states are the rows of views."""

from dataclasses import dataclass
from typing import Any

from crdtmesh.sdk import Context, System, action, applies, evolves, follows

system = System("depot")


@evolves(was="Counted")
@dataclass
class Stocked:
    sku: str
    count: int


@system.actor("shelf", state=dict, history="90d")
class Shelf:
    @action
    def put(self, ctx: Context[Any], sku: str, count: int) -> None:
        ctx.emit(Stocked(sku, count))

    @applies
    def stocked(self, state: dict[str, int], event: Stocked) -> None:
        state[event.sku] = event.count


@system.actor("StockList", state=dict)
class StockList:
    @follows("shelf", from_start=True)
    def note(self, ctx: Context[Any], event: Stocked) -> None:
        if event.count < 0:
            raise ValueError("a negative count")
        ctx.state = {"sku": event.sku, "count": event.count}
