"""The actors of the benchmark `footprint`. The two collections have the actions that `shared_actors.Rotation` calls."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from benchmarks.shared_actors import SYSTEM_NAME, Collection, Product
from crdtmesh.sdk import Context, JsonDocument, PNCounter, System, action

system = System(SYSTEM_NAME)


@system.actor("worker")
class Worker:
    """Runs the jobs."""

    @action
    async def echo(self, ctx: Context, text: str) -> str:
        """Returns its argument."""
        del ctx
        return text


@system.actor("visits", state=PNCounter)
class Visits:
    """A counter."""

    @action
    def add(self, ctx: Context[PNCounter]) -> None:
        """Adds one."""
        ctx.state.increment()


@system.actor("list", unnamed=True, state=JsonDocument)
class Order(Collection):
    """A document with one list. A key's digits are the index of its line."""

    def write(self, state: Any, key: str, cents: int) -> None:
        """Changes a field of a line, or appends the line."""
        if "lines" not in state:
            state["lines"] = []
        index = int("".join(filter(str.isdigit, key)))
        if index < len(state["lines"]):
            state["lines"][index]["cents"] = cents
        else:
            state["lines"].append({"name": key, "cents": cents})

    @action
    def size(self, ctx: Context[Any]) -> int:
        """Counts the lines."""
        return len(ctx.state.get("lines", ()))


@dataclass
class Products:
    """A single-writer state."""

    items: dict[str, Product] = field(default_factory=dict)


@system.actor("records", unnamed=True, state=Products)
class Records(Collection):
    """A single-writer state with a record for each key."""

    def write(self, state: Any, key: str, cents: int) -> None:
        """Replaces a record."""
        state.items[key] = Product(key, cents)

    @action
    def size(self, ctx: Context[Any]) -> int:
        """Counts the records."""
        return len(ctx.state.items)
