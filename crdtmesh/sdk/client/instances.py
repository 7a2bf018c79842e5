"""Lists the spawned instances of templates."""

from __future__ import annotations

from crdtmesh.common.entry_keys import INSTANCE_SEPARATOR, MESH_SYSTEM, SPAWNED_PREFIX
from crdtmesh.sdk.state import StateClient
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.sdk.transport.unary import Unary


async def instances_of(unary: Unary, system: str, parent: str, timeout: float | None) -> list[ActorRef]:  # noqa: ASYNC109 - travels to the node
    """Returns the instances that match `system` and `parent`. An empty string matches all."""
    prefix = f"{SPAWNED_PREFIX}{system}{INSTANCE_SEPARATOR}" if system else SPAWNED_PREFIX
    found = []
    async for entry in StateClient(unary).list(MESH_SYSTEM, prefix, page_size=1_000, timeout=timeout):
        of_system, _, name = entry.key.removeprefix(SPAWNED_PREFIX).partition(INSTANCE_SEPARATOR)
        if isinstance(entry.value, str) and parent in {"", entry.value}:
            found.append(ActorRef(of_system, name, entry.value))
    return found
