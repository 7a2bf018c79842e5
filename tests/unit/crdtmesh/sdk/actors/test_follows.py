"""How hosts declare projections, and which events their actions receive."""

from __future__ import annotations

import inspect
from dataclasses import dataclass
from typing import Any, NewType

import pytest

from crdtmesh.common.call_metadata import EVENT_METADATA, VALUE_NEEDED
from crdtmesh.edge.adapters.registration import definitions_from
from crdtmesh.runtime.definition import Follow, StateKind, check_definitions
from crdtmesh.runtime.errors import RegistrationRefused
from crdtmesh.sdk import ActorRef, Context, ORSet, Refused, System, action, follows
from crdtmesh.sdk.actors.binding import BindingError
from crdtmesh.sdk.errors import DefinitionError
from crdtmesh.sdk.host.host_session import registration
from crdtmesh.wire.tags import FOLLOWS_TAG


@dataclass
class Put:
    item: str


@dataclass
class Taken:
    item: str


@dataclass
class Paid:
    cents: int


Restocked = NewType("Restocked", Put)


class Sales:
    def __init__(self) -> None:
        self.seen: list[Any] = []

    @follows("cart", from_start=True)
    def changed(self, ctx: Context, event: Put | Taken) -> None:
        self.seen.append(event)

    @follows("cart", "till")
    def paid(self, ctx: Context, event: Paid) -> None:
        self.seen.append(event)

    @follows("till")
    def noted(self, ctx: Context, event: Any) -> None:
        self.seen.append(event)

    @follows("cart")
    def optional(self, ctx: Context, event: Put | None) -> None:
        self.seen.append(event)

    @follows("cart")
    def wrapped(self, ctx: Context, event: Restocked | Taken) -> None:
        self.seen.append(event)


def seen(action_name: str, event: str, value: Any) -> list[Any]:
    """Passes an event with this name to an action of Sales, and returns what the action received."""
    system = System("s")
    system.actor("sales")(Sales)
    context: Context[Any] = Context({}, ref=ActorRef("s", "sales"), action=action_name)
    context.metadata = {f"{EVENT_METADATA}.name": event} if event else {}
    sales, spec = Sales(), system.actors["sales"].actions[action_name]
    spec.call(sales, context, *spec.signature.bind(value))
    return sales.seen


def test_a_projection_declares_its_sources_and_has_a_state_for_its_offsets() -> None:
    system = System("s")
    system.actor("sales")(Sales)
    (found,) = definitions_from(registration(system))
    check_definitions([found])
    expected = {Follow("changed", "cart", from_start=True), Follow("paid", "cart"), Follow("paid", "till")}
    expected |= {Follow("optional", "cart"), Follow("wrapped", "cart")}
    assert {*expected, Follow("noted", "till")} == set(found.follows)
    assert StateKind.OPAQUE is found.state


@pytest.mark.parametrize(
    ("action_name", "event", "value", "expected"),
    [
        ("changed", "Put", {"item": "milk"}, [Put("milk")]),
        ("changed", "Taken", {"item": "milk"}, [Taken("milk")]),
        ("changed", "Paid", {"cents": 3}, []),
        ("paid", "Paid", {"cents": 3}, [Paid(3)]),
        ("paid", "", {"cents": 3}, [Paid(3)]),
        ("optional", "Put", {"item": "milk"}, [Put("milk")]),
        ("wrapped", "Put", {"item": "milk"}, [Put("milk")]),
        ("optional", "", None, [None]),
        ("wrapped", "Taken", {"item": "milk"}, [Taken("milk")]),
        ("noted", "Paid", {"cents": 3}, [{"cents": 3}]),
    ],
)
def test_an_action_takes_the_events_that_its_annotation_names(
    action_name: str, event: str, value: Any, expected: list[Any]
) -> None:
    assert expected == seen(action_name, event, value)


def test_an_event_that_its_class_can_not_read_fails() -> None:
    with pytest.raises(BindingError, match="Paid"):
        seen("paid", "Paid", {"cent": 3})


