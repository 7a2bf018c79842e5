"""Actors whose annotations `test_typescript` translates to TypeScript."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from typing import Any, Literal

from crdtmesh.sdk import Context, ORSet, System, action

system = System("home-affairs")


@dataclass
class Item:
    """Something to buy."""

    name: str
    count: int = 1
    tags: list[str] = field(default_factory=list)


@system.actor("shopping", state=ORSet)
class Shopping:
    """What is missing. */ This is no end of a comment."""

    @action
    def add(self, ctx: Context, item: Item) -> list[str]:
        """Puts it on the list."""
        ctx.state.add(item.name)
        return sorted(ctx.state)

    @action
    def move(
        self, ctx: Context, to: str, how: Literal["fast", "slow"] = "slow", when: float | None = None
    ) -> dict[str, Item]:
        return {}

    @action
    async def follow(self, ctx: Context) -> AsyncIterator[Item]:
        yield Item("milk")


@system.actor("spare part")
class Spare:
    @action
    def put(self, ctx: Context, what: Any = None) -> None:
        """Takes anything."""


@system.actor("Cart", unnamed=True)
class Cart:
    @action
    def total(self, ctx: Context) -> int:
        return 0
