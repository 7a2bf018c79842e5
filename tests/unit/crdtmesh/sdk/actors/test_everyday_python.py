"""Actors that use common Python idioms: decorators, inheritance, shared constants and loosely typed values."""

from __future__ import annotations

import copy
import dataclasses
import functools
from collections.abc import Callable
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Any

import pydantic
import pytest

from crdtmesh.common.call_metadata import JOB_METADATA
from crdtmesh.sdk import Context, System, action, applies, follows, timer
from crdtmesh.sdk.errors import DefinitionError
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.testing import ActorTestKit
from crdtmesh.wire import payloads


@dataclass
class Line:
    item: str
    count: int


@dataclass
class Raised:
    by: int


@dataclass
class Emptied:
    pass


@dataclass
class Cart:
    lines: list[Line] = field(default_factory=list)
    weight: float = 0.0
    total: Decimal = Decimal(0)


class SourcedCart:
    @applies
    def added(self, state: Cart, event: Line) -> None:
        state.lines.append(event)

    @applies
    def raised(self, state: Cart, event: Raised) -> None:
        state.lines[-1].count += event.by

    @applies
    def emptied(self, state: Cart, event: Emptied) -> None:
        state.weight = state.total = sum([])  # an int in a float field and in a Decimal field

    @action
    def add_two(self, ctx: Context[Cart]) -> int:
        ctx.emit(Line("milk", 1))
        ctx.emit(Raised(1))
        return ctx.state.lines[-1].count

    @action
    def empty(self, ctx: Context[Cart]) -> None:
        ctx.emit(Emptied())

    @action
    def size(self, ctx: Context[Cart]) -> int:
        return len(ctx.state.lines)


def only(actor_class: type, **options: Any) -> Any:
    """Returns a proxy for the only actor of a new system."""
    system = System("s")
    system.actor("a", **options)(actor_class)
    return ActorTestKit(system).actor("s", "a")


async def test_event_that_is_stored_in_the_state_is_changed_once_by_a_later_event() -> None:
    assert 2 == await only(SourcedCart, state=Cart, history="1d").add_two()


@pytest.mark.parametrize(("following", "result"), [("size", 0), ("add_two", 2)])
async def test_int_in_a_float_field_does_not_fail_the_next_turn(following: str, result: int) -> None:
    cart = only(SourcedCart, state=Cart, history="1d")
    await cart.empty()
    assert result == await getattr(cart, following)()


async def test_read_after_an_int_in_a_float_field_is_not_recorded_as_a_change() -> None:
    system, seen = System("s"), []

    @system.actor("cart", state=Cart, history="1d")
    class Plain:
        @action
        def weigh(self, ctx: Context[Cart]) -> None:
            ctx.state.weight = 2

        @action
        def read(self, ctx: Context[Cart]) -> None: ...

    @system.actor("audit")
    class Audit:
        @follows("cart")
        def changed(self, ctx: Context, event: Any = None) -> None:
            seen.append(event)

    cart = ActorTestKit(system).actor(Plain, "cart")
    await cart.weigh()
    await cart.read()
    assert 1 == len(seen)


async def test_constant_that_equals_the_state_does_not_become_the_state() -> None:
    empty = Cart()

    class Plain:
        @action
        def clear(self, ctx: Context[Cart]) -> None:
            ctx.state = empty

        @action
        def add(self, ctx: Context[Cart]) -> None:
            ctx.state.lines.append(Line("milk", 1))

    cart = only(Plain, state=Cart)
    await cart.clear()
    await cart.add()
    assert Cart() == empty


def logged(method: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(method)
    def wrapper(*arguments: Any, **named: Any) -> Any:
        return method(*arguments, **named)

    return wrapper


@pytest.mark.parametrize("metadata", [None, {JOB_METADATA: "job-1"}], ids=["call", "job"])
async def test_async_action_under_a_synchronous_decorator_can_call_another_actor(metadata: Any) -> None:
    system = System("s")

    @system.actor("front", "back")
    class Desk:
        @action
        @logged
        async def ask(self, ctx: Context) -> Any:
            return await ctx.actor("s", "back").name()

        @action
        def name(self, ctx: Context) -> str:
            return ctx.actor

    reply = await ActorTestKit(system).call(
        ActorRef("s", "front"), "ask", type_url="", payload=b"", deadline=1e12, metadata=metadata
    )
    assert "back" == payloads.decode(*reply)


async def test_own_name_is_copied_as_a_string() -> None:
    class Named:
        @action
        async def copies(self, ctx: Context) -> list[str]:
            line = Line(ctx.actor, 1)
            made = dataclasses.asdict(line)["item"], copy.deepcopy(line).item
            return [f"{type(each).__name__} {each}" for each in made]

    assert ["str a"] * 2 == await only(Named).copies()


def test_empty_metadata_and_headers_can_be_returned() -> None:
    ctx = Context(None)
    assert [{}, {}] == payloads.decode(*payloads.encode([ctx.metadata, ctx.headers]))


class Part(pydantic.BaseModel):
    count: int = pydantic.Field(0, serialization_alias="itemCount")


class Whole(pydantic.BaseModel):
    part: Part = Part()


async def test_serialization_alias_in_a_nested_model_does_not_lose_its_field() -> None:
    class Counter:
        @action
        def add(self, ctx: Context[Whole]) -> int:
            ctx.state.part.count += 1
            return ctx.state.part.count

    counter = only(Counter, state=Whole)
    assert [1, 2] == [await counter.add(), await counter.add()]


def test_override_that_drops_an_action_is_refused() -> None:
    class Base:
        @timer(every=1)
        def sweep(self, ctx: Context) -> None: ...

        @action
        def ping(self, ctx: Context) -> None: ...

    class Forgetful(Base):
        def sweep(self, ctx: Context) -> None: ...

    class Deliberate(Base):
        sweep = None

    with pytest.raises(DefinitionError, match=r"Forgetful\.sweep overrides an action of Base"):
        System("s").actor("a")(Forgetful)
    System("s").actor("a")(Deliberate)


def test_name_as_the_first_argument_of_action_is_explained() -> None:
    with pytest.raises(DefinitionError, match=r"@action\(name='add'\)"):
        action("add")