def test_crdt_state_is_refused_for_a_projection() -> None:
    with pytest.raises(DefinitionError, match="opaque"):
        System("s").actor("sales", state=ORSet)(Sales)


def test_an_action_with_more_parameters_than_the_event_is_refused() -> None:
    class Wide:
        @follows("cart")
        def changed(self, ctx: Context, event: Put, count: int) -> None: ...

    with pytest.raises(DefinitionError, match=r"\(self, ctx, event\)"):
        System("s").actor("wide")(Wide)


@pytest.mark.parametrize("sources", [(), ("",), (3,)])
def test_invalid_sources_are_refused(sources: Any) -> None:
    with pytest.raises(DefinitionError, match="@follows"):
        follows(*sources)


@pytest.mark.parametrize(
    "text", ["nonsense", "[1]", '[["gone", "cart", true]]', '[["count", "", true]]', '[["count", "cart", 1]]', "{}"]
)
def test_unreadable_tag_is_refused(text: str) -> None:
    class Plain:
        @action
        def count(self, ctx: Context) -> None: ...

    system = System("s")
    system.actor("plain", state=dict)(Plain)
    request = registration(system)
    request.actor_system.registry.actors["plain"].metadata.tags[FOLLOWS_TAG] = text
    with pytest.raises(RegistrationRefused, match=FOLLOWS_TAG):
        definitions_from(request)


class WithoutValues:
    @follows("cart")
    def of_a_class(self, ctx: Context, event: Paid) -> str:
        return "called"

    @follows("cart")
    def of_a_number(self, ctx: Context, event: int) -> str:
        return "called"

    @follows("cart")
    def optional(self, ctx: Context, event: int | None) -> str:
        return f"got {event}"

    @follows("cart")
    def optional_class(self, ctx: Context, event: Paid | None) -> str:
        return f"got {event}"

    @follows("cart")
    def with_a_default(self, ctx: Context, event: int = 7) -> str:
        return f"got {event}"

    @follows("cart")
    async def anything(self, ctx: Context, event: Any) -> str:
        return f"got {event}"

    @follows("cart")
    def indexing(self, ctx: Context, event: Any) -> Any:
        return event["cents"]

    @follows("cart")
    async def indexing_later(self, ctx: Context, event: Any) -> Any:
        return event["cents"]


async def result_without_a_value(handler: str, *, is_event: bool = True) -> Any:
    system = System("s")
    system.actor("sales")(WithoutValues)
    context: Context[Any] = Context({}, ref=ActorRef("s", "sales"), action=handler)
    context.metadata = {f"{EVENT_METADATA}.place": "1"} if is_event else {}
    spec = system.actors["sales"].actions[handler]
    result = spec.call(WithoutValues(), context, *spec.signature.read("", b""))
    return await result if inspect.isawaitable(result) else result


@pytest.mark.parametrize(
    ("handler", "expected"),
    [
        ("of_a_class", None),
        ("of_a_number", None),
        ("optional", "got None"),
        ("optional_class", "got None"),
        ("with_a_default", "got 7"),
        ("anything", "got None"),
    ],
)
async def test_event_without_a_value_reaches_only_the_handlers_that_accept_it(handler: str, expected: Any) -> None:
    assert expected == await result_without_a_value(handler)


@pytest.mark.parametrize("handler", ["indexing", "indexing_later"])
async def test_untyped_handler_that_cannot_use_none_refuses_the_event(handler: str) -> None:
    with pytest.raises(Refused) as refused:
        await result_without_a_value(handler)
    assert VALUE_NEEDED == refused.value.reason


async def test_direct_call_of_a_handler_still_needs_its_argument() -> None:
    with pytest.raises(BindingError, match="missing argument"):
        await result_without_a_value("of_a_number", is_event=False)


@pytest.mark.parametrize("action_name", ["optional", "wrapped"])
def test_annotation_with_none_or_a_new_type_ignores_another_class_with_the_same_fields(action_name: str) -> None:
    assert [] == seen(action_name, "ItemAdded", {"item": "milk"})
