"""Batches the writes of all documents (group commit), because one commit costs almost as much for one as for ten."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from itertools import count
from typing import Final, TypeAlias

from crdtmesh.edge.access import LOCAL, Principal
from crdtmesh.engine.engine import Engine
from crdtmesh.replication.update import Update
from crdtmesh.runtime.messages import CallFailure, ReplyColumns

INTERVAL_S: Final = 0.02
"""The minimum time between two batches. A lone writer never waits; with many writers the mean wait is 10 ms."""

_Done: TypeAlias = Callable[[CallFailure | None], None]


class WriteBatcher:
    """Lets all documents write at the same moments, and notifies each when its write is on disk."""

    __slots__ = ("_caller", "_calls", "_engine", "_last_s", "_loop", "_waiting", "_writing")

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._loop = asyncio.get_running_loop()
        self._caller = engine.open_caller(self)
        self._calls = count(1)
        self._waiting: list[Callable[[], None]] = []
        self._writing: dict[int, _Done] = {}
        self._last_s = 0.0

    def wake(self, write: Callable[[], None]) -> None:
        """Schedules `write` for the next batch, which starts at once or `INTERVAL_S` after the previous batch."""
        self._waiting.append(write)
        if len(self._waiting) == 1:
            self._loop.call_at(self._last_s + INTERVAL_S, self._wake_all)

    def update(self, update: Update, done: _Done, *, by: Principal) -> None:
        """Applies an update at once, unless an actor must first finish a turn.

        Args:
            done: called with None when the update is on disk, or with the failure.
            by: the principal that made the change.
        """
        call = next(self._calls)
        self._writing[call] = done
        if by is not LOCAL:
            self._engine.caller_names.note(self._caller, str(by), call=call)
        self._engine.woken().update(self._caller, call, update)

    def deliver_replies(self, columns: ReplyColumns) -> None:
        """Takes the engine's replies. The callbacks are deferred until the engine has finished its current pass."""
        self._loop.call_soon(self._tell, columns)

    def _wake_all(self) -> None:
        waiting, self._waiting = self._waiting, []
        self._last_s = self._loop.time()
        for write in waiting:
            write()

    def _tell(self, columns: ReplyColumns) -> None:
        for call in columns.ids:
            self._writing.pop(call)(None)
        for failure in columns.failures:
            self._writing.pop(failure.id)(failure)
