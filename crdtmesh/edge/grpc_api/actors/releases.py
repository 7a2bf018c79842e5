"""`Actors.CheckRelease`: a trial registration, and the stored data that the release would have to read."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterator, Sequence
from itertools import chain, islice
from typing import Final

from crdtmesh.common.call_metadata import ANSWERED_SEPARATOR, JOB_ANSWERS_METADATA, JOB_ENDED_METADATA
from crdtmesh.edge.adapters.registration import DefinitionReader
from crdtmesh.edge.grpc_api.actors.pubsub import is_subscription
from crdtmesh.edge.grpc_api.calls.context import Context
from crdtmesh.edge.grpc_api.hosts.declared_fields import all_fields, ignored_fields
from crdtmesh.engine.engine import Engine
from crdtmesh.replication.state.entries.entry import EntryView
from crdtmesh.runtime.address import ActorAddress, address_of
from crdtmesh.runtime.definition import OPAQUE_TYPE, STATE_TYPE_PREFIX, ActorDefinition
from crdtmesh.runtime.durable.tasks.task import ScheduledCall
from crdtmesh.runtime.errors import RegistrationRefused
from crdtmesh.runtime.registry.host_names import HostNames
from crdtmesh.runtime.runtime import Runtime
from crdtmesh.runtime.state.durable_calls import ANSWERS, CallKind
from crdtmesh.runtime.state.opaque_state import from_plain
from crdtmesh.wire.gen.crdtmesh.v1.actors_pb2 import FieldPaths, ReleasePage, StoredItem
from crdtmesh.wire.gen.spawn.actors import actor_pb2, protocol_pb2
from crdtmesh.wire.values import fill_value

# The entries and tasks that are examined without yielding to the event loop. They take a few milliseconds.
PAGE_ITEMS: Final = 256
# A page is sent once it has this size, so it stays below the message limit even if it ends with the largest value.
PAGE_BYTES: Final = 512 * 1024

_TYPES_WITH_OBJECTS: Final = frozenset({"LWWMap", "LWWRegister", "FWWRegister", "MVRegister"})


async def check_release(
    engine: Engine, request: protocol_pb2.RegistrationRequest, context: Context, read_definitions: DefinitionReader
) -> None:
    """Writes the refusals, and then all states and queued work of the request's system."""
    runtime, system = engine.woken(), request.actor_system.name
    try:
        declared = read_definitions(request)
        names = runtime.renames.plan(declared).names
    except RegistrationRefused as error:
        # Without the release's names, stored data cannot be matched with its classes.
        await context.write(ReleasePage(refusals=[str(error)]))
        return
    page, size_bytes = ReleasePage(refusals=list(_refusals(runtime, declared))), 0
    for count, item in enumerate(chain(_states(engine, system, names), _work(engine, system, names)), 1):
        if item is not None:
            page.items.append(item)
            size_bytes += item.ByteSize()
        if size_bytes >= PAGE_BYTES or count % PAGE_ITEMS == 0:
            await context.write(page)
            await asyncio.sleep(0)
            page, size_bytes = ReleasePage(), 0
    await context.write(page)


def _refusals(runtime: Runtime, declared: Sequence[ActorDefinition]) -> Iterator[str]:
    """Tries each definition alone, because a registration reports only its first problem."""
    for definition in declared:
        try:
            runtime.registrar.check(None, [definition])
        except RegistrationRefused as error:
            yield str(error)


def _states(engine: Engine, system: str, names: HostNames) -> Iterator[StoredItem | None]:
    """Yields an item for each entry of a system, or None if the entry is not an actor's state."""
    stateful = {definition.address for definition in names.definitions if definition.is_stateful}
    after = ("", "")
    while keys := [view.key for view in islice(engine.replica.entries(system, "", after), PAGE_ITEMS)]:
        after = keys[-1].key, keys[-1].type_name
        for key in keys:
            view = engine.replica.read(key)
            yield None if view is None else _state(engine, view, names, stateful)


def _state(engine: Engine, view: EntryView, names: HostNames, stateful: Collection[ActorAddress]) -> StoredItem | None:
    system, key, type_name = view.key
    actor, instances = address_of(system, key), engine.runtime.instances
    item = StoredItem(kind="state", actor=_id(names.actor(actor)))
    if type_name == OPAQUE_TYPE and (state := from_plain(view.value())).type_url:
        item.value.type_url, item.value.value = state.type_url, state.data
        return item
    # Clients write CRDTs too, and an opaque state has its revisions under the same key.
    running = instances.described(actor)
    if running is None:
        has_opaque_state = type_name != OPAQUE_TYPE and OPAQUE_TYPE in engine.replica.types_of(system, key)
        is_actor = actor in stateful or instances.is_recorded(actor) or instances.remote_offers.ever_offered(actor)
        is_state = is_actor and not has_opaque_state
    else:
        is_state = running.state_type == STATE_TYPE_PREFIX + type_name
    item.data_type = type_name
    if is_state and type_name in _TYPES_WITH_OBJECTS:
        fill_value(item.crdt_value, type_name, view.value())
    return item if is_state else None


def _work(engine: Engine, system: str, names: HostNames) -> Iterator[StoredItem | None]:
    """Yields an item for each task, or None if no actor of the system runs it. Its reply actions follow it."""
    runtime, instances = engine.runtime, engine.runtime.instances

    def item_for(kind: str, target: ActorAddress, action: str) -> StoredItem | None:
        actor = instances.resolve(target)
        if actor.system != system or not actor.name or is_subscription(actor):
            return None
        declared = FieldPaths(paths=all_fields(engine, actor, action))
        ignored = ignored_fields(engine, actor, action)
        action = names.action(actor, instances.aliases.action(actor, action))
        return StoredItem(
            kind=kind, actor=_id(names.actor(actor)), action=action, declared_fields=declared, ignored_fields=ignored
        )

    for task in runtime.reports.pending_work():
        item = item_for(task.about.kind, task.actor, task.action)
        if item is not None:
            item.value.type_url, item.value.value = task.type_url, task.payload
            item.is_outcome = JOB_ENDED_METADATA in task.metadata
        yield item
        for actor, action in _reply_actions(runtime, task):
            yield item_for("reply", actor, action)


def _reply_actions(runtime: Runtime, task: ScheduledCall) -> list[tuple[ActorAddress, str]]:
    """Returns the actors and actions that will get the outcome of a job or a message."""
    if task.about.kind == CallKind.JOB:
        return [(reply.actor, reply.action) for reply in runtime.jobs.reply_actions(task.key)]
    # A turn's submission is a durable call until the job is stored.
    named = task.about.notes.get(ANSWERS) or task.metadata.get(JOB_ANSWERS_METADATA)
    return [(task.caller, str(named).partition(ANSWERED_SEPARATOR)[0])] if named and task.caller else []


def _id(actor: ActorAddress) -> actor_pb2.ActorId:
    return actor_pb2.ActorId(system=actor.system, name=actor.name, parent=actor.parent)
