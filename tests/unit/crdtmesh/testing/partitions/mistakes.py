"""Four actors that converge to something that their author did not mean, each with its cure and its invariant."""

from collections import Counter
from typing import Any, NamedTuple

from crdtmesh.sdk import (
    BoundedCounter,
    Context,
    JsonDocument,
    LWWMap,
    LWWRegister,
    ORSet,
    PNCounter,
    PNCounterMap,
    Refused,
    System,
    action,
)

system = System("shop")


@system.actor("counts", state=LWWMap)
class CountInMap:
    @action
    def add(self, ctx: Context[LWWMap[int]], item: str) -> int:
        ctx.state[item] = ctx.state.get(item, 0) + 1
        return ctx.state[item]


@system.actor("counters", state=PNCounterMap)
class CountInCounters:
    @action
    def add(self, ctx: Context[PNCounterMap], item: str) -> None:
        ctx.state.increment(item)


def every_addition_counts(state, calls):
    assert dict(state) == Counter(call.arguments["item"] for call in calls)


@system.actor("checked", state=PNCounter)
class CheckedStock:
    @action
    def deliver(self, ctx: Context[PNCounter], count: int) -> None:
        ctx.state.increment(count)

    @action
    def sell(self, ctx: Context[PNCounter], count: int) -> None:
        if ctx.state.value < count:
            raise Refused("sold_out")
        ctx.state.decrement(count)


@system.actor("stock", state=BoundedCounter, unnamed=True)
class BoundedStock:
    @action
    def deliver(self, ctx: Context[BoundedCounter], count: int) -> None:
        ctx.state.increment(count)

    @action
    def sell(self, ctx: Context[BoundedCounter], count: int) -> None:
        ctx.state.decrement(count)


def nothing_is_oversold(state, calls):
    return state.value >= 0


@system.actor("copied", state=JsonDocument)
class WrittenBack:
    @action
    def set(self, ctx: Context[JsonDocument], field: str, value: int) -> None:
        profile = dict(ctx.state.get("profile", {}))
        profile[field] = value
        ctx.state["profile"] = profile


@system.actor("edited", state=JsonDocument)
class EditedInPlace:
    @action
    def set(self, ctx: Context[JsonDocument], field: str, value: int) -> None:
        ctx.state.setdefault("profile", {})[field] = value


def a_single_change_stays(state, calls):
    """A field that was only ever set at one replica has the last value that it got there."""
    for field in {call.arguments["field"] for call in calls}:
        writes = [call for call in calls if call.arguments["field"] == field]
        if len({call.replica for call in writes}) == 1:
            assert state["profile"][field] == writes[-1].arguments["value"]


@system.actor("list", state=LWWRegister)
class ListInRegister:
    @action
    def tag(self, ctx: Context[LWWRegister[list[str]]], name: str) -> None:
        ctx.state.set([*(ctx.state.value or ()), name])


@system.actor("set", state=ORSet)
class TagsInSet:
    @action
    def tag(self, ctx: Context[ORSet[str]], name: str) -> None:
        ctx.state.add(name)


def no_tag_is_lost(state, calls):
    assert set(state.value or ()) == {call.arguments["name"] for call in calls}


class Mistake(NamedTuple):
    wrong: type
    cured: type
    invariant: Any


MISTAKES = {
    "count in a map": Mistake(CountInMap, CountInCounters, every_addition_counts),
    "check before a decrement": Mistake(CheckedStock, BoundedStock, nothing_is_oversold),
    "object written back": Mistake(WrittenBack, EditedInPlace, a_single_change_stays),
    "list in a register": Mistake(ListInRegister, TagsInSet, no_tag_is_lost),
}
