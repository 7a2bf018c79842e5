"""Headers, trailers and statuses of contract calls, and their size limits, over every protocol."""

from __future__ import annotations

import base64
import gzip
from collections.abc import AsyncIterator
from typing import Any

import grpc
import pytest
from aiohttp import ClientSession

from crdtmesh.trial.local_node import LocalNode
from tests.conformance.interop.actors import PROTOS, messages
from tests.e2e.cli import eventually
from tests.e2e.conftest import Nodes, hosted

SERVICE = "/grpc.testing.TestService"
INITIAL, TRAILING = "x-grpc-test-echo-initial", "x-grpc-test-echo-trailing-bin"
MIB = 1024 * 1024
REQUEST_MAX = 15 * MIB
BYTES = b"\xab\x00\xff"
SECRETS = {"Authorization": "Bearer secret", "Cookie": "secret=1"}
ASKED = {INITIAL: "seen", TRAILING: base64.b64encode(BYTES).decode()}
REFUSED = {"responseStatus": {"code": 9, "message": "not yet: 100 %"}}


@pytest.fixture(scope="module")
async def node(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[LocalNode]:
    """A node with the test service as contract and actor."""
    nodes = Nodes(tmp_path_factory.mktemp("calls"))
    flags = ("--protos", str(PROTOS), "--system", "interop", "--actors", "tests.conformance.interop.actors:system")
    try:
        made = await nodes.start("a", *flags)
        assert await eventually(lambda: hosted([made]))
        yield made
    finally:
        await nodes.kill()


def method(channel: Any, shape: str, name: str, answer: str) -> Any:
    """A method of the service."""
    return getattr(channel, shape)(
        f"{SERVICE}/{name}",
        request_serializer=lambda message: message.SerializeToString(),
        response_deserializer=messages[answer].FromString,
    )


async def test_grpc_carries_headers_and_trailers_as_metadata(node: LocalNode) -> None:
    sent = ((INITIAL, "seen"), (TRAILING, BYTES), ("authorization", "Bearer secret"))
    async with grpc.aio.insecure_channel(node.grpc) as channel:
        unary = method(channel, "unary_unary", "UnaryCall", "SimpleResponse")
        call = unary(messages["SimpleRequest"](response_size=3), metadata=sent)
        assert 3 == len((await call).payload.body)
        assert "seen" == dict(await call.initial_metadata())[INITIAL]
        assert BYTES == dict(await call.trailing_metadata())[TRAILING]

        refused = messages["SimpleRequest"](response_status={"code": 9, "message": "not yet: 100 %"})
        with pytest.raises(grpc.aio.AioRpcError) as raised:
            await unary(refused, metadata=sent)
        assert (grpc.StatusCode.FAILED_PRECONDITION, "not yet: 100 %") == (raised.value.code(), raised.value.details())
        trailers = dict(raised.value.trailing_metadata() or ())
        assert (BYTES, "not_applied") == (trailers[TRAILING], trailers["crdtmesh-outcome"])


async def test_grpc_always_accepts_a_long_key(node: LocalNode) -> None:
    async with grpc.aio.insecure_channel(node.grpc) as channel:
        unary = method(channel, "unary_unary", "UnaryCall", "SimpleResponse")
        for _ in range(12):  # at this size, gRPC's own limit rejects every third call
            await unary(messages["SimpleRequest"](), metadata=(("x-key", "k" * 11_000),))


async def test_an_action_reads_the_requests_of_its_call(node: LocalNode) -> None:
    request, sized = messages["StreamingOutputCallRequest"], messages["StreamingInputCallRequest"]
    async with grpc.aio.insecure_channel(node.grpc) as channel:
        add = method(channel, "stream_unary", "StreamingInputCall", "StreamingInputCallResponse")
        payloads = iter([sized(payload={"body": bytes(size)}) for size in (5, 7)])
        assert 12 == (await add(payloads)).aggregated_payload_size

        call = method(channel, "stream_stream", "FullDuplexCall", "StreamingOutputCallResponse")()
        for sizes in ((1,), (), (2, 3)):
            await call.write(request(response_parameters=[{"size": size} for size in sizes]))
            assert list(sizes) == [len((await call.read()).payload.body) for _ in sizes]
        await call.write(request(response_status={"code": 10, "message": "enough"}))
        with pytest.raises(grpc.aio.AioRpcError, match="enough") as raised:
            await call.read()
        assert grpc.StatusCode.ABORTED is raised.value.code()
        assert "unknown" == dict(raised.value.trailing_metadata() or ())["crdtmesh-outcome"]


async def test_connect_and_http_routes_carry_metadata_as_headers(node: LocalNode) -> None:
    async with ClientSession(f"http://{node.http}", headers={**ASKED, **SECRETS}) as session:
        for path in (f"{SERVICE}/UnaryCall", "/unary"):
            async with session.post(path, json={"responseSize": 1}) as answer:
                assert {"payload": {"body": "AA=="}} == await answer.json()
                said = ("seen", ASKED[TRAILING])
                assert said == (answer.headers[INITIAL], answer.headers[f"trailer-{TRAILING}"])
            async with session.post(path, json=REFUSED) as answer:
                told = await answer.json()
                assert (400, "not yet: 100 %", "seen") == (answer.status, told["message"], answer.headers[INITIAL])
                assert told["code"] == ("failed_precondition" if path.startswith(SERVICE) else 9)


async def test_connect_takes_compressed_requests_and_names_the_encoding_that_it_knows(node: LocalNode) -> None:
    request = gzip.compress(b'{"responseSize": 1}')
    async with ClientSession(f"http://{node.http}", headers={"Content-Type": "application/json"}) as session:
        for encoding, status, known in (("gzip", 200, None), ("br", 501, "gzip")):
            headers = {"Content-Encoding": encoding}
            async with session.post(f"{SERVICE}/UnaryCall", data=request, headers=headers) as answer:
                assert (status, known) == (answer.status, answer.headers.get("Accept-Encoding"))


async def test_a_request_with_too_many_headers_is_refused(node: LocalNode) -> None:
    async with ClientSession(f"http://{node.http}", headers={"x-a": "a" * 8_000, "x-b": "b" * 8_000}) as session:
        for path, status in ((f"{SERVICE}/UnaryCall", 429), ("/unary", 431)):
            async with session.post(path, json={}) as answer:
                assert (status, True) == (answer.status, "at most 12288" in (await answer.json())["message"])


async def test_grpc_web_has_trailers_in_its_last_frame(node: LocalNode) -> None:
    body = messages["StreamingOutputCallRequest"](response_parameters=[{"size": 1}]).SerializeToString()
    headers = {**ASKED, "Content-Type": "application/grpc-web+proto"}
    async with ClientSession(f"http://{node.http}", headers=headers) as session:
        frame = b"\x00" + len(body).to_bytes(4, "big") + body
        async with session.post(f"{SERVICE}/StreamingOutputCall", data=frame) as answer:
            assert "seen" == answer.headers[INITIAL]
            end = (await answer.read()).partition(b"\x80")[2][4:].decode()
    assert {"grpc-status": "0", TRAILING: ASKED[TRAILING]} == dict(line.split(": ") for line in end.splitlines())


async def test_oversized_messages_are_refused_without_affecting_other_calls(node: LocalNode) -> None:
    sizes = messages["ResponseParameters"]
    async with grpc.aio.insecure_channel(node.grpc, options=[("grpc.max_receive_message_length", -1)]) as channel:
        unary = method(channel, "unary_unary", "UnaryCall", "SimpleResponse")
        stream = method(channel, "unary_stream", "StreamingOutputCall", "StreamingOutputCallResponse")
        waiting = stream(
            messages["StreamingOutputCallRequest"](response_parameters=[sizes(), sizes(interval_us=10**9)])
        )
        await waiting.read()

        assert await unary(messages["SimpleRequest"](payload={"body": bytes(REQUEST_MAX)}))
        # Two cases: the node accepts the request but cannot pass it to its host, or gRPC itself rejects it.
        invalid, exhausted = grpc.StatusCode.INVALID_ARGUMENT, grpc.StatusCode.RESOURCE_EXHAUSTED
        for size, status in ((16 * MIB - 32, invalid), (17 * MIB, exhausted)):
            with pytest.raises(grpc.aio.AioRpcError) as raised:
                await unary(messages["SimpleRequest"](payload={"body": bytes(size)}))
            assert status is raised.value.code()

        request = messages["StreamingOutputCallRequest"](
            response_parameters=[sizes(size=60_000), sizes(size=8 * MIB - 256), sizes(size=8 * MIB)]
        )
        call = stream(request)
        assert [60_000, 8 * MIB - 256] == [len((await call.read()).payload.body) for _ in range(2)]
        with pytest.raises(grpc.aio.AioRpcError, match="return less at a time") as raised:
            await call.read()
        assert "unknown" == dict(raised.value.trailing_metadata() or ())["crdtmesh-outcome"]

        assert not waiting.done()
        waiting.cancel()
