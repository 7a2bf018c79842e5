"""The fast HTTP request parser agrees with aiohttp on every request that it accepts."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

import pytest
from aiohttp.base_protocol import BaseProtocol
from aiohttp.http_exceptions import HttpProcessingError
from aiohttp.http_parser import HttpRequestParser
from hypothesis import example, given
from hypothesis import strategies as st

from crdtmesh.edge.http_api.request import read_head

BODY_MAX = 1_024

FIELDS = [
    b"Host: 127.0.0.1:9001",
    b"Accept: */*",
    b"Connection: keep-alive",
    b"Connection: close",
    b"Proxy-Connection: close",
    b"Content-Type:",
    b"X-A:\t b,  c ",
    b"Accept: b",
]
TARGETS = [b"/", b"/api/v1/system/s/actors/a/invoke", b"/a?b=c&b=d", b"//a", b"/%00%2F"]
NOISE = [
    b" ",
    b"\t",
    b"\r",
    b"\n",
    b"\r\n",
    b"\0",
    b":",
    b",",
    b"#",
    b"*",
    b"\xe9",
    b"0",
    b"chunked",
    b"Content-Length: 1\r\n",
    b"TE: x\r\n",
]


@st.composite
def requests(draw: st.DrawFn) -> bytes:
    """A request with up to two flaws."""
    body = draw(st.sampled_from([b"", b"abc", b"GET / HTTP/1.1\r\n\r\n"]))
    lines = [
        b"%b %b HTTP/1.1" % (draw(st.sampled_from([b"GET", b"POST"])), draw(st.sampled_from(TARGETS))),
        *draw(st.lists(st.sampled_from(FIELDS), min_size=1, max_size=4)),
        b"Content-Length: %d" % len(body),
    ]
    data = b"\r\n".join(lines) + b"\r\n\r\n" + body
    for at, length, noise in draw(
        st.lists(st.tuples(st.integers(0, len(data)), st.integers(0, 2), st.sampled_from(NOISE)), max_size=2)
    ):
        data = data[:at] + noise + data[at + length :]
    return data


@pytest.fixture(scope="module")
def loop() -> Iterator[asyncio.AbstractEventLoop]:
    made = asyncio.new_event_loop()
    yield made
    made.close()


@given(data=requests())
@example(data=b"POST / HTTP/1.1\r\nContent-Length: 3\r\nContent-Length: 3\r\n\r\nabc")
@example(data=b"POST /a?b HTTP/1.1\r\nHost: h\r\nContent-Length: 3\r\n\r\nabc")
def test_aiohttp_reads_the_same(loop: asyncio.AbstractEventLoop, data: bytes) -> None:
    found = read_head(data, body_size_bytes_max=BODY_MAX)
    if found is None:
        return
    head, start = found
    parser = HttpRequestParser(BaseProtocol(loop), loop, 2**16)
    try:
        messages, _, _ = parser.feed_data(data[: start + head.length])
    except HttpProcessingError as error:
        raise AssertionError(f"aiohttp refuses {data!r}") from error
    if len(data) < start + head.length:
        return
    ((message, payload),) = messages

    assert (head.method, head.target) == (message.method, message.path)
    assert list(head.headers.items()) == list(message.headers.items())
    assert not message.should_close
    assert not message.chunked
    assert not message.upgrade
    assert data[start : start + head.length] == (payload.read_nowait() if head.length else b"")


@given(st.binary(max_size=200))
def test_foreign_bytes_are_left_to_others(data: bytes) -> None:
    assert read_head(data, body_size_bytes_max=BODY_MAX) is None
