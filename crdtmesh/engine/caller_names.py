"""Names of callers, to tell people which caller changed an entry: kept beside the calls, since few callers have one."""

from __future__ import annotations

from typing import Final

from crdtmesh.common.call_metadata import CALLER_METADATA
from crdtmesh.runtime.messages import LOCAL_CALLER, CallerId
from crdtmesh.runtime.turns.results import Cause

# The latest ones; each takes some 200 bytes. A client without a connection of its own has a name for each call.
NAMES_MAX: Final = 10_000


class CallerNames:
    """The names of callers that an endpoint knows, also of callers that are gone."""

    def __init__(self) -> None:
        self._names: dict[tuple[CallerId, int], str] = {}

    def note(self, caller: CallerId, name: str, *, call: int = 0) -> None:
        """Takes the name of one call, or of all calls of a caller."""
        if len(self._names) >= NAMES_MAX:
            del self._names[next(iter(self._names))]
        self._names[caller, call] = name

    def of(self, cause: Cause) -> str:
        """The caller of a call: an actor, the node that passed it on, or a client here; empty for the node itself."""
        if cause.extra is not None and cause.extra.caller is not None:
            return str(cause.extra.caller)
        caller = cause.caller
        if caller is None or caller.is_node:
            return ""
        if caller.id is None:
            told = "" if cause.extra is None else cause.extra.metadata.get(CALLER_METADATA, "")
            return told or f"node/{caller.peer}"
        return self._names.get((caller.id, cause.call)) or self._names.get((caller.id, 0), LOCAL_CALLER)
