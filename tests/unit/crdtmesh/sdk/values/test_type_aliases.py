"""The aliases of `type` statements work like the types that they name."""

from dataclasses import dataclass, field
from decimal import Decimal
from typing import Annotated, Any, TypeAliasType, TypeVar

import pydantic
import pytest

from crdtmesh.sdk import Context, LWWMap, System, action
from crdtmesh.sdk.values.type_aliases import without_aliases
from crdtmesh.testing import ActorTestKit

T = TypeVar("T")
Money = TypeAliasType("Money", Decimal)
ByName = TypeAliasType("ByName", dict[str, T], type_params=(T,))


@dataclass
class Till:
    takings: ByName[Money | None] = field(default_factory=dict)


State = TypeAliasType("State", Till)


@pytest.mark.parametrize(
    ("annotation", "expected"),
    [(ByName[ByName[Money]], dict[str, dict[str, Decimal]]), (Annotated[list[Money], 1], Annotated[list[Decimal], 1])],
)
def test_aliases_are_expanded_at_any_depth(annotation, expected):
    assert expected == without_aliases(annotation)


async def test_aliases_work_in_states_arguments_results_and_handles():
    system = System("shop")

    @system.actor("till", state=State)
    class Tills:
        @action
        def book(self, ctx: Context[State], amount: Money) -> Money:
            ctx.state.takings["cash"] = ctx.state.takings.get("cash", 0) + amount
            return ctx.state.takings["cash"]

    @system.actor("shops", state=LWWMap[State])
    class Shops:
        @action
        def open(self, ctx: Context[LWWMap[State]], till: State) -> Money:
            ctx.state["a"] = till
            return ctx.state["a"].takings["cash"] * 2

    till = Till({"cash": Decimal("0.10")})
    async with ActorTestKit.running(system) as kit:
        await kit.invoke("shop", "till", "book", "0.10")

        assert Decimal("0.30") == await kit.invoke("shop", "till", "book", "0.20", returns=Money)
        assert Decimal("0.20") == await kit.actor(Shops, "shops").open(till)
        assert {"a": till} == await kit.map("shop", "shops", of=State).get()


def test_state_for_a_unit_test_holds_objects_if_an_alias_names_their_class():
    assert Till() == LWWMap[State]({"a": Till()})["a"]
    assert {"b": 1} == LWWMap[ByName[int]]({"a": {"b": 1}})["a"]


type Table[K, V = int, Row = list[V]] = dict[K, Row]
type Tree = int | list[Tree] | dict[str, Tree]


@pytest.mark.parametrize(
    ("annotation", "expected"),
    [(Table[str], dict[str, list[int]]), (Table[str, Money], dict[str, list[Decimal]]), (ByName, dict[str, Any])],
)
def test_omitted_type_arguments_are_their_defaults(annotation, expected):
    assert expected == without_aliases(annotation)


async def test_model_with_a_recursive_alias_can_be_a_state():
    system = System("shop")

    class Menu(pydantic.BaseModel):
        tree: Tree = 0

    @system.actor("menu", state=Menu)
    class Menus:
        @action
        def nest(self, ctx: Context[Menu]) -> Menu:
            ctx.state.tree = {"a": [ctx.state.tree]}
            return ctx.state

    async with ActorTestKit.running(system) as kit:
        await kit.actor(Menus, "menu").nest()

        assert Menu(tree={"a": [{"a": [0]}]}) == await kit.actor(Menus, "menu").nest()
