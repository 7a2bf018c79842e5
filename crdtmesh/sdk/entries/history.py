"""Reads the event history of an actor, page by page."""

import asyncio
from collections.abc import AsyncGenerator
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple

from crdtmesh.sdk.errors import CallTimeout, ConnectionLost, NodeDraining, NotConnected, PeerLost
from crdtmesh.sdk.transport.connect_failures import is_final
from crdtmesh.sdk.transport.connection import Backoff
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.sdk.transport.unary import Unary
from crdtmesh.wire import payloads
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2
from crdtmesh.wire.gen.spawn.actors import actor_pb2

_PAGE: Final = 1_024
_WAIT_S: Final = 20.0
"""With `follow`, the node responds at least this often even without events, so that a dead node is noticed."""

_TRANSIENT: Final = (CallTimeout, ConnectionLost, NodeDraining, NotConnected, PeerLost)


class HistoryEvent(NamedTuple):
    """One event in an actor's history.

    Attributes:
        place: the sequence number, starting at 1.
        at: when it was recorded.
        caller: the action's caller: an actor, a user as `role/name`, `local` for this machine, or `node/NAME` for a
            caller at another node.
        action: the action that ran.
        name: the name of the event's class; empty if the call itself is the event.
        value: the event, or the argument of the call: a plain value, or a message.
    """

    place: int
    at: datetime
    caller: str
    action: str
    name: str
    value: Any


async def history_pages(
    unary: Unary, actor: ActorRef, after: int, *, follow: bool, timeout_s: float, is_own: bool = False
) -> AsyncGenerator[actors_pb2.HistoryResponse]:
    """Yields the pages of a history after a sequence number. `is_own` means that the actor itself is reading.

    Raises:
        CallError: a node refused the request, or no node responded in time.
    """
    name = actor_pb2.ActorId(system=actor.system, name=actor.name, parent=actor.parent)
    request = actors_pb2.HistoryRequest(actor=name, after=after, limit=_PAGE, is_own=is_own)
    backoff, life = Backoff(), 0
    answered_at = asyncio.get_running_loop().time()
    while True:
        try:
            page: actors_pb2.HistoryResponse = await unary(
                "Actors.History", request, timeout_s + request.wait_ms / 1000
            )
        except _TRANSIENT as error:
            if not follow or is_final(error) or asyncio.get_running_loop().time() > answered_at + timeout_s + _WAIT_S:
                raise
            await asyncio.sleep(backoff.next_s())
            continue
        backoff.reset()
        answered_at = asyncio.get_running_loop().time()
        if life not in (0, page.life):
            # The actor was deleted and recreated, and its sequence numbers have restarted. Read the new history from
            # its start.
            life, request.after = page.life, 0
            continue
        life = page.life
        yield page
        request.after = max([request.after, page.beginning.place, *(event.place for event in page.events[-1:])])
        if request.after < page.last:
            continue
        if not follow:
            return
        request.wait_ms = round(_WAIT_S * 1000)


async def history_of(
    unary: Unary, actor: ActorRef, after: int, *, follow: bool, timeout_s: float
) -> AsyncGenerator[HistoryEvent]:
    """The events of an actor; see `Client.history`."""
    async for page in history_pages(unary, actor, after, follow=follow, timeout_s=timeout_s):
        for event in page.events:
            at = datetime.fromtimestamp(event.at_ms / 1000, UTC)
            value = payloads.decode(event.value.type_url, event.value.value)
            yield HistoryEvent(event.place, at, event.caller, event.action, event.name, value)
