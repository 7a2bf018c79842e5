"""Writes Spawn's states through a client, so that limits, access rules and actors' mailboxes apply as usual."""

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from crdtmesh.cli.state.spawn_import.plan import AmbiguousRow, Plan
from crdtmesh.cli.state.spawn_import.report import Caveat, Report
from crdtmesh.common.entry_keys import entry_key
from crdtmesh.crdts.core.values import VALUE_SIZE_BYTES_MAX, PlainValue
from crdtmesh.crdts.errors import CrdtError
from crdtmesh.persistence.sql.spawn_table import Contents, Snapshot, UnreadableSnapshot, decrypt, parse_tags
from crdtmesh.replication.agreement.registers import OWN_TAGS
from crdtmesh.runtime.definition import OPAQUE_TYPE, STATE_TYPE_PREFIX, check_name
from crdtmesh.runtime.errors import RegistrationRefused
from crdtmesh.sdk.client.client import Client
from crdtmesh.sdk.entries.read_values import readable
from crdtmesh.sdk.errors import CallError
from crdtmesh.sdk.state import StateClient
from crdtmesh.sdk.transport.multiplex import whole

# The rows in flight: enough to share commits, and few enough to leave the node to its other clients.
BATCH_ROWS: Final = 128
BATCH_BYTES: Final = 1 << 20

# Errors that one row causes. Any other error, such as a lost majority, would recur for each row, so it ends the import.
_ROW_ERRORS: Final = ("invalid_request", "invalid_operation", "limit_reached")

Declared = Mapping[str, Mapping[str, str]]
"""The state type of each actor that has a host, by system and name."""


async def declared_actors(client: Client) -> Declared:
    """Returns the actors that have a host."""
    declared: dict[str, dict[str, str]] = {}
    for actor in await client.actors():
        declared.setdefault(actor.system, {}).update(dict.fromkeys((actor.name, *actor.other_names), actor.state_type))
    return declared


def one_time_state(client: Client) -> StateClient:
    """Returns `client.state` for keys that are used once.

    Both ends of a connection normally remember up to 65,535 keys, so that a later request can omit its key.
    """

    async def unary(method: str, request: Any, *arguments: Any, **options: Any) -> Any:
        return await client.unary(method, whole(request), *arguments, **options)

    return StateClient(unary)


@dataclass(frozen=True, slots=True, kw_only=True)
class Importer:
    """Imports rows, and adds the result of each to `report`. `keys` decrypt the states."""

    client: Client
    state: StateClient
    plan: Plan
    declared: Declared
    keys: Sequence[bytes]
    report: Report
    is_dry_run: bool

    def batches(self, page: Sequence[Snapshot]) -> Iterator[dict[Snapshot, str]]:
        """Yields the rows whose contents are worth reading, each with its parent, and reports the other rows."""
        batch: dict[Snapshot, str] = {}
        size_bytes = 0
        for row in page:
            if (parent := self._admit(row)) is None:
                continue
            batch[row] = parent
            size_bytes += row.size_bytes
            if len(batch) == BATCH_ROWS or size_bytes >= BATCH_BYTES:
                yield batch
                batch, size_bytes = {}, 0
        if batch:
            yield batch

    def _admit(self, row: Snapshot) -> str | None:
        """Returns a row's parent, or reports why the row is not imported and returns None."""
        if self.plan.is_skipped(row):
            self.report.add(row, "", "skipped")
            return None
        try:
            parent = self.plan.parent_of(row)
            check_name("actor system", row.system)
            check_name("actor", row.actor)
        except (AmbiguousRow, RegistrationRefused) as error:
            self.report.add(row, "", "failed", str(error))
            return None
        declared = self.declared.get(row.system, {})
        if obstacle := _obstacle(row, declared.get(parent or row.actor, "")):
            self.report.add(row, parent, "failed", obstacle)
            return None
        if row.is_active:
            self.report.warn(row, Caveat.ACTIVE)
        if declared and not parent and row.actor not in declared:
            self.report.warn(row, Caveat.UNDECLARED)
        return parent

    async def write(self, batch: Mapping[Snapshot, str], contents: Mapping[int, Contents]) -> None:
        """Writes the states of a batch, and then spawns its instances, because a spawn starts their timers.

        Raises:
            CallError: the mesh cannot take writes. Some states may have been written.
        """
        stored = await asyncio.gather(*(self._import(row, parent, contents[row.id]) for row, parent in batch.items()))
        instances: dict[tuple[str, str], list[Snapshot]] = {}
        for (row, parent), is_stored in zip(batch.items(), stored, strict=True):
            if not (parent and is_stored):
                continue
            if parent not in self.declared.get(row.system, {}):
                self.report.warn(row, Caveat.UNSPAWNED)
            elif not self.is_dry_run:
                instances.setdefault((row.system, parent), []).append(row)
        for (system, parent), rows in instances.items():
            await self._spawn(system, parent, rows)

    async def _import(self, row: Snapshot, parent: str, contents: Contents) -> bool:
        """Imports one row. Returns False if that failed."""
        try:
            tags = {name: text for name, text in parse_tags(contents.tags).items() if name not in OWN_TAGS}
            state = (row.type_url, decrypt(contents.data, self.keys), tags)
            existing = await self._create(row.system, entry_key(row.actor, parent), state)
        except (UnreadableSnapshot, CrdtError, CallError) as error:
            if isinstance(error, CallError) and error.code not in _ROW_ERRORS:
                raise
            self.report.add(row, parent, "failed", str(error))
            return False
        self.report.add(row, parent, "imported" if existing is None else "existing")
        if existing is not None and existing != readable(state):
            self.report.warn(row, Caveat.DIFFERENT)
        return True

    async def _create(self, system: str, key: str, state: PlainValue) -> object:
        """Writes a state unless the actor has one. Returns that existing state, or None."""
        if self.is_dry_run:
            entry = await self.state.get(system, key, OPAQUE_TYPE, read="majority")
            return None if entry is None else entry.value
        # A read followed by a write could overwrite the result of a turn that runs between the two.
        swapped = await self.state.compare_and_set(system, key, None, state)
        return None if swapped.applied else swapped.value

    async def _spawn(self, system: str, parent: str, rows: Sequence[Snapshot]) -> None:
        try:
            await self.client.spawn(system, *(row.actor for row in rows), parent=parent)
            self.report.spawned += len(rows)
        except CallError as error:
            if error.code != "invalid_request":
                raise
            if len(rows) == 1:
                self.report.warn(rows[0], Caveat.NAME_TAKEN)
            else:  # one taken name refuses the whole request
                await asyncio.gather(*(self._spawn(system, parent, [row]) for row in rows))


def _obstacle(row: Snapshot, state_type: str) -> str:
    """Returns why an actor that declares `state_type` cannot take a row's state; empty if it can."""
    if not row.type_url:
        return "the row has no data_type"
    if row.size_bytes + len(row.type_url) > VALUE_SIZE_BYTES_MAX:
        return f"its state has {row.size_bytes:,} bytes; the limit, with its type, is {VALUE_SIZE_BYTES_MAX >> 20} MiB"
    if state_type.startswith(STATE_TYPE_PREFIX):
        return f"its host declares the CRDT {state_type}, which cannot hold a state of Spawn"
    return ""
