"""Folding: an actor's own actions that make its state of its events again.

`crdtmesh.rebuild` does so when `@applies` was mended, and leaves the result as the state. `crdtmesh.fold` is called by
the node before old events are cut: a later rebuild begins with the state that they had led to.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import aclosing
from typing import Any, Final

from crdtmesh.common.call_metadata import FOLD_METADATA
from crdtmesh.sdk.actors.applies import Appliers, Emitted, fold
from crdtmesh.sdk.actors.context import Context
from crdtmesh.sdk.actors.opaque import OpaqueType

FOLD_ACTION: Final = "crdtmesh.fold"
REBUILD_ACTION: Final = "crdtmesh.rebuild"


def folding_methods(
    kind: OpaqueType, initial: tuple[str, bytes], appliers: Appliers
) -> Mapping[str, Callable[..., Any]]:
    """The two actions of a class.

    Args:
        kind: of the state.
        initial: the state that an actor begins with, encoded.
        appliers: the method that applies each kind of event.
    """

    async def folded(user: object, ctx: Context[Any], up_to: int) -> tuple[Any, int]:
        """The state after the events up to a place, or after all; and the number of those events."""
        state, count = kind.decode(*initial), 0
        assert ctx.calls is not None
        async with aclosing(ctx.calls.history()) as pages:
            async for page in pages:
                if page.beginning.HasField("state") and not count:
                    state = kind.decode(page.beginning.state.type_url, page.beginning.state.value)
                told = [event for event in page.events if event.name and (not up_to or event.place <= up_to)]
                events = [Emitted(event.name, event.value.type_url, event.value.value) for event in told]
                state, count = fold(user, appliers, state, events), count + len(events)
                if up_to and page.events and page.events[-1].place >= up_to:
                    break
        return state, count

    async def rebuild(self: object, ctx: Context[Any]) -> int:
        """Makes the state of all events that are kept; tells how many there are."""
        if not ctx.operation_id:
            raise ValueError("a rebuild needs an operation id, so that no other turn comes between; see actors rebuild")
        assert ctx.journal is not None
        ctx.state, count = await folded(self, ctx, 0)
        ctx.journal.is_rebuilt = True
        return count

    async def fold_old(self: object, ctx: Context[Any]) -> None:
        """Tells the node the state that the oldest events had led to."""
        assert ctx.journal is not None
        place = int(ctx.metadata.get(FOLD_METADATA, "0"))
        if place:
            state, _ = await folded(self, ctx, place)
            ctx.journal.beginning = place, *kind.encode(state)

    return {FOLD_ACTION: fold_old, REBUILD_ACTION: rebuild}
