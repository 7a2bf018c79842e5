"""A handler changes a value after it has removed or copied it. What the turn reads must be what is stored."""

import copy

import pytest

from crdtmesh.sdk import ORMap, ORSet, PNCounter, RWMap, System, action
from crdtmesh.sdk.live.registry import live_type
from crdtmesh.testing import ActorTestKit


def toggle(value, number):
    value.discard(1)
    value.add(number)


def edit_document(value, number):
    if number == 2:  # the new value lacks the containers that the removed one has
        value["other"] = number
        return
    order = value.setdefault("order", {"lines": [], "address": {}, "draft": True})
    order["lines"].append(number)
    order["address"].update(floor=number)
    order["total"] = number
    if number == 4:
        del order["draft"]


CHANGES = {
    "ORSet": toggle,
    "RWSet": toggle,
    "PNCounter": lambda value, number: value.increment(number),
    "LWWRegister": lambda value, number: value.set(number),
    "MVRegister": lambda value, number: value.set(number),
    "LWWMap": lambda value, number: value.put(f"k{number}", number),
    "PNCounterMap": lambda value, number: value.increment("k", number),
    "ORMultiMap": lambda value, number: value.add_binding("k", number),
    "JsonDocument": edit_document,
    "ORMap": lambda value, number: value["inner", PNCounter].increment(number),
    "Text": lambda value, number: value.insert(0, str(number)),
    "YDocument": lambda value, number: value.text("body").insert(0, str(number)),
}


@pytest.mark.parametrize("name", [name for name in CHANGES if name != "YDocument"])  # no map can hold one
async def test_change_of_a_removed_value_is_stored_and_visible(name):
    system, kind, change = System("shop"), live_type(name), CHANGES[name]

    @system.actor("till", state=ORMap)
    class Till:
        @action
        def fill(self, ctx):
            change(ctx.state["cart", kind], 1)

        @action
        def replace(self, ctx):
            earlier = ctx.state["cart", kind]
            ctx.state.remove("cart")
            change(ctx.state["cart", kind], 2)
            before = ctx.state.value
            change(earlier, 4)
            assert before != ctx.state.value
            return ctx.state.value

        @action
        def read(self, ctx):
            return ctx.state.value

    async with ActorTestKit.running(system) as kit:
        await kit.invoke("shop", "till", "fill")
        seen = await kit.invoke("shop", "till", "replace")
        await kit.stop("shop", "till")
        assert seen == await kit.invoke("shop", "till", "read")


@pytest.mark.parametrize("copied", [copy.copy, copy.deepcopy])
@pytest.mark.parametrize("is_nested", [False, True])
@pytest.mark.parametrize("name", CHANGES)
def test_change_of_a_copy_is_not_recorded(name, is_nested, copied):
    state = ORMap() if is_nested else live_type(name)()
    value = state["cart", live_type(name)] if is_nested else state
    CHANGES[name](value, 1)
    state.commit()
    before = state.value
    trial = copied(value)
    assert value.value == trial.value
    CHANGES[name](trial, 2)
    assert value.value != trial.value
    assert [] == state.pending
    assert before == state.value


@pytest.mark.parametrize("kind", [ORMap, RWMap])
def test_removed_value_keeps_its_content_and_returns_after_a_rollback(kind):
    state = kind()
    cart = state["cart", ORSet]
    cart.add("tea")
    state.commit()
    state.remove("cart")
    assert ["tea"] == list(cart)
    with pytest.raises(KeyError, match="cart"):
        cart.add("milk")
    state["cart", ORSet].add("rum")
    cart.add("milk")
    state.roll_back()
    assert {"cart": {"ORSet": ("tea",)}} == state.value
