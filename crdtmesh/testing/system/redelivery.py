"""Runs the handler of every durable call, job, durable message and projection twice.

A single node would hide most duplicates, because it remembers the operation ids that it has applied. This module
therefore repeats the handler inside the host, with the worst result that a failover to another node can have: a CRDT
is updated twice, and a single-writer state once. Both runs give their nested calls the same operation ids, and the
effects of only one run are requested.
"""

import copy
import inspect
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from typing import Any, Final

from crdtmesh.edge.grpc_api.hosts.host_stream import HostStream
from crdtmesh.runtime.messages import TurnColumns
from crdtmesh.runtime.origins import QUEUED, origin_of
from crdtmesh.sdk.actors.applies import Journal
from crdtmesh.sdk.actors.context.context import Context
from crdtmesh.sdk.actors.context.passed_metadata import CLIENT_CALLS, ClientCalls
from crdtmesh.sdk.actors.system import ActorSpec, System
from crdtmesh.sdk.stored_states.opaque import OpaqueType

_TWICE: Final = "crdtmesh.test-twice"


class MarkingHostStream(HostStream):
    """Marks the turns that are delivered at least once, for the handlers of `repeating`."""

    def deliver_turns(self, columns: TurnColumns) -> None:
        """Adds the mark to the turns' metadata, and queues the turns."""
        for index, (turn, extra) in enumerate(columns.extras):
            if origin_of(extra) in QUEUED:
                columns.extras[index] = turn, extra._replace(metadata={**extra.metadata, _TWICE: ""})
        super().deliver_turns(columns)


def repeating(system: System) -> System:
    """Returns a copy of a system whose handlers run twice in a marked turn."""
    repeated = copy.copy(system)
    repeated._actors = {name: _repeating_actor(actor) for name, actor in system.actors.items()}
    return repeated


def _repeating_actor(actor: ActorSpec) -> ActorSpec:
    actions = {
        name: action if action.takes_steps else replace(action, call=partial(_run, actor, action.call))
        for name, action in actor.actions.items()
    }
    return replace(actor, actions=actions)


def _run(actor: ActorSpec, handler: Callable[..., Any], user: object, context: Context[Any], *arguments: Any) -> Any:
    if _TWICE not in context.metadata:
        return handler(user, context, *arguments)
    context.metadata = {key: text for key, text in context.metadata.items() if key != _TWICE}
    duplicate = copy.copy(context)
    duplicate.calls = copy.copy(context.calls)
    first, second = context, duplicate
    if isinstance(actor.state, OpaqueType):
        # A single-writer actor repeats a turn only if the first run was not committed.
        first, second = duplicate, context
        duplicate.state = copy.deepcopy(context.state)
        duplicate.tags = dict(context.tags)
        if context.journal is not None:
            duplicate.journal = Journal(user, actor.appliers, partial(copy.deepcopy, context.state))
    result = _attempt(handler, user, first, *copy.deepcopy(arguments))
    run_again = partial(_attempt, handler, user, second, *arguments)
    return _in_sequence(result, run_again) if inspect.iscoroutine(result) else run_again()


def _attempt(handler: Callable[..., Any], user: object, context: Context[Any], *arguments: Any) -> Any:
    CLIENT_CALLS.set(ClientCalls(context.ref, context.metadata))
    return handler(user, context, *arguments)


async def _in_sequence(first: Awaitable[Any], run_again: Callable[[], Any]) -> Any:
    await first
    result = run_again()
    return await result if inspect.iscoroutine(result) else result
