"""Dataclasses and Pydantic models as the values of CRDTs: in handlers, handles and live copies."""

import copy
import gc
import weakref
from dataclasses import dataclass, field
from datetime import UTC, datetime
from decimal import Decimal

import pytest
from pydantic import BaseModel

from crdtmesh.sdk import CallError, Context, FWWRegister, LWWMap, LWWRegister, MVRegister, System, action, evolves
from crdtmesh.testing import ActorTestKit
from crdtmesh.wire.payloads import PayloadError

NOON = datetime(2030, 1, 1, 12, tzinfo=UTC)


@dataclass
class Product:
    price: Decimal = Decimal("1.50")
    tags: list[str] = field(default_factory=list)
    since: datetime = NOON


class Offer(BaseModel):
    tags: list[str] = []


def running(state, handler=None):
    """Returns a kit whose actor shop/items passes its state to `handler` in the action `run`."""
    system = System("shop")

    @system.actor("items", state=state)
    class Items:
        @action
        def run(self, ctx):
            return handler(ctx.state)

    return ActorTestKit.running(system)


@pytest.mark.parametrize("of", [Product, Offer])
async def test_object_that_is_changed_in_place_is_stored(of):
    async with running(LWWMap[of], lambda state: state.setdefault("tea", of()).tags.append("new")) as kit:
        await kit.invoke("shop", "items", "run")
        await kit.invoke("shop", "items", "run")
        assert {"tea": of(tags=["new", "new"])} == await kit.map("shop", "items", of=of).get()


async def test_turn_preserves_unknown_fields_and_writes_only_the_changed_objects():
    def handler(state):
        state.value["tea"].tags.append("new")
        state.pop("cake").tags.append("gone")

    async with running(LWWMap[Offer], handler) as kit:
        plain = kit.map("shop", "items")
        for key in ("tea", "milk", "cake"):
            await plain.put(key, {"colour": "green"})
        await kit.invoke("shop", "items", "run")
        assert {"tea": {"colour": "green", "tags": ("new",)}, "milk": {"colour": "green"}} == await plain.get()


async def test_object_that_could_not_be_read_back_fails_its_turn_and_is_rolled_back():
    tags = [5, "new"]
    async with running(LWWRegister[Product], lambda state: state.value.tags.append(tags.pop(0))) as kit:
        register = kit.register("shop", "items", of=Product)
        await register.set(Product())
        with pytest.raises(CallError, match="tags"):
            await kit.invoke("shop", "items", "run")
        await kit.invoke("shop", "items", "run")
        assert Product(tags=["new"]) == await register.get()


@pytest.mark.parametrize(
    ("kind", "expected"),
    [(LWWRegister, [None, Product()]), (FWWRegister, [None, Product()]), (MVRegister, [(), (Product(),)])],
)
async def test_register_returns_the_object_of_an_earlier_turn(kind, expected):
    seen = []

    def handler(state):
        seen.append(state.value)
        state.set(Product())

    async with running(kind[Product], handler) as kit:
        await kit.invoke("shop", "items", "run")
        await kit.invoke("shop", "items", "run")
    assert expected == seen


def test_class_of_values_that_only_the_context_names_gets_a_warning():
    class Items:
        @action
        def run(self, ctx: Context[LWWMap[Product]]): ...

    with pytest.warns(UserWarning, match=r"state=LWWMap\[Product\]"):
        System("shop").actor("items", state=LWWMap)(Items)


@pytest.mark.parametrize("value", [Product(tags=None), Offer, 5])
async def test_handle_does_not_store_a_value_that_would_make_its_map_unreadable(value):
    async with running(None) as kit:
        products = kit.map("shop", "products", of=Product)
        with pytest.raises(PayloadError):
            await products.put("tea", value)
        assert {} == await products.get()


@pytest.mark.parametrize(("of", "value"), [(Product, Product(tags=["a"])), (list[Offer], [Offer(tags=["a"])])])
async def test_live_copy_reads_what_a_handle_has_written(of, value):
    async with running(None) as kit:
        assert value == await kit.register("shop", "tea", of=of).set(value)
        async with kit.live("shop", of=of) as copy:
            assert value == copy["tea"]


async def test_sql_parameters_have_the_format_of_stored_fields():
    async with running(Product, lambda state: state.tags.append("new")) as kit:
        await kit.invoke("shop", "items", "run")
        async with kit.live("shop") as copy:
            assert 1 == len(copy.sql("SELECT * FROM items WHERE since <= ?", NOON))
            assert 1 == len(copy.sql("SELECT * FROM items WHERE price = :price", price=Decimal("1.50")))


async def test_dict_is_stored_as_it_is_where_a_class_is_declared():
    fields = {"price": "2.00"}
    async with running(LWWMap[Product], lambda state: state.put("tea", fields)) as kit:
        await kit.invoke("shop", "items", "run")
        await kit.map("shop", "items", of=Product).put("milk", fields)
        assert {"tea": fields, "milk": fields} == await kit.map("shop", "items").get()


@pytest.mark.parametrize("fields", [{"price": "cheap"}, {"tags": [1]}, {"prize": "2.00"}])
async def test_dict_that_does_not_fit_is_refused_and_leaves_the_map_readable(fields):
    async with running(LWWMap[Product], lambda state: state.put("tea", fields)) as kit:
        products = kit.map("shop", "items", of=Product)
        with pytest.raises(CallError, match="Product"):
            await kit.invoke("shop", "items", "run")
        with pytest.raises(PayloadError, match="does not fit Product"):
            await products.put("milk", fields)
        assert {} == await products.get()


