"""Methods with streams in users' `.proto` services: all four shapes, called by gRPC."""

from __future__ import annotations

import asyncio
import contextlib
import json
from pathlib import Path
from typing import Any

import grpc
import pytest
from aiohttp import ClientError, ClientSession
from google.protobuf.wrappers_pb2 import Int32Value, StringValue

from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import eventually
from tests.e2e.conftest import Nodes, hosted
from tests.e2e.endpoints.contract_streams_helpers import PROTO, method
from tests.e2e.streamed import FAILS


@pytest.fixture
async def node(nodes: Nodes, tmp_path: Path) -> LocalNode:
    """A node with the contract and its actors."""
    protos = tmp_path / "protos"
    protos.mkdir()
    (protos / "tour.proto").write_text(PROTO)
    flags = ("--protos", str(protos), "--system", "hello", "--actors", "tests.e2e.streamed:system")
    made = await nodes.start("a", *flags)
    assert await eventually(lambda: hosted([made]))
    return made


def numbers(*values: int) -> list[Int32Value]:
    """Messages to send."""
    return [Int32Value(value=value) for value in values]


async def test_generator_streams_its_responses_and_commits_each_step(node: LocalNode) -> None:
    async with grpc.aio.insecure_channel(node.grpc) as channel:
        count = method(channel, "unary_stream", "Counter/Count")
        # More messages than the node prefetches.
        for start in range(0, 120, 12):
            assert list(range(start + 1, start + 13)) == [answer async for answer in count(Int32Value(value=12))]

        came: list[int] = []
        with pytest.raises(grpc.aio.AioRpcError, match="no more numbers") as raised:
            await _collect(count(Int32Value(value=FAILS)), came)
        assert [121, 122] == came
        trailers = dict(raised.value.trailing_metadata() or ())
        assert ("handler_error", "unknown") == (trailers["crdtmesh-error"], trailers["crdtmesh-outcome"])

        # The failed step is rolled back, and the earlier steps are kept.
        add = method(channel, "stream_unary", "Counter/Add")
        assert 125 == await add(iter(numbers(1, 2)))
        with pytest.raises(grpc.aio.AioRpcError, match="a message expected"):
            await add(iter([]))


async def test_each_message_of_a_stream_is_a_request_of_its_own(node: LocalNode) -> None:
    async with grpc.aio.insecure_channel(node.grpc) as channel:
        call = method(channel, "stream_stream", "Clock/Count")(iter(numbers(2, 0, 40)))

        assert [0, 1, *range(40)] == [answer async for answer in call]


async def test_cancelled_or_timed_out_reader_closes_the_generator(node: LocalNode, tmp_path: Path) -> None:
    gone, late, ready = (tmp_path / name for name in ("gone", "late", "ready"))
    ready.touch()
    async with grpc.aio.insecure_channel(node.grpc) as channel:
        wait = method(channel, "unary_stream", "Clock/Wait")
        first = wait(StringValue(value=str(gone)))
        assert 1 == await first.read()
        # Another stream of the same actor makes progress while the first stream waits.
        assert [1, 2] == [answer async for answer in wait(StringValue(value=str(ready)))]
        assert not _closed(gone).exists()
        first.cancel()
        assert await eventually(lambda: _is_there(_closed(gone)))

        with pytest.raises(grpc.aio.AioRpcError) as raised:
            await _collect(wait(StringValue(value=str(late)), timeout=1), [])
        assert grpc.StatusCode.DEADLINE_EXCEEDED is raised.value.code()
        assert await eventually(lambda: _is_there(_closed(late)))


