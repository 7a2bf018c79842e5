"""Schemas of actions that the hosts of this node have told, for clients that list actors."""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Final

from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2

# Of all systems together. An action beyond the limit is called without a form of its own.
SIZE_BYTES_MAX: Final = 4 * 1024 * 1024


class ActionSchemas:
    """The schemas that hosts tell of their actions; the latest host of a system counts, also when it is gone."""

    def __init__(self) -> None:
        self._by_system: dict[str, dict[str, list[actors_pb2.ActionSchema]]] = {}
        self._sizes: dict[str, int] = {}

    def tell(self, system: str, schemas: Iterable[actors_pb2.ActionSchema]) -> None:
        """Takes those of a system from one of its hosts; one that tells nothing, an older one, changes nothing."""
        found: dict[str, list[actors_pb2.ActionSchema]] = {}
        for schema in filter(_is_readable, schemas):
            found.setdefault(schema.actor, []).append(schema)
        size_bytes = sum(schema.ByteSize() for several in found.values() for schema in several)
        others = sum(size for name, size in self._sizes.items() if name != system)
        if found and others + size_bytes <= SIZE_BYTES_MAX:
            self._by_system[system], self._sizes[system] = found, size_bytes

    def of(self, system: str, actor: str) -> list[actors_pb2.ActionSchema]:
        """Those of one actor's actions."""
        return self._by_system.get(system, {}).get(actor, [])

    def reads_requests(self, system: str, actor: str, action: str) -> bool:
        """Whether an action may be called before its call has a request."""
        return any(each.reads_requests for each in self.of(system, actor) if each.action == action)


def _is_readable(schema: actors_pb2.ActionSchema) -> bool:
    try:
        return all(isinstance(json.loads(text or "{}"), dict) for text in (schema.argument, schema.answer))
    except (ValueError, RecursionError):
        return False
