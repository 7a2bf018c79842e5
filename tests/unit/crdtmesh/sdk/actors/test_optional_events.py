"""A projection takes `Put | None`. It must not count the source's `Taken` events as `Put`."""

from dataclasses import dataclass

from crdtmesh.sdk import Context, System, action, applies, follows
from crdtmesh.testing import ActorTestKit

system = System("shop")


@dataclass
class Put:
    count: int = 0


@dataclass
class Taken:
    count: int = 0


@dataclass
class Movement:
    count: int = 0


@system.actor("shelf", unnamed=True, state=dict, history="9d")
class Shelf:
    @action
    def work(self, ctx: Context) -> None:
        ctx.emit(Put(5))
        ctx.emit(Taken(2))

    @applies
    def put(self, state: dict, event: Put) -> None:
        state["put"] = event.count

    @applies
    def taken(self, state: dict, event: Taken) -> None:
        state["taken"] = event.count


@system.actor("totals", state=dict)
class Totals:
    @follows("shelf", from_start=True)
    def delivered(self, ctx: Context, event: Put | None) -> None:
        ctx.state["delivered"] = ctx.state.get("delivered", 0) + event.count


@system.actor("moves", state=dict)
class Moves:
    @follows("shelf", from_start=True)
    def moved(self, ctx: Context, event: Movement | None) -> None:
        ctx.state["moved"] = ctx.state.get("moved", 0) + event.count


async def test_class_of_the_source_selects_events_and_another_class_reads_all():
    async with ActorTestKit.running(system) as kit:
        await kit.invoke("shop", "tea", "work", parent="shelf")
        assert {"delivered": 5} == await kit.invoke("shop", "totals", "get")
        assert {"moved": 7} == await kit.invoke("shop", "moves", "get")
