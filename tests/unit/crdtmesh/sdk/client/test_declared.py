"""Calling actors by their class gives typed actions, arguments and results, at run time and for mypy."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any, assert_type

import pytest

from crdtmesh.sdk import Client, Context, LWWMap, ORSet, PNCounter, System, action, sync
from crdtmesh.sdk.errors import DefinitionError
from crdtmesh.wire import payloads

shops = System("shops")


@dataclass
class Cart:
    items: dict[str, int] = field(default_factory=dict)


@shops.actor("monday", "friday", state=ORSet)
class Shopping:
    @action
    async def add(self, ctx: Context[ORSet[str]], item: str, count: int = 1) -> list[str]:
        ctx.state.add(f"{count} {item}")
        return sorted(ctx.state)

    @action
    def items(self, ctx: Context[ORSet[str]]) -> list[str]:
        return sorted(ctx.state)

    @action(name="note")
    def remark(self, ctx: Context[ORSet[str]], text: str | None) -> None: ...

    def helper(self) -> None: ...


@shops.actor("cart", unnamed=True, state=Cart)
class ShoppingCart:
    @action
    def put(self, ctx: Context[Cart], item: str, count: int = 1) -> Cart:
        ctx.state.items[item] = count
        return ctx.state


class Calls:
    """Records a client's calls, and returns None for each."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.made: list[Any] = []

        async def invoke(client: Client, *arguments: Any, parent: str, timeout: float | None, returns: Any) -> None:  # noqa: ASYNC109 - as called
            del client, timeout
            self.made.append((*arguments, parent, returns))

        monkeypatch.setattr(Client, "invoke", invoke)


async def test_a_class_knows_its_system_its_template_and_its_answers(monkeypatch: pytest.MonkeyPatch) -> None:
    calls, client = Calls(monkeypatch), Client("127.0.0.1:1")
    monday, mary = client.actor(Shopping, "monday"), client.actor(ShoppingCart, "mary")

    assert_type(await monday.add("milk"), list[str])
    assert_type(await monday.add("milk", count=2), list[str])
    assert_type(await monday.items(), list[str])
    await monday.remark(None)
    assert_type(await mary.put("milk", 2), Cart)

    assert [
        ("shops", "monday", "add", {"item": "milk"}, "", list[str]),
        ("shops", "monday", "add", {"item": "milk", "count": 2}, "", list[str]),
        ("shops", "monday", "items", None, "", list[str]),
        ("shops", "monday", "note", payloads.NULL, "", Any),
        ("shops", "mary", "put", {"item": "milk", "count": 2}, "cart", Cart),
    ] == calls.made


async def test_unknown_action_is_refused_before_anything_is_sent(monkeypatch: pytest.MonkeyPatch) -> None:
    calls, client = Calls(monkeypatch), Client("127.0.0.1:1")
    with pytest.raises(DefinitionError, match="did you mean 'monday'"):
        client.actor(Shopping, "mondy")
    with pytest.raises(AttributeError, match="did you mean 'add'"):
        await client.actor(Shopping, "monday").ad("milk")
    with pytest.raises(AttributeError, match="no action 'helper'"):
        client.actor(Shopping, "monday").helper()
    with pytest.raises(TypeError, match="missing a required argument: 'item'"):
        await client.actor(Shopping, "monday").add()
    assert [] == calls.made


def test_a_class_of_several_systems_is_named_by_its_system() -> None:
    class Both:
        @action
        def run(self, ctx: Context[None]) -> None: ...

    System("north").actor("shop")(System("south").actor("shop")(Both))
    with pytest.raises(DefinitionError, match="2 actors called 'shop'; name the system"):
        Client("127.0.0.1:1").actor(Both, "shop")


def test_an_action_is_still_a_method() -> None:
    ctx = Context(ORSet(["1 tea"]))
    assert ["1 tea"] == assert_type(Shopping().items(ctx), list[str])
    assert ["1 tea"] == Shopping.items(Shopping(), ctx)


def check_types_of_scripts(client: sync.Client) -> None:
    """Never runs. It exists only to be checked by mypy."""
    assert_type(client.actor(Shopping, "monday").add("milk", count=2), list[str])
    assert_type(client.actor(ShoppingCart, "mary").put("milk"), Cart)
    client.actor(Shopping, "monday").add(5)
    client.counter("shops", "milk").increment("5")
    counter: Context[PNCounter] = Context(PNCounter())
    counter.state.increment()


def test_a_map_says_of_what_class_its_values_are() -> None:
    class Prices:
        @action
        def change(self, ctx: Context[LWWMap[int]], item: str, cents: int) -> dict[str, int]:
            ctx.state[item] = assert_type(ctx.state.get(item, 0), Any) + cents
            assert_type(ctx.state[item], int)
            return ctx.state.value

    System("shops").actor("prices", state=LWWMap[int])(Prices)
    assert {"milk": 95} == Prices().change(Context(LWWMap[int]()), "milk", 95)
