"""Writes an entry of a backup through a client, so that limits, access rules and actors' mailboxes apply as usual."""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final, Literal, NamedTuple

from crdtmesh.cli.state import once
from crdtmesh.common.entry_keys import split_entry_key
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import CrdtError
from crdtmesh.crdts.reverting import is_same, revert, revert_two_phase_set
from crdtmesh.node.data.backup_entries import SavedEntry
from crdtmesh.replication.agreement.registers import REGISTER_TYPE
from crdtmesh.replication.options import OPERATIONS_PER_UPDATE_MAX
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.sdk.client.client import Client
from crdtmesh.sdk.entries.read_values import readable
from crdtmesh.sdk.errors import CallError
from crdtmesh.sdk.handles import locks
from crdtmesh.sdk.state import StateEntry

UPDATE_BYTES: Final = 1 << 20
"""The operations of an entry are split into updates of about this size, which is well below a request's limit."""

_TTL_S_MIN: Final = 0.001  # 0 would mean that the entry never expires


class Result(NamedTuple):
    """What was done with an entry, or what a dry run would do."""

    key: EntryKey
    action: Literal["created", "changed", "unchanged", "skipped", "failed"]
    reason: str = ""


@dataclass(frozen=True, slots=True)
class Restorer:
    """Restores entries through a client, which reads and writes at the consistency level `level`."""

    client: Client
    level: str
    only_missing: bool
    is_dry_run: bool

    async def restore(self, saved: SavedEntry) -> Result:
        """Gives an entry its saved value. Raises `CallError` if the read fails, or a write's outcome is unknown."""
        key = saved.key
        if saved.is_projection:
            return Result(key, "skipped", "a projection follows its sources; use crdtmesh actors rebuild")
        if saved.has_ballot and key.key.startswith((locks.KEY_PREFIX, once.KEY_PREFIX)):
            return Result(key, "skipped", "an earlier holder must not replace the current holder")
        live = await self.client.state.get(*key, read=self.level)
        if live is not None and self.only_missing:
            return Result(key, "unchanged")
        try:
            operations = _operations(saved, live)
            if not operations:
                return Result(key, "unchanged")
            if not self.is_dry_run:
                await self._write(saved, live, operations)
        except (CallError, CrdtError) as error:
            if isinstance(error, CallError) and error.outcome != "not_applied":
                raise
            return Result(key, "failed", str(error))
        return Result(key, "created" if live is None else "changed")

    async def _write(self, saved: SavedEntry, live: StateEntry | None, operations: Sequence[Operation]) -> None:
        key, state, ttl_s = saved.key, self.client.state, _ttl_s(saved, live)
        if saved.has_ballot:  # a plain write would lose to any value that has a ballot
            await state.swap(key.system, key.key, saved.value, ttl=ttl_s)
        else:
            for update in _updates(operations):
                await state.update(*key, update, write=self.level, ttl=ttl_s, without_value=True)
        if saved.is_spawned and live is None:
            name, parent = split_entry_key(key.key)
            await self.client.spawn(key.system, name, parent=parent)


def _operations(saved: SavedEntry, live: StateEntry | None) -> list[Operation]:
    type_name, current = saved.key.type_name, None if live is None else live.value
    if type_name == "TwoPhaseSet":
        return revert_two_phase_set(current, saved.value, saved.store)
    if type_name == REGISTER_TYPE and live is not None:
        decoded = readable(saved.value)  # as the client has decoded an actor's state
        if is_same(current, decoded) and getattr(current, "tags", None) == getattr(decoded, "tags", None):
            return []
    elif live is not None and is_same(current, saved.value):
        return []
    return revert(type_name, current, saved.value)


def _ttl_s(saved: SavedEntry, live: StateEntry | None) -> float | None:
    """Returns the TTL that gives the entry its saved expiry time: 0 ends an expiry, and None changes nothing."""
    if saved.expires_ms is not None:
        return max(_TTL_S_MIN, saved.expires_ms / 1000 - time.time())
    return 0 if live is not None and live.expires_at is not None else None


def _updates(operations: Sequence[Operation]) -> Iterator[list[Operation]]:
    update: list[Operation] = []
    size_bytes = 0
    for operation in operations:
        update.append(operation)
        size_bytes += len(ascii(operation.arguments))  # an estimate from above
        if size_bytes >= UPDATE_BYTES or len(update) == OPERATIONS_PER_UPDATE_MAX:
            yield update
            update, size_bytes = [], 0
    if update:
        yield update
