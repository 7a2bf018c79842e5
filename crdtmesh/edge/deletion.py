"""Deletion of actors: finds the entries that belong to an actor, and removes them."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import Final

from crdtmesh.crdts import registry
from crdtmesh.crdts.removals import removal_of
from crdtmesh.edge.unary_calls import PendingCalls
from crdtmesh.engine.engine import Engine
from crdtmesh.engine.ports import CommitLost
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.expiry import NO_EXPIRY_MS
from crdtmesh.replication.update import Update
from crdtmesh.runtime.address import ActorAddress, state_key
from crdtmesh.runtime.definition import OPAQUE_TYPE
from crdtmesh.runtime.durable.projection_gaps import gaps_key
from crdtmesh.runtime.durable.projection_tracks import tracks_key
from crdtmesh.runtime.errors import ErrorCode, Outcome, ShuttingDown
from crdtmesh.runtime.messages import STATE_CHANGED, CallFailure
from crdtmesh.runtime.state.history.offsets import PLACE_TYPE, PLACES_MARK
from crdtmesh.runtime.state.history.reading import EventsLost, entries_of, tail_in
from crdtmesh.runtime.state.history.rows import ROWS_MARK

# How many of a projection's offsets and view rows are removed in one loop iteration and one commit.
_REMOVED_AT_ONCE: Final = 128


class Removal:
    """Deletes actors with all their stored data.

    Args:
        pending: makes the updates, each through the mailbox of its actor.
    """

    def __init__(self, engine: Engine, pending: PendingCalls) -> None:
        self._engine = engine
        self._pending = pending

    async def delete(self, named: ActorAddress) -> bool | CallFailure:
        """Deletes one actor. Returns whether there was anything to remove, or the failure.

        After a failure, some entries may already be removed. Calling again removes the rest.
        """
        actor = self._engine.runtime.instances.resolve(named)
        is_projection = bool(self._engine.runtime.projections.sources.tracks.active(actor))
        found = await self._remove_state(actor, is_projection=is_projection)
        if is_projection and not isinstance(found, CallFailure):
            removed = await self._remove([tracks_key(actor)])
            found = removed if isinstance(removed, CallFailure) else found
        if isinstance(found, CallFailure):
            return found
        try:
            self._engine.runtime.refuse_if_departing()
            # This comes last, so that an instance whose removal failed halfway can still be found by its name.
            found = self._engine.woken().forget(actor) or found
            await self._engine.committed()
        except ShuttingDown as refused:
            return CallFailure(0, refused.code, Outcome.UNKNOWN, str(refused))
        except (ReplicationError, CommitLost) as error:
            return CallFailure(0, ErrorCode.STORAGE_FAILED, Outcome.UNKNOWN, str(error))
        return found

    async def reset_projection(self, actor: ActorAddress) -> CallFailure | None:
        """Deletes a projection's state, offsets, view rows and record of missed events.

        Its subscriptions and timers stay.
        """
        found = await self._remove_state(actor, is_projection=True)
        return found if isinstance(found, CallFailure) else None

    async def _remove_state(self, actor: ActorAddress, *, is_projection: bool) -> bool | CallFailure:
        replica = self._engine.replica
        state = EntryKey(actor.system, state_key(actor), OPAQUE_TYPE)
        if last := tail_in(replica, state).last:  # read before the history is removed
            self._engine.woken().projections.gaps.events_lost(EventsLost(state, last, True))
        # List the offsets and view rows first, because the projection writes new ones as soon as its state is gone.
        obsolete = self._offsets_and_rows(state) if is_projection else []
        # The state is removed after its history, because a retry needs the state to find the history's entries.
        gaps = [] if replica.read(gaps_key(actor)) is None else [gaps_key(actor)]
        found = await self._remove([*entries_of(replica, state), *self._entries(actor), *gaps])
        if isinstance(found, CallFailure):
            return found
        for start in range(0, len(obsolete), _REMOVED_AT_ONCE):
            removals = [self._remove([key]) for key in obsolete[start : start + _REMOVED_AT_ONCE]]
            for result in await asyncio.gather(*removals):
                if isinstance(result, CallFailure):
                    return result
        return found

    async def _remove(self, keys: Iterable[EntryKey]) -> bool | CallFailure:
        """Removes entries one after the other. Returns whether any of them existed, or the first failure."""
        found = False
        for key in keys:
            removal = removal_of(key.type_name)
            if removal is None:
                message = (
                    f"a {key.type_name} can't be removed; its rights can only be spent by the replicas that hold them"
                )
                return CallFailure(0, ErrorCode.INVALID_OPERATION, Outcome.NOT_APPLIED, message)
            # Like any other change, the removal would otherwise renew the lifetime of an instance.
            ttl_ms = NO_EXPIRY_MS if self._engine.replica.lifetimes.last_ttl_of(key) else None
            reply = await self._pending.update(Update(key, (removal,), ttl_ms=ttl_ms))
            if isinstance(reply, CallFailure):
                return reply
            found = found or reply[0] == STATE_CHANGED
        return found

    def _offsets_and_rows(self, state: EntryKey) -> list[EntryKey]:
        replica = self._engine.replica
        return [
            key
            for type_name, mark in ((PLACE_TYPE, PLACES_MARK), (OPAQUE_TYPE, ROWS_MARK))
            for key in replica.companions(EntryKey(state.system, state.key + mark, type_name))
        ]

    def _entries(self, actor: ActorAddress) -> list[EntryKey]:
        """Returns the existing entries under the actor's state key, of any data type."""
        keys = [EntryKey(actor.system, state_key(actor), name) for name in registry.names()]
        return [key for key in keys if self._engine.replica.read(key) is not None]
