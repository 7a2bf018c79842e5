"""Save notices: a change is saved when it is on this node's disk, or on as many nodes as the settings require.

If too few nodes confirm a change in time, the node keeps waiting for as long as the editor stays connected. The change
is already stored here and is being replicated, so the editor need not resend it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import NamedTuple

from crdtmesh.edge.documents.participant import RESET, Participant
from crdtmesh.edge.unary_calls import PendingCalls
from crdtmesh.replication.levels import Level
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.update import Update
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import CallFailure


class Change(NamedTuple):
    """An update that is being written to disk.

    Attributes:
        writer: the editor that sent it.
        update: the update, or a part of it; empty if the document already has it.
        whole: the update as the writer sent it; None for every part except the last.
    """

    writer: Participant
    update: bytes
    whole: bytes | None


class Saving:
    """Notifies the writers of one document when their changes are saved.

    Args:
        pending: makes the empty update that waits for other nodes to confirm.
        level: how many nodes must have a change.
        is_here: returns whether a participant is still connected.
    """

    def __init__(
        self, key: EntryKey, pending: PendingCalls, *, level: Level, is_here: Callable[[Participant], bool]
    ) -> None:
        self._key = key
        self._pending = pending
        self._level = level
        self._is_here = is_here
        self._waiting: list[Change] = []
        self._task: asyncio.Task[None] | None = None

    def written(self, changes: list[Change]) -> None:
        """Takes changes that are on this node's disk, and notifies their writers once enough nodes have them."""
        if self._level.is_local:
            _tell(changes)
            return
        self._waiting += changes
        if self._task is None or self._task.done():
            self._task = asyncio.create_task(self._reach())

    def close(self) -> None:
        """Stops waiting for other nodes to confirm changes."""
        if self._task is not None:
            self._task.cancel()
            self._task = None

    async def _reach(self) -> None:
        # An update without operations just waits until enough nodes have the entry's current state.
        update = Update(self._key, (), level=self._level, wants_value=False)
        while self._waiting:
            asked, self._waiting = self._waiting, []
            reply = await self._pending.update(update)
            if not isinstance(reply, CallFailure):
                _tell(asked)
            elif reply.code is ErrorCode.TIMEOUT:
                self._waiting = [change for change in asked if self._is_here(change.writer)] + self._waiting
            else:
                for change in asked:
                    change.writer.close(RESET, f"not saved: {reply.message}")


def _tell(changes: list[Change]) -> None:
    for change in changes:
        if change.whole is not None:
            change.writer.saved(change.whole)
