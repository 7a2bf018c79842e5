"""Cases for the HTTP server itself: paths, content types, limits, health and metrics."""

from __future__ import annotations

import asyncio
import json

from tests.conformance.dialects import NODE, OCTETS, ActorSpec
from tests.conformance.suite import PAYLOAD, PREFIX, Failed, Reply, Run, case, expect, failed, succeeded
from tests.conformance.wire import Response, get, post, send

SAY = ActorSpec(name="clerk", actions=["say"])
BODY_MAX = 8_000_000


@case("http", "answers are octets on a connection that is kept")
async def headers(test: Run) -> None:
    await test.register(SAY)
    for action in ("say", "sing"):
        response = (await test.invoke("clerk", action, PAYLOAD)).http
        expect("application/octet-stream; charset=utf-8", response.headers["content-type"])
        expect("keep-alive", response.headers["connection"].lower())


def _taken(content_type: str | None) -> None:
    @case("http", f"a body of type {content_type} is read")
    async def taken(test: Run) -> None:
        await test.register(SAY)
        body = NODE.invocation(test.system, "clerk", "say", PAYLOAD)
        path = f"{PREFIX}/system/{test.system}/actors/clerk/invoke"
        response = await test.post(path, body, headers={"Content-Type": content_type})
        succeeded(Reply(response, NODE.schema.InvocationResponse.FromString(response.body)))

    del taken


for _type in (OCTETS, f"{OCTETS}; charset=utf-8", "application/protobuf", "Application/Octet-Stream", None):
    _taken(_type)


def _refused(name: str, value: str) -> None:
    @case("http", f"a body with {name}: {value} is refused in a message")
    async def refused(test: Run) -> None:
        await test.register(SAY)
        body = NODE.invocation(test.system, "clerk", "say", PAYLOAD)
        path = f"{PREFIX}/system/{test.system}/actors/clerk/invoke"
        response = await test.post(path, body, headers={name: value})
        failed(Reply(response, NODE.schema.InvocationResponse.FromString(response.body)), http=415)
        expect(0, len(test.turns))

    del refused


for _name, _value in (
    ("Content-Type", "application/json"),
    ("Content-Type", "text/plain"),
    ("Content-Type", "application/x-www-form-urlencoded"),
    ("Content-Encoding", "gzip"),
):
    _refused(_name, _value)


@case("http", "a body may come in chunks")
async def chunked(test: Run) -> None:
    body = NODE.registration(test.system, SAY)
    response = await test.post(f"{PREFIX}/system", body, is_chunked=True, address=test.node)
    expect(200, response.status)
    await test.register(SAY)
    path = f"{PREFIX}/system/{test.system}/actors/clerk/invoke"
    response = await test.post(path, NODE.invocation(test.system, "clerk", "say", PAYLOAD), is_chunked=True)

    succeeded(Reply(response, NODE.schema.InvocationResponse.FromString(response.body)))


@case("http", "a body above the limit is refused in a message, in chunks too")
async def too_large(test: Run) -> None:
    await test.register(SAY)
    body = NODE.invocation(test.system, "clerk", "say", ("type.example/b.C", bytes(BODY_MAX)))
    path = f"{PREFIX}/system/{test.system}/actors/clerk/invoke"
    for is_chunked in (False, True):
        response = await test.post(path, body, is_chunked=is_chunked)
        reply = Reply(response, NODE.schema.InvocationResponse.FromString(response.body))
        failed(reply, str(BODY_MAX), http=413)
    expect(0, len(test.turns))


def _unknown(method: str, path: str) -> None:
    @case("http", f"{method} {path} is not found")
    async def unknown(test: Run) -> None:
        response = await send(test.node, get(path, method=method))
        expect((404, b"Not found!"), (response.status, response.body))

    del unknown


for _method, _path in (
    ("GET", "/"),
    ("GET", "/api/v1"),
    ("GET", "/api/v2/system"),
    ("POST", "/api/v1/system/a"),
    ("POST", "/api/v1/system/a/actors/b"),
    ("GET", "/health/"),
    ("GET", "/../../etc/passwd"),
):
    _unknown(_method, _path)


