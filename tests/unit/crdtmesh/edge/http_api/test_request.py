"""Common requests are parsed in one step, and all others are left to a general server."""

from __future__ import annotations

import pytest

from crdtmesh.edge.http_api.request import (
    HEAD_SIZE_BYTES_MAX,
    Reply,
    WholeRequest,
    accepts_coding,
    read_head,
    write_reply,
)

BODY_MAX = 100
USUAL = b"POST /api/v1/system HTTP/1.1\r\nHost: 127.0.0.1:9001\r\nContent-Length: 2\r\n\r\nhi"


def request(target: bytes = b"/a", fields: bytes = b"Host: h") -> WholeRequest:
    found = read_head(b"GET %b HTTP/1.1\r\n%b\r\n\r\n" % (target, fields), body_size_bytes_max=BODY_MAX)
    assert found is not None
    return WholeRequest(found[0], b"", None)


def test_a_usual_request_is_read() -> None:
    found = read_head(USUAL, body_size_bytes_max=BODY_MAX)
    assert found is not None
    head, start = found

    assert ("POST", "/api/v1/system", 2) == (head.method, head.target, head.length)
    assert "127.0.0.1:9001" == head.headers["host"]
    assert b"hi" == USUAL[start:]


@pytest.mark.parametrize(
    "data",
    [
        b"",
        USUAL[:40],  # the head is incomplete
        USUAL.replace(b"POST", b"PUT"),
        USUAL.replace(b"POST", b"HEAD"),
        USUAL.replace(b"1.1", b"1.0"),
        USUAL.replace(b"/api", b"http://h/api"),
        USUAL.replace(b"Content-Length: 2", b"Content-Length: 101"),
        USUAL.replace(b"Content-Length: 2", b"Content-Length: +2"),
        USUAL.replace(b"Content-Length: 2", b"Content-Length: 2\r\nContent-Length: 3"),
        USUAL.replace(b"Content-Length: 2", b"Transfer-Encoding: chunked"),
        USUAL.replace(b"Host", b"Host "),
        USUAL.replace(b"Host: ", b"Host: \xc3\xa9"),
        USUAL.replace(b"Host", b"Connection: close\r\nHost"),
        USUAL.replace(b"Host", b"Connection: keep-alive\r\nConnection: close\r\nHost"),
        USUAL.replace(b"Host", b"Proxy-Connection: close\r\nHost"),
        USUAL.replace(b"Host", b"Expect: 100-continue\r\nHost"),
        USUAL.replace(b"Host", b"Upgrade: h2c\r\nHost"),
        USUAL.replace(b"\r\nHost", b"\r\n folded\r\nHost"),
        USUAL.replace(b"system", b"s" * HEAD_SIZE_BYTES_MAX),
    ],
)
def test_unusual_requests_are_declined(data: bytes) -> None:
    assert read_head(data, body_size_bytes_max=BODY_MAX) is None


def test_escapes_are_undone_in_paths_and_queries() -> None:
    made = request(b"/a%2Fb%20c?callback=127.0.0.1%3A90&revision=&revision=7")

    assert "/a/b c" == made.path
    assert [("callback", "127.0.0.1:90"), ("revision", ""), ("revision", "7")] == list(made.query.items())


async def test_a_reply_has_a_date_and_a_length() -> None:
    lines = write_reply(Reply(404, (("Content-Type", "text/plain"),), b"no")).split(b"\r\n")

    assert [b"HTTP/1.1 404 Not Found", b"Content-Type: text/plain"] == lines[:2]
    assert lines[2].startswith(b"Date: ")
    assert lines[2].endswith(b" GMT")
    assert [b"Content-Length: 2", b"", b"no"] == lines[3:]


@pytest.mark.parametrize(
    ("accepted", "is_accepted"),
    [
        *(("gzip", True), ("deflate, GZIP;q=0.5", True), ("*", True), ("gzip ; Q=1.000", True), ("gzip;q=0.001", True)),
        *(("", False), ("identity", False), ("gzip;q=0", False), ("gzip;q=0.000, *", False), ("*;q=0", False)),
        *(("br, gzip; q=0", False), ("gzip;q=many", False), ("notgzip", False)),
    ],
)
def test_a_coding_is_accepted_unless_its_quality_is_zero(accepted: str, is_accepted: bool) -> None:
    assert is_accepted == accepts_coding(accepted, "gzip")