async def test_endless_streams_are_produced_no_faster_than_they_are_read(node: LocalNode, tmp_path: Path) -> None:
    # Otherwise gRPC grows its receive window with the machine's speed, and buffers any number of messages.
    window = ("grpc.http2.bdp_probe", 0)
    async with grpc.aio.insecure_channel(node.grpc, options=[window]) as channel:
        fill = channel.unary_stream(
            "/tour.Clock/Fill", request_serializer=lambda text: StringValue(value=text).SerializeToString()
        )
        counts = [tmp_path / f"count{number}" for number in range(8)]
        unread = [fill(str(path)) for path in counts]
        read = fill(str(tmp_path / "read"))
        for _ in range(400):
            assert 64 * 1024 < len(await read.read())
        for call in (*unread, read):
            call.cancel()
        assert await eventually(lambda: _is_there(counts[-1]))
        for path in counts:
            assert await eventually(lambda path=path: _is_there(path))
            # Only the prefetched responses and those that fit into the client's 64 KiB window were produced.
            assert int(path.read_text()) < 10


async def test_a_handler_that_reads_its_requests_keeps_what_it_did_before_it_fails(node: LocalNode) -> None:
    async with grpc.aio.insecure_channel(node.grpc) as channel:
        add = method(channel, "stream_unary", "Desk/Sum")
        assert 5 == await add(iter(numbers(2, 3)))

        # The asyncio client would lose the status if the failure overtook the last write.
        with grpc.insecure_channel(node.grpc) as blocking, pytest.raises(grpc.RpcError, match="-1 is below") as raised:
            await asyncio.to_thread(method(blocking, "stream_unary", "Desk/Sum"), iter(numbers(4, -1, 6)))
        assert grpc.StatusCode.OUT_OF_RANGE is raised.value.code()
        assert "unknown" == dict(raised.value.trailing_metadata() or ())["crdtmesh-outcome"]

        # A stream that waits for a request blocks no other call, and ends at its caller's deadline.
        silent = add(timeout=2)
        await silent.write(numbers(1)[0])
        assert await eventually(lambda: _is_sum(add, 10))
        with pytest.raises(grpc.aio.AioRpcError) as raised:
            await silent
        assert grpc.StatusCode.DEADLINE_EXCEEDED is raised.value.code()


async def _is_sum(add: Any, expected: int) -> bool:
    total: int = await add(iter(numbers(0)))
    return expected == total


async def test_http_serves_a_stream_as_lines_or_events(node: LocalNode, tmp_path: Path) -> None:
    async with ClientSession(f"http://{node.http}") as session:
        async with session.get("/count/12") as answer:
            assert (200, "application/x-ndjson") == (answer.status, answer.content_type)
            assert list(range(1, 13)) == [int(line) for line in (await answer.read()).splitlines()]
        async with session.get("/count/12", headers={"Accept": "text/event-stream"}) as answer:
            assert "text/event-stream" == answer.content_type
            assert "no" == answer.headers["X-Accel-Buffering"]
            assert b"".join(b"data: %d\n\n" % (13 + step) for step in range(12)) == await answer.read()
        async with session.get(f"/count/{FAILS}") as answer:
            lines = [json.loads(await answer.content.readline()) for _ in range(3)]
            assert [25, 26, "unknown"] == [*lines[:2], lines[2]["error"]["outcome"]]
            with pytest.raises(ClientError):
                await answer.read()

        gone = tmp_path / "gone"
        async with session.post("/wait", json=str(gone)) as answer:
            assert b"1\n" == await answer.content.readline()
            answer.close()
        assert await eventually(lambda: _is_there(_closed(gone)))
        async with session.post("/wait", json=str(tmp_path / "late"), headers={"Grpc-Timeout": "1S"}) as answer:
            told = b""
            with contextlib.suppress(ClientError):  # the stream breaks off after the first response
                async for line in answer.content:
                    told = line
            assert b'"code": 4' in told
        async with session.head("/count/12") as answer:
            assert (200, b"") == (answer.status, await answer.read())
        async with session.post("/tour.Clock/Wait", json="") as answer:
            assert (415, True) == (answer.status, "application/connect+json for a method with" in await answer.text())


async def _collect(call: Any, came: list[int]) -> None:
    async for answer in call:
        came.append(answer)  # noqa: PERF401 - those before a failure too


def _closed(path: Path) -> Path:
    return path.with_name(f"{path.name}.closed")


async def _is_there(path: Path) -> bool:
    return path.exists()
