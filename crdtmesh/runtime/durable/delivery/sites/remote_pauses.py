"""The sending side of a pause in another mesh: a circuit breaker that keeps the order of the calls.

The oldest call that is refused as paused becomes the pause's *probe*, and only it is retried. The other calls that the
pause covers stay in this mesh, as under a local pause. Once the probe gets another response, they follow it in order.

Everything here is in memory. A node that has forgotten a pause learns it again from its next call.
"""

from typing import NamedTuple

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress, declared_as
from crdtmesh.runtime.durable.tasks.task import ScheduledCall, time_of
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.runtime.turns.replies.site_pauses import extent_in


class _Scope(NamedTuple):
    """The calls that a pause covers. A template stands for all its instances, and an empty action for all actions."""

    actor: ActorAddress
    action: str


class RemotePauses:
    """The pauses that other meshes have reported. Each lasts no longer than its probe is stored."""

    def __init__(self) -> None:
        # Each is the inverse of the other.
        self._probes: dict[_Scope, EntryKey] = {}
        self._scopes: dict[EntryKey, _Scope] = {}

    def holds(self, call: ScheduledCall) -> bool:
        """Whether a call must wait for the probe of a pause."""
        if not self._probes or self.is_probe(call.key):
            return False
        actors = call.actor, declared_as(call.actor)
        return any(_Scope(actor, action) in self._probes for actor in actors for action in ("", call.action))

    def is_probe(self, key: EntryKey) -> bool:
        """Whether a call is retried to find out if a pause has ended."""
        return key in self._scopes

    def ended(self, call: ScheduledCall, failure: CallFailure | None) -> bool:
        """Handles the end of an attempt. Returns True if a pause has ended, or covers other calls than before."""
        extent = None if failure is None else extent_in(failure)
        if extent is None:
            is_unreachable = failure is not None and failure.code in (ErrorCode.NO_HOST, ErrorCode.PEER_LOST)
            return not is_unreachable and self.forget(call.key)
        actor = declared_as(call.actor) if extent.all_instances else call.actor
        scope = _Scope(actor, "" if extent.all_actions else call.action)
        has_changed = self._scopes.get(call.key) != scope and self.forget(call.key)
        # The calls that a host gives back are older than those from the mailbox, but are refused later.
        probe = self._probes.get(scope, call.key)
        self._scopes.pop(probe, None)
        oldest = min(probe, call.key, key=lambda key: (time_of(key), key))
        self._probes[scope] = oldest
        self._scopes[oldest] = scope
        return has_changed

    def forget(self, key: EntryKey) -> bool:
        """Forgets the pause whose probe a call is. Returns False if it is not a probe."""
        scope = self._scopes.pop(key, None)
        if scope is not None:
            del self._probes[scope]
        return scope is not None

    def clear(self) -> None:
        """Forgets all pauses, because their probes may be unable to start while other calls can."""
        self._scopes.clear()
        self._probes.clear()
