"""Remembers which fields the releases of each action have declared for its argument.

A Pydantic model may declare only the fields that it needs, so an unknown field of queued work does not prove that a
release is missing. The work has to wait only if another release can read that field. That release may run on another
node, or may have been rolled back, so the fields are replicated and never removed. They grow only with new code.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from typing import Any

from crdtmesh.common.entry_keys import INSTANCE_SEPARATOR, MESH_SYSTEM
from crdtmesh.common.field_paths import declared_paths
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import CrdtError
from crdtmesh.engine.engine import Engine
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2


class DeclaredFields:
    """Compares the fields that one host declares with those of all releases."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._own: dict[tuple[str, str], frozenset[str]] = {}

    def register(self, system: str, schemas: Iterable[actors_pb2.ActionSchema]) -> None:
        """Takes the host's schemas, and stores the fields that no release has declared before."""
        for schema in schemas:
            own = self._own[schema.actor, schema.action] = declared_paths(schema.argument)
            actor = ActorAddress(system, schema.actor)
            if new := own.difference(all_fields(self._engine, actor, schema.action)):
                additions = [Operation("add", (path,)) for path in sorted(new)]
                key = _key(self._engine, actor, schema.action)
                # A node that cannot write takes no work either, and its host registers again after the restart.
                with contextlib.suppress(CrdtError, ReplicationError):
                    self._engine.replica.update(key, additions, ticket=None, wall_ms=self._engine.agreed_ms())
                self._engine.wake()

    def of_others(self, actor: ActorAddress, action: str) -> list[str] | None:
        """Returns the fields that only other releases have declared, or None if that is not known."""
        own = self._own.get((actor.parent or actor.name, action))
        declared = None if own is None else known_fields(self._engine, actor, action)
        return None if own is None or declared is None else [path for path in declared if path not in own]


def known_fields(engine: Engine, actor: ActorAddress, action: str) -> tuple[str, ...] | None:
    """Like `all_fields`, but None while the mesh has older nodes, which do not store the fields of their hosts."""
    return all_fields(engine, actor, action) if engine.runtime.gate_0_4.is_open else None


def all_fields(engine: Engine, actor: ActorAddress, action: str) -> tuple[str, ...]:
    """Returns the `field_paths` that any release has declared for an action, under any of its names."""
    view = engine.replica.read(_key(engine, actor, action))
    paths: Any = () if view is None else view.value()
    return tuple(path for path in paths if isinstance(path, str))


def _key(engine: Engine, actor: ActorAddress, action: str) -> EntryKey:
    aliases = engine.runtime.instances.aliases
    stored = aliases.actor(actor)
    names = ("declared fields", stored.system, stored.parent or stored.name, aliases.action(stored, action))
    return EntryKey(MESH_SYSTEM, INSTANCE_SEPARATOR.join(names), "GSet")
