"""What the SDK and the node rely on in gRPC, tested on the real library and on a simulated cluster's imitation."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import grpc
import pytest
from grpc import StatusCode
from grpc.aio import EOF, AioRpcError

from crdtmesh.testing.cluster import rpc
from crdtmesh.testing.cluster.runs import play
from crdtmesh.testing.cluster.simulation import current


class Service:
    """Methods for all kinds of calls and endings, on plain bytes."""

    def __init__(self) -> None:
        self.began = asyncio.Event()
        self.cancelled = asyncio.Event()
        self.release = asyncio.Event()

    def handlers(self) -> Any:
        unary = grpc.unary_unary_rpc_method_handler
        return grpc.method_handlers_generic_handler(
            "test",
            {
                **{name: unary(getattr(self, name)) for name in ("describe", "refuse", "fail", "hang")},
                "count": grpc.unary_stream_rpc_method_handler(self.count),
                "generate": grpc.unary_stream_rpc_method_handler(self.generate),
                "join": grpc.stream_unary_rpc_method_handler(self.join),
                "echo": grpc.stream_stream_rpc_method_handler(self.echo),
            },
        )

    async def describe(self, request: bytes, context: Any) -> bytes:
        context.set_trailing_metadata((("trailer", dict(context.invocation_metadata()).get("header", "")),))
        return str(context.time_remaining()).encode()

    async def refuse(self, request: bytes, context: Any) -> None:
        await context.abort(StatusCode[request.decode()], "refused", (("reason", "test"),))

    async def fail(self, request: bytes, context: Any) -> None:
        raise ValueError("a bug")

    async def hang(self, request: bytes, context: Any) -> bytes:
        self.began.set()
        try:
            await self.release.wait()
        except asyncio.CancelledError:
            self.cancelled.set()
            raise
        return b"released"

    async def count(self, request: bytes, context: Any) -> None:
        await context.write(b"1")
        await context.write(b"2")
        if request == b"abort":
            await context.abort(StatusCode.ABORTED, "enough")
        if request == b"hang":
            await self.hang(request, context)

    async def generate(self, request: bytes, context: Any) -> AsyncIterator[bytes]:
        yield b"1"
        yield b""

    async def join(self, requests: AsyncIterator[bytes], context: Any) -> bytes:
        return b"+".join([request async for request in requests])

    async def echo(self, requests: AsyncIterator[bytes], context: Any) -> None:
        async for request in requests:
            if request == b"end":
                return
            await context.write(request)


class Pair:
    """A server and a channel that is connected to it."""

    def __init__(self, service: Service, server: Any, channel: Any) -> None:
        self.service = service
        self.server = server
        self.channel = channel

    def unary(self, name: str, request: bytes = b"", **options: Any) -> Any:
        return self.channel.unary_unary(f"/test/{name}")(request, **options)

    def responses(self, name: str, request: bytes = b"", **options: Any) -> Any:
        return self.channel.unary_stream(f"/test/{name}")(request, **options)

    def echo(self) -> Any:
        return self.channel.stream_stream("/test/echo")()


Case = Callable[[Pair], Awaitable[None]]
CASES: list[Case] = []


def case(function: Case) -> Case:
    CASES.append(function)
    return function


async def error_of(awaitable: Awaitable[Any]) -> AioRpcError:
    with pytest.raises(AioRpcError) as raised:
        await awaitable
    return raised.value


@case
async def call_carries_metadata_and_trailers(pair: Pair) -> None:
    call = pair.unary("describe", metadata=(("header", "value"),))
    assert b"None" == await call
    assert "value" == (await call.trailing_metadata())["trailer"]
    assert call.done()
    assert not call.cancel()


@case
async def server_knows_the_remaining_time(pair: Pair) -> None:
    assert 0 < float(await pair.unary("describe", timeout=600)) < 610  # gRPC rounds a timeout up


@case
async def abort_gives_its_code_details_and_trailers(pair: Pair) -> None:
    for code in set(StatusCode) - {StatusCode.OK}:
        error = await error_of(pair.unary("refuse", code.name.encode()))
        assert code is error.code()
        assert "refused" == error.details()
        assert "test" == error.trailing_metadata()["reason"]


@case
async def exception_of_a_servicer_is_unknown(pair: Pair) -> None:
    error = await error_of(pair.unary("fail"))
    assert StatusCode.UNKNOWN is error.code()
    assert "Unexpected <class 'ValueError'>: a bug" == error.details()


@case
async def missing_method_is_unimplemented(pair: Pair) -> None:
    error = await error_of(pair.unary("missing"))
    assert StatusCode.UNIMPLEMENTED is error.code()
    assert "Method not found!" == error.details()


@case
async def deadline_ends_the_call_and_cancels_the_servicer(pair: Pair) -> None:
    assert StatusCode.DEADLINE_EXCEEDED is (await error_of(pair.unary("hang", timeout=0.2))).code()
    if pair.service.began.is_set():  # a slow machine may not get that far
        await pair.service.cancelled.wait()


@case
async def deadline_of_zero_fails_the_call(pair: Pair) -> None:
    assert StatusCode.DEADLINE_EXCEEDED is (await error_of(pair.unary("hang", timeout=0))).code()


@case
async def cancelled_call_raises_cancelled_error_and_cancels_the_servicer(pair: Pair) -> None:
    call = pair.unary("hang")
    await pair.service.began.wait()
    assert call.cancel()
    with pytest.raises(asyncio.CancelledError):
        await call
    await pair.service.cancelled.wait()


@case
async def cancelled_task_cancels_its_call(pair: Pair) -> None:
    call = pair.unary("hang")
    task = asyncio.ensure_future(call)
    await pair.service.began.wait()
    task.cancel()
    await pair.service.cancelled.wait()
    assert call.done()


@case
async def closed_channel_cancels_its_streams(pair: Pair) -> None:
    call = pair.responses("count", b"hang")
    assert [b"1", b"2"] == [await call.read(), await call.read()]
    await pair.service.began.wait()
    await pair.channel.close()
    with pytest.raises(asyncio.CancelledError):
        await call.read()
    await pair.service.cancelled.wait()


@case
async def stream_ends_with_eof_at_each_further_read(pair: Pair) -> None:
    call = pair.responses("count")
    assert [b"1", b"2", EOF, EOF] == [await call.read() for _ in range(4)]


@case
async def generator_streams_its_items(pair: Pair) -> None:
    assert [b"1", b""] == [response async for response in pair.responses("generate")]


@case
async def aborted_stream_raises_at_each_further_read(pair: Pair) -> None:
    call = pair.responses("count", b"abort")
    assert [b"1", b"2"] == [await call.read(), await call.read()]
    assert StatusCode.ABORTED is (await error_of(call.read())).code()
    assert StatusCode.ABORTED is (await error_of(call.read())).code()


@case
async def stream_of_requests_ends_with_done_writing(pair: Pair) -> None:
    call = pair.channel.stream_unary("/test/join")()
    await call.write(b"a")
    await call.write(b"b")
    await call.done_writing()
    assert b"a+b" == await call


@case
async def half_closed_stream_delivers_its_responses_and_refuses_writes(pair: Pair) -> None:
    call = pair.echo()
    await call.write(b"a")
    await call.done_writing()
    with pytest.raises(asyncio.InvalidStateError):
        await call.write(b"b")
    assert [b"a", EOF] == [await call.read(), await call.read()]


@case
async def stream_that_the_server_has_ended_refuses_writes(pair: Pair) -> None:
    call = pair.echo()
    await call.write(b"end")
    assert EOF is await call.read()
    await call.trailing_metadata()
    with pytest.raises(asyncio.InvalidStateError):
        await call.write(b"late")
    await call.done_writing()


@case
async def stopping_server_finishes_its_calls_and_takes_no_more(pair: Pair) -> None:
    call = pair.unary("hang")
    await pair.service.began.wait()
    stopping = asyncio.create_task(pair.server.stop(60))
    with contextlib.suppress(AioRpcError):
        while True:
            await pair.unary("describe")
    pair.service.release.set()
    assert b"released" == await call
    await stopping
    error = await error_of(pair.unary("describe"))
    assert StatusCode.UNAVAILABLE is error.code()


@case
async def server_that_stops_at_once_breaks_its_calls(pair: Pair) -> None:
    call = pair.unary("hang")
    await pair.service.began.wait()
    await pair.server.stop(None)
    assert StatusCode.UNAVAILABLE is (await error_of(call)).code()
    await pair.service.cancelled.wait()


@pytest.mark.parametrize("check", CASES)
async def test_real_grpc(check: Case) -> None:
    service, server = Service(), grpc.aio.server()
    server.add_generic_rpc_handlers([service.handlers()])
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    try:
        async with asyncio.timeout(60), grpc.aio.insecure_channel(f"127.0.0.1:{port}") as channel:
            await channel.channel_ready()
            await check(Pair(service, server, channel))
    finally:
        await server.stop(None)


@pytest.mark.parametrize("check", CASES)
def test_imitation(check: Case) -> None:
    async def scenario(cluster: Any) -> None:
        async def main() -> None:
            service, server = Service(), rpc.Server(current())
            server.add_generic_rpc_handlers([service.handlers()])
            await server.start()
            async with asyncio.timeout(60):
                await check(Pair(service, server, await rpc.connect(current(), cluster.address("n1"), 1)))

        cluster.crash("n1")  # the test's server takes its port
        await cluster.run("server", main, on="n1")

    if (error := play(scenario, [], 0, count=1).error) is not None:
        raise error