def _other_method(method: str, path: str, allowed: str) -> None:
    @case("http", f"{method} {path} is answered with the methods that there are")
    async def other(test: Run) -> None:
        response = await send(test.node, get(path, method=method))
        expect((405, allowed), (response.status, response.headers.get("allow")))

    del other


for _method, _path, _allowed in (
    ("GET", "/api/v1/system", "POST"),
    ("GET", "/api/v1/system/a/actors/b/invoke", "POST"),
    ("PUT", "/api/v1/system/a/actors/spawn", "POST"),
    ("POST", "/health", "GET, HEAD"),
    ("OPTIONS", "/health/readiness", "GET, HEAD"),
    ("DELETE", "/metrics", "GET, HEAD"),
):
    _other_method(_method, _path, _allowed)


def _headed(path: str) -> None:
    @case("http", f"HEAD {path} is answered as GET, without a body")
    async def headed(test: Run) -> None:
        whole = await send(test.node, get(path))
        head, _, body = (await _exchanged(test.node, get(path, method="HEAD"))).partition(b"\r\n\r\n")
        lines = head.decode().lower().split("\r\n")

        expect((True, b""), (lines[0].startswith("http/1.1 200"), body))
        expect(True, f"content-type: {whole.headers['content-type'].lower()}" in lines, lines)
        expect(True, any(line.startswith("content-length: ") and line[16:] != "0" for line in lines), lines)

    del headed


for _path in ("/health", "/health/liveness", "/health/readiness", "/health/live", "/health/ready", "/metrics"):
    _headed(_path)


async def _exchanged(address: str, request: bytes) -> bytes:
    """Sends a request and returns all bytes received until the node closes the connection."""
    host, _, port = address.rpartition(":")
    reader, writer = await asyncio.open_connection(host, int(port))
    writer.write(request)
    async with asyncio.timeout(5):
        answer = await reader.read()
    writer.close()
    return answer


@case("http", "a body that is known to be too large is not asked for")
async def unwanted(test: Run) -> None:
    path = f"{PREFIX}/system/{test.system}/actors/clerk/invoke"
    fields = f"Host: 127.0.0.1\r\nExpect: 100-continue\r\nContent-Type: {OCTETS}\r\nContent-Length: {BODY_MAX + 1}"
    answer = await _exchanged(test.node, f"POST {path} HTTP/1.1\r\n{fields}\r\n\r\n".encode())

    expect(b"HTTP/1.1 413", answer[:12])
    expect(True, b"connection: close" in answer.lower(), answer)


