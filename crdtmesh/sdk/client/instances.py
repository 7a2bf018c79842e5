"""Lists the spawned instances of templates."""

from collections.abc import AsyncIterator

from crdtmesh.common.durations import Duration
from crdtmesh.common.entry_keys import ALIASES_KEY, INSTANCE_SEPARATOR, MESH_SYSTEM, NAMESAKE_PREFIX, SPAWNED_PREFIX
from crdtmesh.sdk.state import StateClient
from crdtmesh.sdk.transport.messages import message_of
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.sdk.transport.unary import Unary
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import state_pb2


async def instances_of(unary: Unary, system: str, parent: str, timeout: Duration | None) -> list[ActorRef]:  # noqa: ASYNC109 - travels to the node
    """Returns the instances that match `system` and `parent`. An empty string matches all."""
    state, scope = StateClient(unary), f"{system}{INSTANCE_SEPARATOR}" if system else ""
    aliases: dict[str, object] = {}
    if parent:  # the instances of a renamed template are recorded under its first name
        async for entry in state.list(MESH_SYSTEM, ALIASES_KEY, timeout=timeout):
            if isinstance(entry.value, dict):
                aliases.update(entry.value)
    found: set[ActorRef] = set()
    suffix = INSTANCE_SEPARATOR * 2 + parent
    stored = {parent, *(str(first) for alias, first in aliases.items() if alias.endswith(suffix))} - {""}
    for prefix in (SPAWNED_PREFIX, NAMESAKE_PREFIX):
        async for key, template in _records(unary, prefix + scope, sorted(stored), timeout):
            _, of_system, name, *_ = key.split(INSTANCE_SEPARATOR)
            wanted = aliases.get(INSTANCE_SEPARATOR.join((of_system, "", parent)), parent)
            if wanted in {"", template}:
                found.add(ActorRef(of_system, name, parent or template))
    return sorted(found)


async def _records(
    unary: Unary,
    prefix: str,
    templates: list[str],
    timeout: Duration | None,  # noqa: ASYNC109 - travels to the node
) -> AsyncIterator[tuple[str, str]]:
    """Yields the key and template of each record. `templates` saves work, but other records may be yielded too."""
    token = ""
    while True:
        request = message_of(
            state_pb2.ListStateRequest,
            system=MESH_SYSTEM,
            prefix=prefix,
            page_size=1_000,
            page_token=token,
            templates=templates,
        )
        response = await unary("State.List", request, timeout)
        for entry in response.entries:
            _, template = values.plain_from_value(entry.value)
            if isinstance(template, str):
                yield entry.key.key, template
        if not (token := response.next_page_token):
            return
