"""Stores what hosts and the writers of tables declare, for readers that have no classes and find no host.

Each system has one `LWWMap` in the mesh's own system:

- An actor's stored name has its `state_type` and the format of the host that registered last.
- A table's name, U+001F and a path as a JSON list have one keyword of a field's schema, as JSON. Each keyword has its
  own key, so that a writer at a node that is offline cannot erase a keyword which it has not seen.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Any, Final

from crdtmesh.common.entry_keys import INSTANCE_SEPARATOR, entry_key
from crdtmesh.common.row_schemas import Schema, keywords, merged
from crdtmesh.common.state_formats import FORMAT_BYTES_MAX, parse_format
from crdtmesh.crdts import registry
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import CrdtError
from crdtmesh.crdts.maps.row import ROW_TYPE
from crdtmesh.crdts.parts import divisible
from crdtmesh.edge.grpc_api.calls.failures import Failed
from crdtmesh.engine.engine import Engine
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.hidden import mesh_kinds
from crdtmesh.runtime.definition import OPAQUE_TYPE, STATE_TYPE_PREFIX, ActorDefinition
from crdtmesh.runtime.errors import ErrorCode, Outcome, RegistrationRefused
from crdtmesh.runtime.registry.aliases import Alias
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2, state_pb2

SYSTEM_BYTES_MAX: Final = 2 * 1024 * 1024
"""Limits the declarations of one system to half of a gRPC message, because `Actors.List` returns them all."""


def refuse_other_types(engine: Engine, definitions: Iterable[ActorDefinition]) -> None:
    """Raises `RegistrationRefused` if an actor would start empty, because its states have another data type."""
    for each in (each for each in definitions if each.is_stateful):
        stored, own = _Stored(engine, each.address.system), each.type_name or OPAQUE_TYPE
        for address in (each.address, *(each.address._replace(name=name) for name in each.was)):
            name = engine.runtime.instances.aliases.actor(address).name
            known = _type_name(stored.items[name][0]) if name in stored.items else own
            if known != own and stored.has_states(name, known):
                raise RegistrationRefused(
                    f"actor {each.address}: its stored states have the type {known}, so as {own} it would start "
                    "empty; give the actor a new name without was=, or delete those states"
                )


def store_actors(engine: Engine, definitions: Iterable[ActorDefinition]) -> None:
    """Stores the types and formats of a registered host's actors."""
    by_system: dict[str, dict[str, Any]] = {}
    for each in definitions:
        if each.is_stateful and each.state_type:
            system, name, _ = engine.runtime.instances.aliases.actor(each.address)
            by_system.setdefault(system, {})[name] = (each.state_type, each.state_format)
    for system, items in by_system.items():
        stored = _Stored(engine, system)
        if _size(stored.items | items) <= SYSTEM_BYTES_MAX:  # a running host still serves its formats
            # A node that cannot write takes no work either, and its host registers again after the restart.
            with contextlib.suppress(CrdtError, ReplicationError):
                stored.write(stored.items | items)


def stored_formats(engine: Engine, system: str, running: Collection[str]) -> Iterator[actors_pb2.ActorInfo]:
    """Yields the declared tables of a system, and its actors that have states but are not among the `running`."""
    stored = _Stored(engine, system)
    for name in stored.items:
        if INSTANCE_SEPARATOR not in name and name not in running:
            state_type, text = stored.items[name]
            if stored.has_states(name, _type_name(state_type)):
                names = engine.runtime.instances.aliases.all_names(Alias(system, "", name))
                yield _info(system, name, state_type, text, [each for each in names if each != name])
    for name, fields in stored.tables().items():
        yield _info(system, name, ROW_TYPE, _format_text(fields), [])


def field_schemas(engine: Engine, system: str, table: str, fields: Iterable[str]) -> dict[str, str]:
    """Returns the schemas of some fields as JSON, without their nested parts. It does not read the whole map."""
    view, data_type = engine.replica.read(mesh_kinds.DECLARED_FORMATS.key(system)), divisible("LWWMap")
    if view is None:
        return dict.fromkeys(fields, "{}")
    found = {}
    for field in fields:
        keys = {keyword: entry_key(_json((field, keyword)), table) for keyword in ("format", "default", "anyOf")}
        excerpt = data_type.copy_parts(view.store, dict.fromkeys(map(data_type.part_name, keys.values())))
        stored: Any = registry.get("LWWMap").value(excerpt)
        found[field] = _json(merged({}, {word: json.loads(stored[key]) for word, key in keys.items() if key in stored}))
    return found


