"""The client's connection: one stream to one of several nodes, over which all calls go.

The calls of one turn of the event loop go out as one message. When the stream breaks the client goes on with the
next address: calls in flight raise `ConnectionLost` with outcome "unknown", calls not yet sent are sent there. A node
that is shutting down is left as soon as it has answered the calls that it took; those that it refuses go to the next
node, too.
"""

from __future__ import annotations

import asyncio
import itertools
import logging
from collections.abc import Awaitable, Coroutine, Iterator, Mapping, Sequence
from functools import partial
from threading import get_ident
from typing import Any, Final

import grpc.aio

from crdtmesh.observability import logs, tracing
from crdtmesh.sdk.errors import CallTimeout, ConnectionLost, Forbidden, NodeDraining, NotConnected
from crdtmesh.sdk.transport.calls import Calls, PendingCall, is_refused_by_leaver
from crdtmesh.sdk.transport.connection import Backoff, check_process, close_channel, has_others, open_channel
from crdtmesh.sdk.transport.multiplex import not_sent
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.sdk.transport.shortcut import ShortCall, each, is_ended, open_stream
from crdtmesh.sdk.transport.unary import Metadata, UnaryCalls
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2, actors_pb2_grpc

log = logging.getLogger("crdtmesh.sdk.client")

_CONNECT_TIMEOUT_S: Final = 2.0
# Replies that have arrived are read within a few turns of the loop.
_UNREAD_S: Final = 0.1
# Between two looks at whether the end of a connection is known.
_UNTOLD_S: Final = 0.02
# A busy machine holds a node up for a second or two: a call with little time must not cost the others their answers.
_SILENT_S_MIN: Final = 3.0
_REFUSED_BY_LEAVERS: Final = frozenset({"Actors.Invoke", "State.Update", "State.Delete"})
"""The methods of which a node takes no call once it has refused one because it is shutting down."""


