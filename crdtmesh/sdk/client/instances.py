"""Lists the spawned instances of templates."""

from __future__ import annotations

from crdtmesh.common.durations import Duration
from crdtmesh.common.entry_keys import ALIASES_KEY, INSTANCE_SEPARATOR, MESH_SYSTEM, NAMESAKE_PREFIX, SPAWNED_PREFIX
from crdtmesh.sdk.state import StateClient
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.sdk.transport.unary import Unary


async def instances_of(unary: Unary, system: str, parent: str, timeout: Duration | None) -> list[ActorRef]:  # noqa: ASYNC109 - travels to the node
    """Returns the instances that match `system` and `parent`. An empty string matches all."""
    state, scope = StateClient(unary), f"{system}{INSTANCE_SEPARATOR}" if system else ""
    aliases: dict[str, object] = {}
    if parent:  # the instances of a renamed template are recorded under its first name
        async for entry in state.list(MESH_SYSTEM, ALIASES_KEY, timeout=timeout):
            if isinstance(entry.value, dict):
                aliases.update(entry.value)
    found: set[ActorRef] = set()
    for prefix in (SPAWNED_PREFIX, NAMESAKE_PREFIX):
        async for entry in state.list(MESH_SYSTEM, prefix + scope, page_size=1_000, timeout=timeout):
            _, of_system, name, *_ = entry.key.split(INSTANCE_SEPARATOR)
            wanted = aliases.get(INSTANCE_SEPARATOR.join((of_system, "", parent)), parent)
            if isinstance(entry.value, str) and wanted in {"", entry.value}:
                found.add(ActorRef(of_system, name, parent or entry.value))
    return sorted(found)
