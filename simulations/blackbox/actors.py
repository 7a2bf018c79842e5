"""Actors of black-box clients: one with an opaque state and one with a replicated state, both lists of elements.

Hosts in the simulator and on real nodes offer them.
"""

from typing import Any, Final

from crdtmesh.sdk.actors.context.context import Context
from crdtmesh.sdk.actors.decorators import action
from crdtmesh.sdk.actors.system import System

TALLY: Final = "tally"
"""The template with the opaque state."""

BELL: Final = "bell"
"""The template with the replicated state."""

ELEMENTS: Final = "elements"


class Tally:
    """An append-only list whose results reveal the order of its calls."""

    @action
    def add(self, ctx: Context[Any], element: str) -> int:
        """Appends an element and returns its position."""
        elements = [*ctx.state.get(ELEMENTS, []), element]
        ctx.state[ELEMENTS] = elements
        return len(elements)

    @action
    def show(self, ctx: Context[Any]) -> list[str]:
        """All elements in their order."""
        return list(ctx.state.get(ELEMENTS, []))


class Bell:
    """The target of delayed calls. Its state is a CRDT, so concurrent calls cannot overwrite each other."""

    @action
    def add(self, ctx: Context[Any], element: str) -> None:
        """Adds an element."""
        ctx.state.add(element)

    @action
    def show(self, ctx: Context[Any]) -> list[str]:
        """All elements."""
        return sorted(ctx.state)


def declare(system: System) -> None:
    """Declares the actors on a host."""
    system.actor(TALLY, state=dict, unnamed=True)(Tally)
    system.actor(BELL, state="ORSet", unnamed=True)(Bell)
