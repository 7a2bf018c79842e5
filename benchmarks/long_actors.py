"""Actors with large states, one per data type. The actor and its state's key are named after the type."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from crdtmesh.sdk import Context, JsonDocument, LWWRegister, ORMap, ORSet, System, YDocument, action
from crdtmesh.sdk.live.base import LiveState

SYSTEM: Final = "holds"

CHANGES: Final[dict[type[LiveState], Callable[[Any, str], None]]] = {
    ORSet: lambda state, text: state.add(text),
    ORMap: lambda state, text: state[text, LWWRegister].set(text),
    JsonDocument: lambda state, text: state.update({text: text}),
    YDocument: lambda state, text: state.text("text").insert(0, text),
}
"""How an actor puts a text into its state."""

ACTORS: Final = tuple(kind.type_name for kind in CHANGES)

system: Final = System(SYSTEM)


def _declare(kind: type[LiveState], change: Callable[[Any, str], None]) -> None:
    @system.actor(kind.type_name, state=kind)
    class Long:
        @action
        def put(self, ctx: Context[Any], mark: str, count: int) -> int:
            """Puts `count` texts into the state."""
            for number in range(count):
                change(ctx.state, f"{mark} {number}")
            return count


for _kind, _change in CHANGES.items():
    _declare(_kind, _change)
