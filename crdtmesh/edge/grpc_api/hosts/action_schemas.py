"""The schemas of actions that this node's hosts have declared, for clients that list actors."""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Final

from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2

# The limit for all systems together. A declaration that would exceed it is ignored; its actions can still be called.
SIZE_BYTES_MAX: Final = 4 * 1024 * 1024


class ActionSchemas:
    """The schemas of actions. For each system, the latest host's declaration is kept, even after that host has gone."""

    def __init__(self) -> None:
        self._by_system: dict[str, dict[str, list[actors_pb2.ActionSchema]]] = {}
        self._sizes: dict[str, int] = {}

    def tell(self, system: str, schemas: Iterable[actors_pb2.ActionSchema]) -> None:
        """Replaces the schemas of a system. An empty declaration, as older hosts send it, changes nothing."""
        found: dict[str, list[actors_pb2.ActionSchema]] = {}
        for schema in filter(_is_readable, schemas):
            found.setdefault(schema.actor, []).append(schema)
        size_bytes = sum(schema.ByteSize() for several in found.values() for schema in several)
        others = sum(size for name, size in self._sizes.items() if name != system)
        if found and others + size_bytes <= SIZE_BYTES_MAX:
            self._by_system[system], self._sizes[system] = found, size_bytes

    def of(self, system: str, actor: str) -> list[actors_pb2.ActionSchema]:
        """Returns the schemas of one actor's actions."""
        return self._by_system.get(system, {}).get(actor, [])

    def reads_requests(self, system: str, actor: str, action: str) -> bool:
        """Whether an action consumes the request stream itself, so that it may start before the first request."""
        return any(each.reads_requests for each in self.of(system, actor) if each.action == action)


def _is_readable(schema: actors_pb2.ActionSchema) -> bool:
    try:
        return all(isinstance(json.loads(text or "{}"), dict) for text in (schema.argument, schema.answer))
    except ValueError, RecursionError:
        return False
