"""Write timer of all documents. They write together, since one commit costs a node little less than ten."""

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
"""Between two commits of all documents. A lone writer never waits; among many, 10 ms in the mean."""

_Done: TypeAlias = Callable[[CallFailure | None], None]


class WriteBatcher:
    """Lets documents write at the same moments, and tells each when that is on the disk."""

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
        """Has a document write: in this turn of the loop, or INTERVAL_S after the last ones, with all until then."""
        self._waiting.append(write)
        if len(self._waiting) == 1:
            self._loop.call_at(self._last_s + INTERVAL_S, self._wake_all)

    def update(self, update: Update, done: _Done, *, by: Principal) -> None:
        """Makes a change, at once unless an actor has to finish a turn before.

        Args:
            done: hears that it is on the disk, or why not.
            by: the principal that made the change.
        """
        call = next(self._calls)
        self._writing[call] = done
        if by is not LOCAL:
            self._engine.caller_names.note(self._caller, str(by), call=call)
        self._engine.woken().update(self._caller, call, update)

    def deliver_replies(self, columns: ReplyColumns) -> None:
        """Takes the engine's replies; documents go on when the engine has done its turn."""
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
