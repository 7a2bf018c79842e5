"""What `test_json_schema` shares with other tests."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Literal

from crdtmesh.sdk import Context, System, action


@dataclass
class Part:
    name: str
    count: int = 1
    notes: list[str] | None = None


system = System("shop")


@system.actor("till")
class Till:
    @action
    def sell(self, ctx: Context[None], part: Part, colour: Literal["red", "blue"] = "red", *, price: float) -> int:
        """Sells a part.

        Further lines are for readers of the code.
        """
        return part.count

    @action
    def close(self, ctx: Context[None]) -> None: ...

    @action
    def note(self, ctx: Context[None], text: str) -> tuple[int, str]:
        return len(text), text

    @action
    def anything(self, ctx: Context[None], value: Any) -> dict[str, set[bool]]:
        return {}

    @action
    def odd(self, ctx: Context[None], number: float = float("nan")) -> float:
        return number
