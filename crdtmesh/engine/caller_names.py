"""Records the names of authenticated callers, so that an entry's change history can show who made a change.

The names are kept here instead of in each call, because few callers have a name.
"""

from __future__ import annotations

from typing import Final

from crdtmesh.common.call_metadata import CALLER_METADATA
from crdtmesh.runtime.messages import LOCAL_CALLER, CallerId
from crdtmesh.runtime.turns.writes.results import Cause

# Limit on the authenticated client names that are remembered, at about 200 bytes each. The oldest is dropped first. A
# name is recorded once for a client with its own connection, and otherwise once per call. The two kinds are limited
# separately, so that many calls do not displace the name of an open connection.
NAMES_MAX: Final = 10_000


class CallerNames:
    """Remembers the names under which clients authenticated, so that an entry's history can show who changed it."""

    def __init__(self) -> None:
        self._of_callers: dict[tuple[CallerId, int], str] = {}
        self._of_calls: dict[tuple[CallerId, int], str] = {}

    def note(self, caller: CallerId, name: str, *, call: int = 0) -> None:
        """Records a client's authenticated name for one call, or for all calls of the caller if `call` is 0."""
        names = self._of_calls if call else self._of_callers
        if len(names) >= NAMES_MAX:
            del names[next(iter(names))]
        names[caller, call] = name

    def of(self, cause: Cause) -> str:
        """Returns who made a call: an actor, a forwarding node, or a client. Empty if this node made the call."""
        if cause.extra is not None and cause.extra.caller is not None:
            return str(cause.extra.caller)
        caller = cause.caller
        if caller is None or caller.is_node:
            return ""
        if caller.id is None:
            forwarded = "" if cause.extra is None else cause.extra.metadata.get(CALLER_METADATA, "")
            return forwarded or f"node/{caller.peer}"
        return self._of_calls.get((caller.id, cause.call)) or self._of_callers.get((caller.id, 0), LOCAL_CALLER)
