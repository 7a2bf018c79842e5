"""Writes an entry of a backup through a client, so that limits, access rules and actors' mailboxes apply as usual."""

from __future__ import annotations

import datetime as dt
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final, Literal, NamedTuple

from crdtmesh.cli.state import once
from crdtmesh.cli.state.restore_losses import Loss, loss_of
from crdtmesh.common.entry_keys import (
    INSTANCE_SEPARATOR,
    MESH_SYSTEM,
    NAMESAKE_PREFIX,
    SPAWNED_PREFIX,
    RecordKind,
    split_entry_key,
)
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import CrdtError
from crdtmesh.crdts.reverting import is_same, revert, revert_two_phase_set
from crdtmesh.node.data.backup_entries import SavedEntry
from crdtmesh.replication.agreement.registers import REGISTER_TYPE
from crdtmesh.replication.options import OPERATIONS_PER_UPDATE_MAX
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.sdk.client.client import Client
from crdtmesh.sdk.entries.read_values import readable
from crdtmesh.sdk.errors import CallError, InvalidRequest
from crdtmesh.sdk.handles import locks
from crdtmesh.sdk.state import StateEntry
from crdtmesh.sdk.transport.unary import spawn

UPDATE_BYTES: Final = 1 << 20
"""The operations of an entry are split into updates of about this size, which is well below a request's limit."""

_TTL_S_MIN: Final = 0.001  # 0 would mean that the entry never expires

# An expiry time is written as a TTL, so it arrives later by the duration of the request.
_EXPIRY_TOLERANCE_S: Final = 2.0

_MAY_BE_PARTIAL: Final = (
    "lacks values of the backup; if its restore was interrupted, restore it without --only-missing, "
    "which discards later changes"
)


class Result(NamedTuple):
    """What was done with an entry, or what a dry run would do.

    Attributes:
        lost: the number of elements or values that the restore removes or overwrites.
        effect: describes that loss, and a change of the expiry time.
        may_overwrite: whether creating the entry can replace a concurrent write, even with `only_missing`.
    """

    key: EntryKey
    action: Literal["created", "changed", "unchanged", "skipped", "failed"]
    reason: str = ""
    lost: int = 0
    effect: str = ""
    may_overwrite: bool = False