async def test_stored_dict_that_does_not_fit_can_be_removed_and_replaced():
    unfit = {"price": "cheap"}
    async with running(None) as kit:
        await kit.set("shop", "all").add(unfit)
        await kit.register("shop", "offer").swap(unfit)
        assert () == await kit.set("shop", "all", of=Product).remove(unfit)
        assert (await kit.register("shop", "offer", of=Product).compare_and_set(unfit, Product())).applied


async def test_event_class_with_an_upcaster_can_be_the_value_of_a_map():
    @evolves(was="Added", upcast=lambda name, stored: {"item": stored["article"]})
    @dataclass
    class Put:
        item: str

    async with running(LWWMap[Put], lambda state: state.setdefault("last", Put("tea")).item) as kit:
        assert ["tea", "tea"] == [await kit.invoke("shop", "items", "run") for _ in range(2)]


GREEN = {"colour": "green", "tags": ("tea",)}
WHITE = {"colour": "white", "tags": ("milk",)}


def swap_copies(state):
    state.update(a=state["a"].model_copy(), b=state["b"].model_copy())
    state.update(a=state["b"], b=state["a"])


def swap_copies_and_copy(state):
    swap_copies(state)
    state["a"] = state["a"].model_copy()


def reset_all_and_pop(state):
    state.update(dict.fromkeys(state.value, Offer()))
    state.pop("a")


def reset_each_and_pop(state):
    empty = Offer()
    for key in "ab":
        if state.value[key] != empty:
            state[key] = empty
    state.pop("a")


def reset_all(state):
    empty = Offer()
    for key in "ab":
        if state.value[key].tags:
            state.put(key, empty)


@pytest.mark.parametrize(
    ("handler", "expected"),
    [
        (lambda state: state.put("c", state.pop("a")), {"b": WHITE, "c": GREEN}),
        (lambda state: state.put("a", state.pop("a")), {"a": GREEN, "b": WHITE}),
        (lambda state: state.update(a=state["b"], b=state["a"]), {"a": WHITE, "b": GREEN}),
        (
            lambda state: state.put("a", state["a"].model_copy()) or state.put("c", state.pop("a")),
            {"b": WHITE, "c": GREEN},
        ),
        (swap_copies, {"a": WHITE, "b": GREEN}),
        (reset_all, {"a": {**GREEN, "tags": ()}, "b": {**WHITE, "tags": ()}}),
        (swap_copies_and_copy, {"a": WHITE, "b": GREEN}),
        (reset_all_and_pop, {"b": {**WHITE, "tags": ()}}),
        (reset_each_and_pop, {"b": {**WHITE, "tags": ()}}),
    ],
    ids=[
        "renamed",
        "put back",
        "swapped",
        "copied and renamed",
        "copied and swapped",
        "reset to one object",
        "swapped and copied",
        "reset and popped",
        "reset, read again and popped",
    ],
)
async def test_unknown_fields_move_with_their_object(handler, expected):
    async with running(LWWMap[Offer], handler) as kit:
        plain = kit.map("shop", "items")
        await plain.put("a", GREEN)
        await plain.put("b", WHITE)
        await kit.invoke("shop", "items", "run")
        assert expected == await plain.get()


@pytest.mark.parametrize(
    ("stored", "handler", "expected"),
    [
        ((GREEN,), lambda state: state.set(state.value[0].model_copy()), GREEN),
        ((GREEN, WHITE), lambda state: state.resolve(lambda offers: offers[1]), WHITE),
        ((GREEN,), lambda state: state.set(Offer()), {"tags": ()}),
    ],
    ids=["copied", "resolved", "not read"],
)
def test_multi_value_register_preserves_the_unknown_fields_that_the_turn_has_read(stored, handler, expected):
    state = MVRegister[Offer]()
    state.load_value(stored)
    handler(state)
    assert [(expected,)] == [each.arguments for each in state.pending]


@dataclass
class Shelf:
    product: Product


@pytest.mark.slow
@pytest.mark.parametrize("unknown", [{}, {"note": "new"}])
@pytest.mark.parametrize("kind", [FWWRegister, MVRegister])
def test_reads_of_a_register_do_not_stay_in_memory(kind, unknown):
    stored = {"product": {"tags": []}} | unknown
    state = kind[Shelf]()
    state.load_value([stored] if kind is MVRegister else stored)
    reads = [weakref.ref((state.value[0] if kind is MVRegister else state.value).product) for _ in range(9)]
    gc.collect()
    assert sum(read() is not None for read in reads) <= 1


def test_held_read_of_concurrent_values_keeps_its_unknown_fields_after_other_reads():
    state = MVRegister[Shelf]()
    state.load_value([{"product": {"note": name}, "owner": name} for name in ("ann", "bob")])
    _, held = state.value
    assert 2 == len(state.value)
    held.product.tags.append("sale")
    state.set(held)
    (stored,) = state.pending[-1].arguments
    assert "bob" == stored["owner"] == stored["product"]["note"]


def test_edit_of_a_copied_register_is_not_recorded():
    state = LWWRegister[Product]()
    state.load_value({"tags": [], "note": "new"})
    assert [] == state.value.tags
    copy.copy(state).value.tags.append("sale")
    assert [] == state.pending
