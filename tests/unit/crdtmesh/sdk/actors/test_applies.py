"""An event-sourced actor: which events its class accepts, and that only events change its state."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

import pytest

from crdtmesh.sdk import Context, ORSet, System, action, applies
from crdtmesh.sdk.actors.applies import Emitted, Journal, appliers_of, fold
from crdtmesh.sdk.errors import DefinitionError
from crdtmesh.sdk.host.copies.opaque_copy import OpaqueCopy
from crdtmesh.sdk.stored_states.opaque import OpaqueType, StateUnreadable
from crdtmesh.wire import payloads


@dataclass
class Cart:
    items: dict[str, int] = field(default_factory=dict)


@dataclass
class ItemPut:
    item: str


@dataclass
class Emptied:
    pass


class Shopping:
    @action
    def put(self, ctx: Context[Cart], item: str) -> None:
        ctx.emit(ItemPut(item))

    @applies
    def item_put(self, state: Cart, event: ItemPut) -> None:
        state.items[event.item] = state.items.get(event.item, 0) + 1

    @applies
    def emptied(self, state: Cart, event: Emptied) -> Cart:
        return Cart()


def turn() -> tuple[OpaqueCopy, Context[Cart]]:
    """An actor's state, and the context of a turn."""
    kind = OpaqueType(Cart)
    copy = OpaqueCopy(kind, kind.initial())
    context = Context(copy.begin()[0])
    context.journal = Journal(Shopping(), appliers_of(Shopping), copy.spare)
    return copy, context


def end(copy: OpaqueCopy, context: Context[Cart]) -> Any:
    """Ends the turn, and returns the state change that is sent to the node."""
    told = copy.change(context.state, {})
    assert context.journal is not None
    copy.check(context.journal)
    copy.commit()
    return None if told is None else payloads.decode(told.state.type_url, told.state.value)


def test_event_changes_the_state_immediately_through_its_method() -> None:
    copy, context = turn()
    Shopping().put(context, "milk")
    assert Cart({"milk": 1}) == context.state
    assert {"items": {"milk": 1}} == end(copy, context)


def test_a_method_may_give_another_state() -> None:
    _, context = turn()
    context.emit(ItemPut("milk"))
    context.emit(Emptied())
    assert Cart() == context.state


@pytest.mark.parametrize("is_before", [True, False])
def test_change_outside_an_event_method_fails_the_turn(*, is_before: bool) -> None:
    copy, context = turn()
    if is_before:
        context.state.items["bread"] = 1
    context.emit(ItemPut("milk"))
    if not is_before:
        context.state.items["bread"] = 1
    with pytest.raises(TypeError, match="outside of @applies"):
        end(copy, context)


def test_change_without_an_event_fails_the_turn() -> None:
    copy, context = turn()
    context.state.items["bread"] = 1
    with pytest.raises(TypeError, match="outside of @applies"):
        end(copy, context)


def test_an_event_that_no_method_takes_is_refused_by_name() -> None:
    _, context = turn()
    with pytest.raises(TypeError, match="no @applies takes 'Cart'; known: Emptied, ItemPut"):
        context.emit(Cart())


def test_an_event_that_a_newer_class_cannot_read_is_named() -> None:
    old = Emitted("ItemPut", *payloads.encode({"article": "milk"}))
    with pytest.raises(StateUnreadable, match="an event doesn't fit ItemPut"):
        fold(Shopping(), appliers_of(Shopping), Cart(), [old])


def test_emit_is_refused_without_a_history() -> None:
    with pytest.raises(TypeError, match='history="90d"'):
        Context(Cart()).emit(ItemPut("milk"))


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ({"state": ORSet, "history": "90d"}, "crdtmesh watch or crdtmesh state explain"),
        ({"history": "90d"}, "has no state"),
        ({"state": Cart, "history": "soon"}, "length of time"),
        ({"state": Cart, "history": -90}, "history"),
        ({"state": Cart, "history": "90d", "write": "local"}, "one order"),
        ({"state": Cart, "history": "90d", "placement": "available"}, "one order"),
        ({"state": Cart, "history": "90d", "revisions": 2}, "no revisions"),
        ({"state": Cart}, "@applies needs history"),
    ],
)
def test_inconsistent_declaration_is_refused(options: dict[str, Any], words: str) -> None:
    with pytest.raises(DefinitionError, match=words):
        System("shops").actor("cart", **options)(Shopping)


def test_method_without_an_event_type_is_refused() -> None:
    class Wrong:
        @applies
        def put(self, state: Cart, event: str) -> None: ...

    with pytest.raises(DefinitionError, match="protobuf message as its event"):
        appliers_of(Wrong)