@case("http", "a body that is wanted is asked for")
async def wanted(test: Run) -> None:
    await test.register(SAY)
    path = f"{PREFIX}/system/{test.system}/actors/clerk/invoke"
    body = NODE.invocation(test.system, "clerk", "say", PAYLOAD)
    request = post(path, body, {**NODE.headers, "Expect": "100-continue", "Connection": "close"})
    answer = await _exchanged(test.caller, request)

    expect(True, answer.startswith(b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 "), answer)


@case("http", "an answer is not compressed for whoever refuses that")
async def not_compressed(test: Run) -> None:
    body = NODE.registration(test.system, SAY)
    for accepted, coding in (("gzip;q=0", None), ("gzip;q=0, *", None), ("gzip;q=0.5", "gzip")):
        response = await test.post(f"{PREFIX}/system", body, headers={"Accept-Encoding": accepted}, address=test.node)
        expect((200, coding), (response.status, response.headers.get("content-encoding")))


@case("http", "GET /metrics answers in the format that Prometheus asks for")
async def formats(test: Run) -> None:
    prometheus = "application/openmetrics-text;version=1.0.0;q=0.5,text/plain;version=0.0.4;q=0.3,*/*;q=0.2"
    for accepted, content_type, end in (
        (prometheus, "application/openmetrics-text; version=1.0.0", b"# EOF\n"),
        ("text/plain;version=0.0.4", "text/plain; version=0.0.4", b""),
        ("application/openmetrics-text;q=0,text/plain", "text/plain; version=0.0.4", b""),
        ("application/openmetrics-text;version=1.0.0;q=0.1,text/plain;version=1.0.0", "text/plain; version=1.0.0", b""),
    ):
        request = get("/metrics").replace(b"\r\n\r\n", f"\r\nAccept: {accepted}\r\n\r\n".encode())
        response = await send(test.node, request)
        expect(True, response.headers["content-type"].startswith(content_type), response.headers["content-type"])
        expect(bool(end), response.body.endswith(b"# EOF\n"))


def _healthy(path: str) -> None:
    @case("http", f"GET {path} says up")
    async def healthy(test: Run) -> None:
        for address in test.mesh.addresses:
            response = await send(address, get(path))
            expect((200, {"status": "up"}), (response.status, json.loads(response.body)))
            expect(True, response.headers["content-type"].startswith("application/json"))

    del healthy


for _path in ("/health", "/health/liveness", "/health/readiness", "/health/live", "/health/ready"):
    _healthy(_path)


@case("http", "GET /metrics is text for Prometheus, and has no name that a caller invents")
async def metrics(test: Run) -> None:
    await test.register(ActorSpec(name="declared", actions=["say"]))
    succeeded(await test.invoke("declared", "say", PAYLOAD))
    await test.invoke("declared", "invented-action", PAYLOAD)
    await test.invoke("invented-actor", "say", PAYLOAD)
    response = await send(test.node, get("/metrics"))
    text = response.body.decode()

    expect(200, response.status)
    expect(True, response.headers["content-type"].startswith("text/plain"))
    expect(True, "# TYPE " in text)
    if "invented-" in text:
        raise Failed("a name that a caller has invented is in the metrics")


@case("bad input", "what is no HTTP closes the connection and nothing else")
async def no_http(test: Run) -> None:
    for line in (
        b"\x16\x03\x01\x02\x00\x01\x00\r\n\r\n",
        b"GET\r\n\r\n",
        b"GET / HTTP/9.9\r\n\r\n",
        b"\r\n\r\n \r\n\r\n",
    ):
        response = await _sent(test, line)
        expect(True, response is None or response.status >= 400)
    expect(200, (await send(test.node, get("/health"))).status)


@case("bad input", "headers without end are refused")
async def long_headers(test: Run) -> None:
    response = await _sent(test, b"GET /health HTTP/1.1\r\nX: " + b"x" * 100_000 + b"\r\n\r\n")

    expect(True, response is None or response.status >= 400)
    expect(200, (await send(test.node, get("/health"))).status)


@case("bad input", "two lengths, or a length and chunks, are refused")
async def smuggling(test: Run) -> None:
    body = NODE.registration(test.system, SAY)
    for extra in ({"Content-length": "1"}, {"Transfer-Encoding": "chunked"}):
        response = await _sent(test, post(f"{PREFIX}/system", body, {**NODE.headers, **extra}))
        expect(True, response is None or response.status >= 400)


async def _sent(test: Run, request: bytes) -> Response | None:
    """Sends a request and returns the response, or None if the node closed the connection."""
    try:
        return await send(test.node, request)
    except EOFError, ConnectionError:
        return None


@case("http", "a failing call on a kept connection leaves it usable")
async def keeps_connection(test: Run) -> None:
    await test.register(SAY)
    failed(await test.invoke("clerk", "sing"))
    succeeded(await test.invoke("clerk", "say", PAYLOAD))


@case("http", "a connection that the caller wants closed is closed, and said to be")
async def not_kept(test: Run) -> None:
    await test.register(SAY)
    path = f"{PREFIX}/system/{test.system}/actors/clerk/invoke"
    request = post(path, NODE.invocation(test.system, "clerk", "say", PAYLOAD), {**NODE.headers, "Connection": "close"})
    host, _, port = test.caller.rpartition(":")
    reader, writer = await asyncio.open_connection(host, int(port))
    writer.write(request)
    async with asyncio.timeout(5):
        head, _, _ = (await reader.read()).partition(b"\r\n\r\n")
    writer.close()

    expect(True, b"connection: close" in head.lower().split(b"\r\n"), head)
