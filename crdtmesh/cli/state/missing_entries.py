"""Creates a missing entry from a backup without replacing a concurrent write, and continues after an interruption.

A large entry takes several updates. Until the last one, a marker counts those that are written. So the next run can
tell a partial entry from one whose writers have removed something, and repeats at most one update.
"""

from collections.abc import Callable, Sequence
from enum import Enum, auto
from functools import cached_property
from hashlib import sha256
from typing import Any, Final

from crdtmesh.cli.state.restore_plans import filling_updates, if_missing, plain_updates
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.sdk.state import StateClient

MARKER_SYSTEM: Final = "crdtmesh-restore"
"""The markers have their own system, so that no list, watch or query of an application shows them."""


class Creation(Enum):
    """What was done with an entry."""

    EXISTS = auto()  # it is left as it is
    CREATED = auto()
    UNCONDITIONAL = auto()  # it was created by writes that may have replaced concurrent ones
    PARTIAL = auto()  # an interrupted run has left a part of it, which this run cannot complete


class MissingEntry:
    """Writes one entry.

    Args:
        operations: they give an empty entry its saved value.
        level: the consistency level of reads and writes.
        ttl_s: returns the TTL for a write that starts now.
    """

    def __init__(
        self,
        state: StateClient,
        key: EntryKey,
        operations: Sequence[Operation],
        level: str,
        ttl_s: Callable[[], float | None],
    ) -> None:
        self._state = state
        self._key = key
        self._level = level
        self._ttl_s = ttl_s
        self._plain = plain_updates(operations)
        self._filling = filling_updates(key.type_name, operations) or []
        self._is_large = max(len(self._plain), len(self._filling)) > 1
        self._marker = EntryKey(MARKER_SYSTEM, _digest(tuple(key)), "LWWRegister")

    async def create(self) -> Creation:
        """Creates an entry that was missing when it was read."""
        creation = await self._create()
        await self.remove_marker()
        return creation

    async def resume(self, *, is_dry_run: bool) -> Creation:
        """Completes an existing entry if an interrupted run has left a part of it."""
        marker = await self._state.get(*self._marker, read=self._level) if self._is_large else None
        if marker is None:
            return Creation.EXISTS
        progress: Any = marker.value
        if progress["updates"] != self._identity:
            return Creation.PARTIAL
        if not is_dry_run:
            await self._fill_from(progress["written"])
            await self.remove_marker()
        return Creation.CREATED

    async def remove_marker(self) -> None:
        """Records that nothing is left to complete."""
        if self._is_large:
            await self._state.delete(*self._marker, write=self._level)

    @cached_property
    def _identity(self) -> str:
        """Binds the marker to the backup's content, and to how this version splits it."""
        return _digest(self._filling)

    async def _create(self) -> Creation:
        first, *rest = self._filling or self._plain
        await self._mark(self._identity if self._filling else "")
        if not await self._write(if_missing(first)):
            return Creation.EXISTS
        if not self._filling:
            await self._write_all(rest)
            return Creation.UNCONDITIONAL
        await self._fill_from(1)
        return Creation.CREATED

    async def _fill_from(self, start: int) -> None:
        for written in range(start, len(self._filling)):
            await self._mark(self._identity, written)
            await self._write(self._filling[written])

    async def _write_all(self, updates: list[list[Operation]]) -> None:
        await self._mark("")  # no run may continue, because these updates cannot be repeated
        for update in updates:
            await self._write(update)

    async def _mark(self, identity: str, written: int = 0) -> None:
        if self._is_large:
            progress = Operation("set", ({"updates": identity, "written": written},))
            await self._state.update(*self._marker, progress, write=self._level, ttl=0)

    async def _write(self, update: list[Operation]) -> bool:
        is_changed, _ = await self._state.update(
            *self._key, update, write=self._level, ttl=self._ttl_s(), without_value=True
        )
        return is_changed


def _digest(value: object) -> str:
    return sha256(ascii(value).encode()).hexdigest()
