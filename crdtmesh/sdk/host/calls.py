"""Calls from a turn to other actors: `await ctx.actor(Stock, "milk").take(2)`.

All turns of a host share one connection, which the first call opens. A call names the calling actor and inherits the
turn's deadline. It also lists the turns that wait for it, so that the node can reject a call that would deadlock.

If the turn has an operation id, each call gets an id derived from it. A retry of the turn then repeats the same ids,
and stateful actors deduplicate the calls.
"""

from __future__ import annotations

import asyncio
import hashlib
import math
from collections.abc import AsyncGenerator
from typing import Any, Final

from crdtmesh.common.call_metadata import WAITING_METADATA
from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.sdk.actors.call_options import answer_as
from crdtmesh.sdk.actors.context import AnswerT, Context
from crdtmesh.sdk.actors.typed_proxy import proxy_of
from crdtmesh.sdk.entries.history import history_pages
from crdtmesh.sdk.modes import ANY_CLASS
from crdtmesh.sdk.transport.node_stream import NodeStream
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.sdk.transport.unary import Metadata
from crdtmesh.wire import payloads
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2

IN_FLIGHT_MAX: Final = 16_384
"""Limit on the calls from turns to other actors that are in flight.

It equals the host's limit on open turns. With less, waiting turns could use up all slots while the turns that they wait
for need one.
"""


JOB_TIMEOUT_S: Final = 10.0
"""Default timeout of calls from a job that has no deadline. It equals a client's default."""


class HostCalls:
    """The connection of one host for the calls of its turns.

    Args:
        endpoint: the address of the host's node.

    Attributes:
        run: identifies the node's current process, received at registration; empty if an older node sends none.
    """

    def __init__(self, endpoint: str) -> None:
        self.run = ""
        self._endpoint = endpoint
        self._stream: NodeStream | None = None

    @property
    def stream(self) -> NodeStream:
        """The connection, opened on first use."""
        if self._stream is None:
            self._stream = NodeStream((self._endpoint,), in_flight_max=IN_FLIGHT_MAX)
            self._stream.start()
        return self._stream

    async def close(self) -> None:
        """Ends the connection, if there is one."""
        if self._stream is not None:
            await self._stream.close()


class TurnCalls:
    """The calls of one turn. Most turns make none, so all work is deferred until the first call.

    Args:
        host: provides the connection.
        context: the turn's context.
        deadline: when the turn's caller stops waiting, on the event loop's clock.
        turn: the turn's number, or 0 if it blocks no other turn.
        waiting: the turns that wait for this turn, in the format of `WAITING_METADATA`.
    """

    __slots__ = ("_context", "_counts", "_deadline", "_host", "_turn", "_waiting")

    def __init__(self, host: HostCalls, context: Context[Any], deadline: float, turn: int, waiting: str) -> None:
        self._host = host
        self._context = context
        self._deadline = deadline
        self._turn = turn
        self._waiting = waiting
        self._counts: dict[tuple[ActorRef, str], int] | None = None

    def actor(self, system: Any, name: str, *, parent: str, timeout: float | None) -> Any:
        """Returns a proxy for another actor; see `OwnName`."""
        return proxy_of(self, system, name, parent, timeout)

    def history(self) -> AsyncGenerator[actors_pb2.HistoryResponse, None]:
        """Yields the running actor's own event history, page by page."""
        stream, deadline = self._host.stream, self._deadline

        async def unary(method: str, request: Any, timeout: float | None = None, *, metadata: Metadata = ()) -> Any:  # noqa: ASYNC109
            return await stream.unary(method, request, deadline=deadline, metadata=metadata)

        return history_pages(unary, self._context.ref, 0, follow=False, timeout_s=0.0, is_own=True)

    async def invoke(
        self,
        system: str,
        actor: str,
        action: str,
        argument: Any = None,
        *,
        parent: str = "",
        timeout: float | None = None,  # noqa: ASYNC109 - travels to the node
        returns: type[AnswerT] = ANY_CLASS,
    ) -> AnswerT:
        """Calls an action and waits for its answer.

        Raises:
            CallError: one of its subclasses; a `Refused` that the handler doesn't catch propagates to the turn's
                caller.
            PayloadError: the argument can't be encoded.
            UnreadableAnswer: the action ran, and its answer can't be read or does not match `returns`.
        """
        target = ActorRef(system, actor, parent)
        deadline = self._deadline
        if timeout is None and deadline == math.inf:
            timeout = JOB_TIMEOUT_S
        if timeout is not None:
            deadline = min(deadline, asyncio.get_running_loop().time() + timeout)
        metadata = self._terms(target, action)
        type_url, payload = payloads.encode(argument)
        type_url, payload = await self._host.stream.call(
            *(target, action),
            type_url=type_url,
            payload=payload,
            deadline=deadline,
            metadata=metadata,
            caller=self._context.ref,
        )
        return answer_as(type_url, payload, returns, action, may_repeat=OPERATION_METADATA in metadata)

    def _terms(self, target: ActorRef, action: str) -> dict[str, str]:
        waiting, context = self._waiting, self._context
        if self._turn and self._host.run:
            waiting = f"{waiting} {self._host.run}/{self._turn}".lstrip()
        metadata = {WAITING_METADATA: waiting}
        if outer := context.metadata.get(OPERATION_METADATA):
            counts = self._counts = self._counts or {}
            counts[target, action] = count = counts.get((target, action), 0) + 1
            identity = "\x1f".join((outer, *context.ref, *target, action, str(count)))
            metadata[OPERATION_METADATA] = hashlib.sha256(identity.encode()).hexdigest()[:32]
        return metadata