@dataclass(frozen=True, slots=True)
class Restorer:
    """Restores entries through a client, which reads and writes at the consistency level `level`."""

    client: Client
    level: str
    only_missing: bool
    is_dry_run: bool

    async def restore(self, saved: SavedEntry) -> Result:
        """Gives an entry its saved value and expiry time.

        Raises:
            CallError: the read has failed, or a write's outcome is unknown.
        """
        key = saved.key
        if saved.is_projection:
            return Result(key, "skipped", "a projection follows its sources; use crdtmesh actors rebuild")
        if saved.has_ballot and key.key.startswith((locks.KEY_PREFIX, once.KEY_PREFIX)):
            return Result(key, "skipped", "an earlier holder must not replace the current holder")
        live = await self.client.state.get(*key, read=self.level)
        note = "" if live is None else await self._record_if_unlisted(saved)
        if live is not None and self.only_missing:
            return Result(key, "unchanged", _MAY_BE_PARTIAL if _may_be_partial(saved, live) else note)
        try:
            operations = _operations(saved, live)
            expiry_change = "" if live is None else _expiry_change(saved, live)
            if not operations and not expiry_change:
                return Result(key, "unchanged", note)
            if not self.is_dry_run:
                if not await self._write(saved, live, operations):
                    return Result(key, "unchanged")
                if live is None and saved.record is not None:
                    note = await self._record(key, saved.record)
        except (CallError, CrdtError) as error:
            if isinstance(error, CallError) and error.outcome != "not_applied":
                raise
            return Result(key, "failed", str(error))
        if live is None:
            is_additive = key.type_name.endswith(("Counter", "Set"))
            return Result(key, "created", note, may_overwrite=not (saved.has_ballot or is_additive))
        loss = loss_of(key.type_name, live.value, readable(saved.value)) if operations else Loss()
        effect = "; ".join(filter(None, (loss.text, expiry_change)))
        return Result(key, "changed", note, lost=loss.values, effect=effect)

    async def _write(self, saved: SavedEntry, live: StateEntry | None, operations: Sequence[Operation]) -> bool:
        """Writes an entry. Returns False if it had to be missing, but was created after it was read."""
        key, state, ttl_s = saved.key, self.client.state, _ttl_s(saved)
        if saved.has_ballot and self.only_missing:
            created = await state.compare_and_set(key.system, key.key, None, saved.value, ttl=ttl_s)
            return created.applied
        if saved.has_ballot:  # a plain write would lose to any value that has a ballot
            await state.swap(key.system, key.key, saved.value, ttl=ttl_s)
        else:
            if ttl_s and live is not None and (live.expires_at or 0) > time.time() + ttl_s:
                # A TTL never shortens an expiry time, so the later time must be removed first.
                await state.update(*key, (), write=self.level, ttl=0, without_value=True)
            for update in _updates(operations) if operations else [[]]:
                await state.update(*key, update, write=self.level, ttl=ttl_s, without_value=True)
        return True

    async def _record_if_unlisted(self, saved: SavedEntry) -> str:
        """Records an instance of which an interrupted run wrote only the state. Returns a note if that fails."""
        if saved.record is None or self.is_dry_run:
            return ""
        try:
            return "" if await self._is_recorded(saved.key) else await self._record(saved.key, saved.record)
        except CallError as error:
            if error.outcome != "not_applied":
                raise
            return f"this instance may not be listed: {error}"

    async def _is_recorded(self, state: EntryKey) -> bool:
        name, parent = split_entry_key(state.key)
        name_key = SPAWNED_PREFIX + INSTANCE_SEPARATOR.join((state.system, name))
        namesake_key = NAMESAKE_PREFIX + INSTANCE_SEPARATOR.join((state.system, name, parent))
        for key in (name_key, namesake_key):
            record = await self.client.state.get(MESH_SYSTEM, key, "FWWRegister", read=self.level)
            if record is not None and record.value == parent:
                return True
        return False

    async def _record(self, state: EntryKey, kind: RecordKind) -> str:
        """Records the instance of a restored state. Returns a note if that is left to the instance's next call."""
        name, parent = split_entry_key(state.key)
        if kind is RecordKind.NAMESAKE:
            try:  # a node of 0.8.0 or earlier could give a namesake the bare name, and refuses this empty request
                await spawn(self.client.unary, state.system, parent, [], None, restored=kind)
            except InvalidRequest:
                return "the node is too old to list this instance; call it once with its template"
        await spawn(self.client.unary, state.system, parent, [name], None, restored=kind)
        return ""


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


def _may_be_partial(saved: SavedEntry, live: StateEntry) -> bool:
    """Whether an entry lacks a part of its saved value, and creating it takes several updates."""
    if is_same(live.value, saved.value):
        return False
    try:
        updates = list(_updates(_operations(saved, None)))
    except CrdtError:  # no run can have written a part of it
        return False
    return len(updates) > 1 and loss_of(saved.key.type_name, saved.value, live.value).values > 0


def _expiry_change(saved: SavedEntry, live: StateEntry) -> str:
    """Describes how the restore changes an entry's expiry time. Returns an empty string if it does not."""
    if saved.expires_ms is None:
        return "" if live.expires_at is None or saved.has_lifetime else "stops expiring"
    saved_s = saved.expires_ms / 1000
    if live.expires_at is not None and abs(live.expires_at - saved_s) <= _EXPIRY_TOLERANCE_S:
        return ""
    return f"expires at {dt.datetime.fromtimestamp(saved_s, dt.UTC).astimezone():%Y-%m-%d %H:%M:%S}"


def _ttl_s(saved: SavedEntry) -> float | None:
    """Returns the TTL that gives an entry its saved expiry time. 0 means none, whatever the node's setting `ttl`."""
    if saved.has_lifetime:
        return None  # any explicit ttl would take precedence over that of the template
    return 0 if saved.expires_ms is None else max(_TTL_S_MIN, saved.expires_ms / 1000 - time.time())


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