class TableDeclaration:
    """The declaration of one request. It is checked before the rows are written, and stored after them.

    Raises:
        Failed: it is invalid, or exceeds a limit. Nothing was changed.
    """

    def __init__(self, engine: Engine, system: str, declared: state_pb2.TableFormats) -> None:
        self._engine, self._system, self._table = engine, system, declared.table
        if not (self._table and self._table.isprintable()):
            raise Failed(ErrorCode.INVALID_REQUEST, "formats: expected printable text as the name of a table")
        try:
            self._fields = {name: merged({}, json.loads(text)) for name, text in declared.fields.items()}
        except AttributeError, TypeError, ValueError, RecursionError:
            raise Failed(ErrorCode.INVALID_REQUEST, "formats: expected a JSON Schema for each field") from None
        stored = _Stored(engine, system)
        self._replaces = declared.is_complete and self._is_caught_up and not stored.has_rows(self._table)
        self._changed(stored)

    async def store(self) -> None:
        """Stores it, and waits for the disk. A failure has the outcome `unknown`, because the rows are written."""
        stored = _Stored(self._engine, self._system)
        try:
            stored.write(self._changed(stored))
        except (Failed, CrdtError, ReplicationError) as error:
            code = error.code if isinstance(error, Failed) else ErrorCode.STORAGE_FAILED
            raise Failed(code, f"the rows were written, but not their formats: {error}", Outcome.UNKNOWN) from None
        await self._engine.committed()

    @property
    def _is_caught_up(self) -> bool:
        return self._engine.woken().standing.has_caught_up

    def _changed(self, stored: _Stored) -> dict[str, Any]:
        """Returns the system's map with this declaration."""
        fields = stored.tables(self._table).get(self._table, {})
        for name, schema in self._fields.items():
            fields[name] = merged({} if self._replaces else fields.get(name, {}), schema)
        if parse_format(_format_text(fields)) is None:
            message = f"the formats of the table {self._table:.64} are no JSON Schema of up to {FORMAT_BYTES_MAX} bytes"
            raise Failed(ErrorCode.INVALID_REQUEST, f"{message}; use fewer fields, or smaller defaults")
        prefix = entry_key("", self._table)
        items = {key: value for key, value in stored.items.items() if not key.startswith(prefix)}
        for name, schema in fields.items():
            items |= {prefix + _json(path): _json(value) for path, value in keywords(schema, (name,)).items()}
        if _size(items) > SYSTEM_BYTES_MAX and self._is_caught_up:
            unused = {table for table in stored.tables() if table != self._table and not stored.has_rows(table)}
            items = {key: value for key, value in items.items() if _table_of(key) not in unused}
        if _size(items) > max(SYSTEM_BYTES_MAX, _size(stored.items)):
            message = f"the declared formats of the system {self._system:.64} exceed {SYSTEM_BYTES_MAX} bytes"
            raise Failed(ErrorCode.LIMIT_REACHED, f"{message}; empty the tables that are unused, or use another system")
        return items


class _Stored:
    """The map of one system, as of now."""

    def __init__(self, engine: Engine, system: str) -> None:
        self._engine, self._system = engine, system
        self._key = mesh_kinds.DECLARED_FORMATS.key(system)
        view = engine.replica.read(self._key)
        value: Any = {} if view is None else view.value()
        self.items: dict[str, Any] = dict(value)

    def tables(self, only: str = "") -> dict[str, dict[str, Schema]]:
        """Returns the schema of each field by table."""
        found: dict[str, dict[str, Schema]] = {}
        for key, value in sorted(self.items.items()):
            if (table := _table_of(key)) and only in ("", table):
                *steps, keyword = json.loads(key[len(table) + 1 :])
                part: dict[str, Any] = found.setdefault(table, {})
                for step in steps:
                    part = part.setdefault(step, {})
                part[keyword] = json.loads(value)
        return {table: {name: merged({}, each) for name, each in fields.items()} for table, fields in found.items()}

    def has_rows(self, table: str) -> bool:
        replica = self._engine.replica
        views = map(replica.read, replica.keys(self._system, entry_key("", table), ROW_TYPE))
        return any(view is not None and view.value() for view in views)

    def has_states(self, name: str, type_name: str) -> bool:
        keys = self._engine.replica.keys
        first = next(keys(self._system, name, type_name), None)
        return (first is not None and first.key == name) or any(keys(self._system, entry_key("", name), type_name))

    def write(self, items: Mapping[str, Any]) -> None:
        """Makes the map equal to `items`."""
        operations = [Operation("remove", (key,)) for key in self.items if key not in items]
        operations += [Operation("put", item) for item in items.items() if self.items.get(item[0]) != item[1]]
        if operations:
            self._engine.replica.update(self._key, operations, ticket=None, wall_ms=self._engine.agreed_ms())
            self._engine.wake()


def _table_of(key: str) -> str:
    table, is_table, _ = key.partition(INSTANCE_SEPARATOR)
    return table if is_table else ""


def _type_name(state_type: str) -> str:
    return state_type.removeprefix(STATE_TYPE_PREFIX) if state_type.startswith(STATE_TYPE_PREFIX) else OPAQUE_TYPE


def _size(items: Mapping[str, Any]) -> int:
    return sum(len(key) + len(str(value)) for key, value in items.items())


def _json(value: Any) -> str:
    return json.dumps(value, sort_keys=True, separators=(",", ":"))


def _format_text(fields: Mapping[str, Schema]) -> str:
    return _json({"url": "", "schema": {"properties": fields}})


def _info(system: str, name: str, state_type: str, text: str, other_names: list[str]) -> actors_pb2.ActorInfo:
    return actors_pb2.ActorInfo(
        id={"system": system, "name": name},
        stored_name=name,
        state_type=state_type,
        state_formats=[text],
        other_names=other_names,
    )
