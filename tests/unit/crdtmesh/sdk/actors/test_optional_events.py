"""A projection selects events by the name of their class, and `status` reports a class that its source lacks."""

from dataclasses import dataclass, make_dataclass

import pytest

from crdtmesh.sdk import Context, System, action, applies, follows
from crdtmesh.testing import ActorTestKit, simulated

system = System("shop")


@dataclass
class Change:
    count: int = 0


@dataclass
class Put(Change): ...


@dataclass
class Taken:
    count: int = 0


@dataclass
class Movement:
    count: int = 0


OwnPut = make_dataclass("Put", [("count", int)])  # as another program declares it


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
    def delivered(self, ctx: Context, event: OwnPut | None) -> None:
        ctx.state["delivered"] = ctx.state.get("delivered", 0) + event.count


@system.actor("moves", state=dict)
class Moves:
    @follows("shelf", from_start=True)
    def moved(self, ctx: Context, event: Movement | None) -> None:
        ctx.state["moved"] = ctx.state.get("moved", 0) + event.count


@system.actor("changes", state=dict)
class Changes:
    @follows("shelf", from_start=True)
    def changed(self, ctx: Context, event: Change) -> None:
        ctx.state["changed"] = event.count

    @follows("shelf", from_start=True)
    def counted(self, ctx: Context, event: dict) -> None:
        ctx.state["all"] = ctx.state.get("all", 0) + event["count"]


async def test_class_selects_events_by_its_name_and_dict_reads_all():
    async with ActorTestKit.running(system) as kit:
        await kit.invoke("shop", "tea", "work", parent="shelf")
        assert {"delivered": 5} == await kit.invoke("shop", "totals", "get")
        assert {} == await kit.invoke("shop", "moves", "get")
        assert {"changed": 5, "all": 7} == await kit.invoke("shop", "changes", "get")


@pytest.mark.slow
@simulated(system, seeds=1, count=1)
async def test_status_names_only_the_handler_whose_class_the_source_lacks(cluster):
    await cluster.client().invoke("shop", "tea", "work", parent="shelf")
    await cluster.advance(5)
    (warning,) = [each for each in (await cluster.client().status()).warnings if "projection" in each]
    assert warning.startswith("'moved' of the projection 'shop/moves' gets no events, because it takes Movement, ")
    assert "'shelf' has only Put, Taken" in warning
