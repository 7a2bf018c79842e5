"""The connection to one remote system: a stream of calls to one node of the other mesh, with failover.

It uses the SDK's channels, but not its `NodeStream`, because the runtime already queues calls and times them out.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections.abc import Callable, Sequence
from typing import Any, Final

import grpc.aio

from crdtmesh.config.remotes import TLS_PREFIX
from crdtmesh.engine.engine import Engine
from crdtmesh.node.background import end_task, start_task
from crdtmesh.node.remote.batches import Origin, StreamCodec, split_unsupported
from crdtmesh.node.remote.credentials import CredentialFiles
from crdtmesh.observability import logs
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.sdk.errors import Forbidden, NotConnected
from crdtmesh.sdk.transport.cancellation import kept_cancellation
from crdtmesh.sdk.transport.connection import Backoff, close_channel, open_channel
from crdtmesh.sdk.transport.shortcut import each
from crdtmesh.wire.columns import MalformedBatch
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2, actors_pb2_grpc, cluster_pb2, cluster_pb2_grpc

_LOG: Final = logging.getLogger(__name__)

# A name lookup, the handshakes and a request take about five round trips, each up to a second on a mobile network.
CONNECT_TIMEOUT_S: Final = 5.0
# How long the replies of a stream are awaited before it is replaced. New calls wait meanwhile.
LEAVE_TIMEOUT_S: Final = 5.0
# How often the credential files are compared, and a node that owes replies is probed.
CHECK_PERIOD_S: Final = 5.0
PROBE_TIMEOUT_S: Final = 10.0

# After these errors, another node of the same mesh may serve the calls.
_NODE_FAILURES: Final = frozenset({ErrorCode.DRAINING, ErrorCode.STORAGE_FAILED})


class Connection:
    """Keeps a stream to one of a system's addresses, and reports to the runtime whether there is one.

    Attributes:
        address: the connected node; empty if there is none.
    """

    def __init__(
        self, system: str, addresses: Sequence[str], files: CredentialFiles, origin: Origin, engine: Engine
    ) -> None:
        self.address = ""
        self._system = system
        self._addresses = addresses
        self._files = files
        self._origin = origin
        self._engine = engine
        self._has_work = asyncio.Event()
        self._problem: str | None = None

    def wake(self) -> None:
        """Sends the calls that the runtime has queued."""
        self._has_work.set()

    async def run(self) -> None:
        """Connects and reconnects until it is cancelled. The system is unavailable once every address has failed."""
        backoff = Backoff()
        failures: dict[str, str] = {}
        while True:
            for address in self._addresses:
                started_s = time.monotonic()
                try:
                    await self._serve(address)
                except NotConnected as error:
                    failures[address] = str(error)
                    if failures.keys() == set(self._addresses):
                        self._report("; ".join(dict.fromkeys(failures.values())))
                else:
                    failures.clear()
                    if time.monotonic() - started_s > Backoff.LAST_S:
                        backoff.reset()
            await asyncio.sleep(backoff.next_s())

    async def _serve(self, address: str) -> None:
        """Forwards calls to one node until its stream ends. Raises `NotConnected` if there was no stream."""
        contents = self._files.contents()
        channel = await self._open(address)
        try:
            is_older = await _is_older(channel, address)
            self.address = address
            self._report("")
            codec = StreamCodec(self._origin)
            stream = _Stream(self._system, channel, codec, self._engine, self._has_work, is_older=is_older)
            reason = await stream.run(is_outdated=lambda: self._files.contents() != contents)
            self._engine.woken().remote_calls.stream_lost(self._system, f"{address}: {reason:.200}")
        finally:
            self.address = ""
            await close_channel(channel)

    async def _open(self, address: str) -> Any:
        if not address.startswith(TLS_PREFIX):
            return await open_channel(address, timeout_s=CONNECT_TIMEOUT_S)
        credentials = self._files.read()
        try:
            return await open_channel(address, timeout_s=CONNECT_TIMEOUT_S, credentials=credentials)
        except Forbidden as error:
            raise NotConnected(f"{address}: {self._files.rejection(credentials)} ({error!s:.200})") from None

    def _report(self, problem: str) -> None:
        if problem == self._problem:
            return
        if not problem:
            logs.event(_LOG, logging.INFO, "remote.connected", system=self._system, address=self.address)
        elif not self._problem:
            logs.event(_LOG, logging.WARNING, "remote.unavailable", system=self._system, reason=problem)
        self._problem = problem
        self._engine.woken().remote_changed(self._system, problem)


async def _is_older(channel: Any, address: str) -> bool:
    """Returns whether a node has version 0.2.0, which lists no member's version.

    Raises:
        NotConnected: the server is no node, or hangs.
    """
    members = cluster_pb2_grpc.ClusterStub(channel).Members
    try:
        with kept_cancellation():
            response = await members(cluster_pb2.MembersRequest(), timeout=CONNECT_TIMEOUT_S)
    except grpc.aio.AioRpcError as error:
        raise NotConnected(f"no node answers at {address}: {error.details()!s:.200}") from None
    return not any(member.version for member in response.members)


class _Stream:
    """One `Actors.InvokeStream`."""

    def __init__(
        self, system: str, channel: Any, codec: StreamCodec, engine: Engine, has_work: asyncio.Event, *, is_older: bool
    ) -> None:
        self._system = system
        self._channel = channel
        self._call = actors_pb2_grpc.ActorsStub(channel).InvokeStream(metadata=codec.headers)
        self._codec = codec
        self._engine = engine
        self._calls = engine.runtime.remote_calls
        self._has_work = has_work
        self._is_older = is_older
        self._is_leaving = False
        self._reason = "the node ended the stream"

    async def run(self, *, is_outdated: Callable[[], bool]) -> str:
        """Sends calls and receives replies until the stream ends or its credentials are outdated. Returns why."""
        tasks = [
            start_task(self._read(), name="remote replies"),
            start_task(self._write(), name="remote calls"),
            start_task(self._probe(), name="remote probes"),
        ]
        try:
            while not any(task.done() for task in tasks):
                await asyncio.wait(tasks, timeout=CHECK_PERIOD_S, return_when=asyncio.FIRST_COMPLETED)
                if is_outdated():
                    self._leave("the credentials were replaced")
        finally:
            self._call.cancel()
            for task in tasks:
                await end_task(task)
        return self._reason

    def _leave(self, reason: str) -> None:
        self._is_leaving = True
        self._reason = reason
        self._has_work.set()

    async def _probe(self) -> None:
        """Returns when the other node hangs. Keepalive pings miss that, because gRPC's own threads answer them."""
        members = cluster_pb2_grpc.ClusterStub(self._channel).Members
        while True:
            await asyncio.sleep(CHECK_PERIOD_S)
            if not self._calls.awaits_replies(self._system):
                continue
            try:
                with kept_cancellation():
                    await members(cluster_pb2.MembersRequest(), timeout=PROBE_TIMEOUT_S)
            except grpc.aio.AioRpcError as error:
                if error.code() is grpc.StatusCode.DEADLINE_EXCEEDED:
                    self._reason = "the node stopped answering"
                    return

    async def _read(self) -> None:
        try:
            await each(self._call, self._receive)
        except grpc.aio.AioRpcError as error:
            self._reason = error.details() or str(error.code())
        except MalformedBatch as error:
            self._reason = f"the node violated the stream protocol: {error}"

    def _receive(self, batch: actors_pb2.ReplyBatch) -> None:
        replies, failures = self._codec.decode(batch)
        self._engine.woken().remote_calls.answered(self._system, replies, failures)
        if any(failure.code in _NODE_FAILURES for failure in failures):
            self._leave("the node is shutting down, or cannot write")
        elif self._is_leaving or self._calls.has_work(self._system):
            self._has_work.set()

    async def _write(self) -> None:
        with contextlib.suppress(grpc.RpcError, asyncio.InvalidStateError):  # `_read` reports the cause
            while not self._is_leaving:
                if self._calls.has_work(self._system):
                    batch = self._calls.take(self._system, now_ns=time.monotonic_ns())
                    if self._is_older:
                        batch, refusals = split_unsupported(batch)
                        self._engine.woken().remote_calls.answered(self._system, [], refusals)
                    await self._call.write(self._codec.encode(batch))
                else:
                    await self._woken()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(LEAVE_TIMEOUT_S):
                while self._calls.awaits_replies(self._system):
                    await self._woken()

    async def _woken(self) -> None:
        self._has_work.clear()
        await self._has_work.wait()
