"""Deletion of actors: finds the entries that belong to an actor, and removes them."""

from __future__ import annotations

from crdtmesh.crdts import registry
from crdtmesh.crdts.removals import removal_of
from crdtmesh.edge.unary_calls import PendingCalls
from crdtmesh.engine.engine import Engine
from crdtmesh.engine.ports import CommitLost
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.update import Update
from crdtmesh.runtime.address import ActorAddress, state_key
from crdtmesh.runtime.definition import OPAQUE_TYPE
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import STATE_CHANGED, CallFailure
from crdtmesh.runtime.state.history.reading import entries_of


class Removal:
    """Removes actors with all that is kept of them.

    Args:
        pending: makes the updates, each in the queue of its actor.
    """

    def __init__(self, engine: Engine, pending: PendingCalls) -> None:
        self._engine = engine
        self._pending = pending

    async def delete(self, named: ActorAddress) -> bool | CallFailure:
        """Deletes one actor; whether there was something to remove, or the failure.

        After a failure some of its entries may be removed: calling again removes the rest.
        """
        actor = self._engine.runtime.instances.resolve(named)
        found = False
        # The state comes last: it names the entries of its history, also for a new call after a failure.
        state = EntryKey(actor.system, state_key(actor), OPAQUE_TYPE)
        for key in [*entries_of(self._engine.replica, state), *self._entries(actor)]:
            removal = removal_of(key.type_name)
            if removal is None:
                message = f"a {key.type_name} can't be removed; its rights are spent where they are"
                return CallFailure(0, ErrorCode.INVALID_OPERATION, Outcome.NOT_APPLIED, message)
            reply = await self._pending.update(Update(key, (removal,)))
            if isinstance(reply, CallFailure):
                return reply
            found = found or reply[0] == STATE_CHANGED
        try:
            # Last, so that an instance whose removal failed half way is still found by its name.
            found = self._engine.woken().forget(actor) or found
            await self._engine.committed()
        except (ReplicationError, CommitLost) as error:
            return CallFailure(0, ErrorCode.STORAGE_FAILED, Outcome.UNKNOWN, str(error))
        return found

    def _entries(self, actor: ActorAddress) -> list[EntryKey]:
        """The entries of the state, of any type, including those that were put aside."""
        keys = [EntryKey(actor.system, state_key(actor), name) for name in registry.names()]
        return [key for key in keys if self._engine.replica.read(key) is not None]