class NodeStream:
    """A stream of calls to one of these nodes; belongs to the event loop in which it was started.

    Args:
        addresses: of the nodes.
        in_flight_max: calls that may be under way at once; further ones wait.
        hint: advice for when there is no node, to be said behind the reason.

    Attributes:
        address: of the node that is connected now.
        channel: to it; None while there is none.
        loop: that it was started in. To ask for the running one is a system call up to Python 3.11, and calls need it
            several times.
    """

    def __init__(self, addresses: Sequence[str], *, in_flight_max: int, hint: str = "") -> None:
        self.address: str | None = None
        self.channel: Any = None
        self.loop: asyncio.AbstractEventLoop | None = None
        self._thread = 0
        self._addresses = addresses
        self._hint = hint
        self._unary_calls: UnaryCalls | None = None  # of `channel`
        self._calls = Calls(in_flight_max=in_flight_max)
        self._stream: Any = None
        # The same, as long as calls can be sent there without waiting.
        self._direct: ShortCall | None = None
        self._is_flush_due = False
        self._reason = "not connected yet"
        self._refusal: Forbidden | None = None
        self._task: asyncio.Task[None] | None = None
        self._has_work = asyncio.Event()
        self._is_connected = asyncio.Event()
        self._heard_at = 0.0
        self._timer: asyncio.TimerHandle | None = None
        self._is_closed = False
        self._is_leaving = False
        self._unary = 0
        # The channel to a node that has refused one of `_REFUSED_BY_LEAVERS`.
        self._leaver: Any = None

    def start(self) -> None:
        """Begins to connect."""
        if self._task is not None or self._is_closed:
            raise RuntimeError("a client is entered once; make another one")
        self.loop, self._thread = asyncio.get_running_loop(), get_ident()
        self._task = self.loop.create_task(self._keep_connected())

    async def close(self) -> None:
        """Ends the connection; calls under way raise. Does nothing the second time."""
        self._is_closed = True
        self._reason = "the client was closed"
        if self._timer is not None:
            self._timer.cancel()
        if self._task is not None:
            self._task.cancel()
            await asyncio.wait([self._task])
        self._is_connected.set()  # a caller that waits for a connection is told that there will be none
        self._calls.close()

    def call(
        self,
        actor: ActorRef,
        action: str,
        *,
        type_url: str,
        payload: bytes,
        deadline: float,
        metadata: Mapping[str, str] | None,
        caller: ActorRef | None = None,
    ) -> Coroutine[Any, Any, tuple[str, bytes]]:
        """One call, by an actor if it is one; the type URL and the bytes of its answer.

        Raises:
            CallError: one of its subclasses.
            PayloadError: no message can carry it; nothing was sent.
        """
        call = self._traced if tracing.is_on() else self._call
        return call(actor, action, type_url, payload, deadline, metadata, caller)

    async def _traced(
        self,
        actor: ActorRef,
        action: str,
        type_url: str,
        payload: bytes,
        deadline: float,
        metadata: Mapping[str, str] | None,
        caller: ActorRef | None,
    ) -> tuple[str, bytes]:
        with tracing.calling(actor.parent or actor.name, action, metadata) as carried:
            return await self._call(actor, action, type_url, payload, deadline, carried, caller)

    async def _call(
        self,
        actor: ActorRef,
        action: str,
        type_url: str,
        payload: bytes,
        deadline: float,
        metadata: Mapping[str, str] | None,
        caller: ActorRef | None,
    ) -> tuple[str, bytes]:
        loop = self._check_open()
        if deadline <= loop.time():
            raise CallTimeout("the deadline had passed before the call was made", outcome="not_applied")
        size = self._calls.size_of(actor, action, payload, metadata)
        if not self._calls.has_room:
            await self._room(deadline)
        future: asyncio.Future[tuple[str, bytes]] = loop.create_future()
        call = PendingCall(
            actor,
            action,
            type_url=type_url,
            payload=payload,
            size=size,
            deadline=deadline,
            metadata=metadata,
            caller=caller,
            future=future,
        )
        self._calls.add(call)
        if self._direct is None:
            self._has_work.set()
        elif not self._is_flush_due:
            self._is_flush_due = True
            loop.call_soon(self._flush)
        self._watch(deadline)
        try:
            return await future
        except asyncio.CancelledError:
            self._calls.drop(call)
            self._has_work.set()
            raise

    async def connected(self, deadline: float | None) -> None:
        """Waits for a connection, without a deadline for as long as the client is open.

        Raises:
            NotConnected: there was none by the deadline, or the client was closed.
        """
        self._check_open()
        if self._is_connected.is_set():
            return
        try:
            async with asyncio.timeout_at(deadline):
                await self._is_connected.wait()
        except TimeoutError:
            raise NotConnected(self._reason, outcome="not_applied") from None
        self._check_open()

    async def unary(self, method: str, request: Any, *, deadline: float, metadata: Metadata = ()) -> Any:
        """One unary call.

        Raises:
            CallError: one of its subclasses.
        """
        while True:
            loop = self._check_open()
            if not self._is_connected.is_set():
                await self.connected(deadline)
            left_s = max(deadline - loop.time(), 0.001)
            self._unary += 1
            channel, calls = self.channel, self._unary_calls
            is_left_alone = channel is not None and channel is self._leaver and method in _REFUSED_BY_LEAVERS
            try:
                if calls is None:
                    raise not_sent()
                answer = await calls.call(method, request, timeout_s=left_s, metadata=metadata)
            except NotConnected:
                # The connection has gone, and the stream that tells of it has not ended yet. A call about the node
                # itself is not for the next one.
                if method.startswith("Cluster.") or loop.time() + _UNTOLD_S >= deadline:
                    raise
                await asyncio.sleep(_UNTOLD_S)
            except ConnectionLost as error:
                if is_left_alone:
                    raise NodeDraining(f"the node is shutting down: {error}", outcome="not_applied") from None
                raise
            except NodeDraining as error:
                if method in _REFUSED_BY_LEAVERS and is_refused_by_leaver(error):
                    self._leaver = channel
                # A call about the node itself is not for another one.
                if method.startswith("Cluster.") or not is_refused_by_leaver(error) or not self._leave():
                    raise
            else:
                if channel is self.channel:
                    # The node lives, though all calls of the stream may wait for a majority that it doesn't reach.
                    self._heard_at = loop.time()
                return answer
            finally:
                self._unary -= 1
                if self._is_leaving:
                    self._has_work.set()

    def leave(self, channel: Any) -> None:
        """The node behind this channel has ended a streamed call since it is shutting down."""
        if channel is not None and channel is self.channel:
            self._leave()

    def _leave(self) -> bool:
        """The node is shutting down: goes on with the next one, if there may be one, behind the answers it owes."""
        if has_others(self._addresses) and not self._is_leaving:
            self._is_leaving = True
            self._is_connected.clear()
            self._has_work.set()
        return self._is_leaving

    async def _room(self, deadline: float) -> None:
        try:
            async with asyncio.timeout_at(deadline):
                await self._calls.room()
        except TimeoutError:
            raise CallTimeout("too many calls are under way on this client", outcome="not_applied") from None
        self._check_open()

    def _check_open(self) -> asyncio.AbstractEventLoop:
        """Sees to it that calls can be made here; the event loop."""
        check_process()
        if self._is_closed:
            raise NotConnected("the client is not open any more; make another one", outcome="not_applied")
        if self._task is None:
            self.start()
        loop = self.loop
        assert loop is not None
        if self._thread != get_ident() or not loop.is_running():  # a thread runs one loop at a time
            message = "the client was opened in another event loop; open one in each, or use crdtmesh.sdk.sync"
            raise NotConnected(message, outcome="not_applied")
        if self._refusal is not None:
            raise self._refusal
        return loop

    async def _keep_connected(self) -> None:
        """Holds a stream to one of the addresses, going on to the next whenever one fails."""
        backoff = Backoff()
        for attempt in itertools.count():
            address = self._addresses[attempt % len(self._addresses)]
            try:
                channel = await open_channel(address, timeout_s=_CONNECT_TIMEOUT_S)
            except NotConnected as error:
                self._reason = f"{error}{self._hint}"
            except Forbidden as error:
                self._refusal = error
                self._is_connected.set()  # nobody need wait
                self._calls.refuse(error)
                return
            else:
                heard_at = self._heard_at
                try:
                    await self._serve(channel, address)
                finally:
                    self._is_connected.clear()
                    self.channel = self.address = None
                    if self._unary_calls is not None:
                        self._unary_calls.close()
                        self._unary_calls = None
                    self._calls.stream_lost(
                        f"the connection to {address} broke with the call in flight: {self._reason}"
                    )
                    await close_channel(channel)
                logs.event(log, logging.INFO, "client.disconnected", address=address, reason=self._reason)
                if self._heard_at > heard_at and not self._is_leaving:
                    backoff.reset()
                    continue
            if (attempt + 1) % len(self._addresses) == 0:
                await asyncio.sleep(backoff.next_s())

    async def _serve(self, channel: Any, address: str) -> None:
        invoke = actors_pb2_grpc.ActorsStub(channel).InvokeStream
        stream = self._stream = await open_stream(channel, invoke, actors_pb2.ReplyBatch.FromString)
        self.channel, self.address = channel, address
        self._unary_calls = UnaryCalls(channel, is_lost=partial(is_ended, stream))
        self._is_leaving = False
        self._is_connected.set()
        writer = asyncio.create_task(self._write(stream))
        self._direct = stream if isinstance(stream, ShortCall) else None
        self._reason = "the node ended the stream"
        try:
            await each(stream, self._receive)
        except grpc.aio.AioRpcError as error:
            self._reason = error.details() or str(error.code())
        except (KeyError, ValueError) as error:
            self._reason = f"the node broke the rules of the stream: {error!r:.128}"
        except asyncio.CancelledError:
            # Either the client is closed, or `_expire` gave the stream up.
            if (task := asyncio.current_task()) is not None and task.cancelling():
                raise
        finally:
            self._direct = None
            stream.cancel()
            writer.cancel()
            await asyncio.wait([writer])

    def _receive(self, batch: actors_pb2.ReplyBatch) -> Awaitable[None] | None:
        """Hands out replies; returns the coroutine that hands out the others of a large batch."""
        self._heard_at = asyncio.get_running_loop().time()
        parts = self._calls.receive(batch, self._leave)
        if next(parts, self) is not self:
            return self._receive_more(parts)
        if self._is_leaving:
            self._has_work.set()
        return None

    async def _receive_more(self, parts: Iterator[None]) -> None:
        await asyncio.sleep(0)
        for _ in parts:
            await asyncio.sleep(0)
        if self._is_leaving:
            self._has_work.set()

    def _flush(self) -> None:
        """Sends the calls of the last turn of the loop; those that have to wait are left to `_write`."""
        self._is_flush_due = False
        stream, calls = self._direct, self._calls
        if stream is not None and not self._is_leaving:
            now = asyncio.get_running_loop().time()
            while calls.has_work and stream.has_room and not stream.is_ended:
                stream.send(calls.take_batch(now))
        if calls.has_work:
            self._has_work.set()

    async def _write(self, stream: Any) -> None:
        loop = asyncio.get_running_loop()
        try:
            while True:
                # Only now is the next batch taken: the calls that gather during a write go out together.
                while self._calls.has_work and not (self._is_leaving or is_ended(stream)):
                    await stream.write(self._calls.take_batch(loop.time()))
                if self._is_leaving and not (self._unary or self._calls.are_awaited):
                    self._reason = "the node is shutting down"
                    stream.cancel()
                    return
                self._has_work.clear()
                await self._has_work.wait()
        except (grpc.RpcError, asyncio.InvalidStateError):
            stream.cancel()  # the reader has the reason, or gets it now

    def _watch(self, deadline: float) -> None:
        """Sees to it that `_expire` runs by the deadline.

        One timer serves all calls, and is moved only to an earlier time: with equal timeouts hardly ever.
        """
        timer = self._timer
        if timer is None or timer.cancelled() or timer.when() > deadline:
            if timer is not None:
                timer.cancel()
            self._timer = asyncio.get_running_loop().call_at(deadline, self._expire)

    def _expire(self) -> None:
        self._timer = None
        loop = asyncio.get_running_loop()
        is_connected = self._is_connected.is_set()
        again_at, silent_since = self._calls.expire(loop.time(), is_connected=is_connected, reason=self._reason)
        if again_at is not None:
            self._watch(again_at)
        self._has_work.set()
        if silent_since is not None and is_connected and self._heard_at <= silent_since:
            # The node's replies may be here and unread, if something held up this loop.
            patience_s = max(_UNREAD_S, silent_since + _SILENT_S_MIN - loop.time())
            loop.call_later(patience_s, self._give_up, self._stream, self._heard_at)

    def _give_up(self, stream: Any, heard_at: float) -> None:
        """A node answers each call by its deadline, if only with a timeout. This one has said nothing for seconds."""
        if self._stream is stream and self._heard_at == heard_at and self._is_connected.is_set():
            self._reason = "the node stopped answering"
            stream.cancel()
