"""Warns when an event's handler writes by a nested call.

An event is not open work, so the target keeps the call's id only for the deduplication window, and a later retry of the
event writes again. Only the target can tell a write from a read, so the projection's node marks the call.
"""

from typing import Final

from crdtmesh.common.call_metadata import PROJECTION_METADATA
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.events import EventWriteNested
from crdtmesh.runtime.messages import CallExtra
from crdtmesh.runtime.origins import Origin
from crdtmesh.runtime.registry.kernel import Kernel
from crdtmesh.runtime.registry.records import Turn
from crdtmesh.runtime.turns.replays import nested_route

# Any client can send the mark. These limits exceed the projections of a mesh, and the length of their addresses.
_REPORTED_MAX: Final = 1_024
_MARK_CHARS_MAX: Final = 1_024


def marked(extra: CallExtra, waiting: Turn) -> CallExtra:
    """Returns the optional fields of a nested call of the turn `waiting`, with the mark if an event waits for it."""
    projection = f"{waiting.actor.system}/{waiting.actor.name}" if waiting.origin is Origin.EVENT else _mark_of(waiting)
    return extra._replace(metadata={**extra.metadata, PROJECTION_METADATA: projection}) if projection else extra


def _mark_of(turn: Turn) -> str:
    # The mark counts only for a nested call or its route, and not for an effect that was given a copy of it.
    if PROJECTION_METADATA not in turn.metadata or (turn.nested or nested_route(turn)) is None:
        return ""
    return turn.metadata[PROJECTION_METADATA][:_MARK_CHARS_MAX]


class EventWriteAdvice:
    """Reports each projection once."""

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel
        self._reported: set[str] = set()

    def applied(self, turn: Turn) -> None:
        """Handles a turn with an operation id whose result was applied."""
        projection = _mark_of(turn) if turn.has_written else ""
        if not projection or projection in self._reported or len(self._reported) >= _REPORTED_MAX:
            return
        self._reported.add(projection)
        system, _, name = projection.partition("/")
        message = (
            "use ctx.effect(..., keep=True) to write from an event's handler, because a retry after ten minutes "
            f"applies a nested call again: {turn.action[:64]!r} of {turn.actor}"
        )
        self._kernel.emit(EventWriteNested(ActorAddress(system, name), message))
