"""Workflow values: the effects, the broadcast and the route that a turn's answer asks for.

The wire adapters read them from an answer; `messaging.workflow_runner` carries them out.
"""

import enum
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from crdtmesh.runtime.address import ActorAddress


class Invocation(NamedTuple):
    """A call as Spawn's `InvocationRequest` describes it.

    Attributes:
        actor: the actor to call.
        action: the action to call.
        type_url, payload: the parts of an Any; an empty type URL is no payload.
        is_async: nobody waits for the reply.
        caller: the calling actor, if any.
        metadata: passed on to the handler.
        scheduled_ms: when to run, in Unix milliseconds; 0 for now.
        templates: UNNAMED actors that this one may have to be spawned from first; the first that is registered counts.
    """

    actor: ActorAddress
    action: str
    type_url: str
    payload: bytes
    is_async: bool
    caller: ActorAddress | None
    metadata: Mapping[str, str]
    scheduled_ms: int
    templates: tuple[str, ...]


class Broadcast(NamedTuple):
    """A message to all subscribers of a channel.

    Attributes:
        channel: its topic.
        action: overrules theirs when it is not empty.
        type_url, payload: the parts of an Any.
        is_kept: it waits for actors that are away, and comes again until they took it.
        answers: the sender's action that is called with the answer of each listener; empty for none.
    """

    channel: str
    action: str
    type_url: str
    payload: bytes
    is_kept: bool = False
    answers: str = ""


class RouteKind(enum.Enum):
    """The payload that the next actor gets."""

    PIPE = enum.auto()
    """The answer of this actor."""
    FORWARD = enum.auto()
    """The payload that this actor was called with."""


class Route(NamedTuple):
    """The actor whose answer the caller gets instead; `templates` as in `Invocation`."""

    kind: RouteKind
    actor: str
    action: str
    templates: tuple[str, ...]


class Workflow(NamedTuple):
    """All that an answer asks for; one that asks for nothing is None in its place."""

    effects: Sequence[Invocation]
    broadcast: Broadcast | None
    route: Route | None
