"""Streaming calls resume after their node stops. A real gRPC server rejects them as a stopping node does."""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import AsyncIterator
from typing import Any

import grpc
import pytest

from crdtmesh.common.call_metadata import QUERY_METADATA
from crdtmesh.sdk.client.client import Client
from crdtmesh.sdk.errors import NoHost, NotConnected
from crdtmesh.wire import payloads
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2, actors_pb2_grpc
from crdtmesh.wire.gen.spawn.actors import protocol_pb2
from crdtmesh.wire.tags import ON_CANCEL_METADATA, ON_OPEN_METADATA
from tests.unit.crdtmesh.sdk.conftest import Node
from tests.unit.crdtmesh.sdk.transport.fake_servers import CurrentActors


class Watched(CurrentActors):
    """Ends successive streams with the given error codes, and keeps the last stream open."""

    def __init__(self, *codes: str) -> None:
        self.codes = list(codes)
        self.opened: list[dict[str, str]] = []

    async def Watch(self, request: Any, context: Any) -> None:  # noqa: N802
        self.opened.append(dict(request.metadata))
        if not self.codes or self.codes[0] != "no_host":
            response = protocol_pb2.InvocationResponse()
            response.value.type_url, response.value.value = payloads.encode(len(self.opened) // 2)
            await context.write(response)
        await self._end(context)

    async def Subscribe(self, request: Any, context: Any) -> None:  # noqa: N802
        self.opened.append({})
        message = actors_pb2.ChannelMessage()
        message.value.type_url, message.value.value = payloads.encode(len(self.opened))
        await context.write(message)
        await self._end(context)

    async def InvokeStream(self, requests: AsyncIterator[Any], context: Any) -> None:  # noqa: N802
        await asyncio.Event().wait()

    async def _end(self, context: Any) -> None:
        if not self.codes:
            await asyncio.Event().wait()
        code = self.codes.pop(0)
        trailers = (("crdtmesh-error", code), ("crdtmesh-outcome", "not_applied")) if code else ()
        await context.abort(grpc.StatusCode.UNAVAILABLE, code or "gone", trailing_metadata=trailers)


@contextlib.asynccontextmanager
async def serving(node: Node, watched: Watched) -> AsyncIterator[Client]:
    await node.stop()
    server = grpc.aio.server()
    actors_pb2_grpc.add_ActorsServicer_to_server(watched, server)
    server.add_insecure_port(node.address)
    await server.start()
    try:
        async with Client(node.address, timeout=5) as client:
            yield client
    finally:
        await server.stop(grace=None)


async def test_watched_results_resume_after_a_graceful_stop_while_hosts_return(node: Node) -> None:
    watched = Watched("draining", "no_host", "no_host")
    async with serving(node, watched) as client:
        answers = client.answers("shops", "room", "people", on_open="enter", on_cancel="leave")
        async with contextlib.aclosing(answers):
            assert [0, 2] == [await anext(answers), await anext(answers)]
    # The stopping node has not called `leave`, so the state still says that somebody watches.
    begun = {ON_OPEN_METADATA: "enter", ON_CANCEL_METADATA: "leave"}
    assert [begun, *[{ON_CANCEL_METADATA: "leave", QUERY_METADATA: "true"}] * 3] == watched.opened


async def test_answers_after_a_broken_connection_announce_the_reader_again_and_show_equal_ones_once(node: Node) -> None:
    watched = Watched("", "", "")
    async with serving(node, watched) as client:
        answers = client.answers("shops", "room", "people", on_open="enter")
        async with contextlib.aclosing(answers):
            assert [0, 1, 2] == [await anext(answers) for _ in range(3)]
    assert ["enter"] * 4 == [metadata[ON_OPEN_METADATA] for metadata in watched.opened]


async def test_an_actor_without_host_ends_answers_that_no_restart_has_interrupted(node: Node) -> None:
    async with serving(node, Watched("no_host")) as client:
        with pytest.raises(NoHost):
            await anext(client.answers("shops", "room", "people"))


async def test_subscription_resumes_after_a_graceful_stop(node: Node) -> None:
    async with (
        serving(node, Watched("draining", "")) as client,
        contextlib.aclosing(client.subscribe("shops", "sold")) as messages,
    ):
        assert [1, 2, 3] == [(await anext(messages)).value for _ in range(3)]


async def test_reader_fails_when_its_patience_ends_or_its_client_closes(node: Node) -> None:
    async with Client(node.address, timeout=0.01) as client, asyncio.timeout(60):
        await client._stream.connected(None)
        dialers = [client._dialer(patience) for patience in (0.0, None, math.inf)]
        for dialer in dialers:
            await dialer.channel(None)
        await node.stop()
        while client.address is not None:  # noqa: ASYNC110 - nothing else tells of the end of a connection
            await asyncio.sleep(0)
        for dialer in dialers[:2]:
            with pytest.raises(NotConnected):
                await dialer.channel(None)
        waiting = asyncio.create_task(dialers[2].channel(None))
        await asyncio.sleep(0)
    with pytest.raises(NotConnected, match="not open"):
        await waiting


def test_invalid_patience_is_refused_at_once(node: Node) -> None:
    with pytest.raises(ValueError, match="patience"):
        Client("127.0.0.1:9980").watch("shops", patience=-1)
