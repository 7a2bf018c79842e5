"""Frames, errors and deadlines of Connect and gRPC-Web follow their specifications."""

from __future__ import annotations

import base64
import json

import grpc
import pytest

from crdtmesh.edge.contracts.transcoding import Unreadable
from crdtmesh.edge.contracts.web_protocols import FORMS, Error, timeout_ms

CONNECT = FORMS["application/connect+json"]
GRPC_WEB = FORMS["application/grpc-web+proto"]
TEXT = FORMS["application/grpc-web-text"]
LATE = Error(grpc.StatusCode.DEADLINE_EXCEEDED, "zu spät: 100 %\n", (("crdtmesh-outcome", "unknown"),))


@pytest.mark.parametrize("form", [CONNECT, GRPC_WEB, TEXT], ids=str)
def test_frames_are_read_as_they_are_written(form: object) -> None:
    assert isinstance(form, type(CONNECT))
    body = b"".join(map(CONNECT.frame, (b"one", b"", b"three")))

    assert [b"one", b"", b"three"] == list(form.messages(base64.b64encode(body) if form.is_text else body))


def test_an_error_of_connect_is_the_end_of_its_stream() -> None:
    end = CONNECT.end(LATE)

    assert (0x02, len(end) - 5) == (end[0], int.from_bytes(end[1:5]))
    assert {
        "error": {"code": "deadline_exceeded", "message": "zu spät: 100 %\n"},
        "metadata": {"crdtmesh-outcome": ["unknown"]},
    } == json.loads(end[5:])
    assert b"\x02\x00\x00\x00\x02{}" == CONNECT.end(None)


def test_an_error_of_grpc_web_is_a_block_of_trailers() -> None:
    lines = GRPC_WEB.end(LATE)[5:].decode("ascii").split("\r\n")

    assert ["grpc-status: 4", "grpc-message: zu sp%C3%A4t: 100 %25%0A", "crdtmesh-outcome: unknown", ""] == lines
    assert b"\x80\x00\x00\x00\x10grpc-status: 0\r\n" == base64.b64decode(TEXT.end(None))


@pytest.mark.parametrize(
    ("body", "reason"),
    [
        (b"\x00", "truncated"),
        (b"\x00\x00\x00\x00\x02a", "truncated"),
        (b"\x00\xff\xff\xff\xffa", "truncated"),
        (b"\x01\x00\x00\x00\x01a", "uncompressed"),
        (b"\x02\x00\x00\x00\x02{}", "flags 0x02"),
    ],
)
def test_invalid_frame_is_reported(body: bytes, reason: str) -> None:
    for form, data in ((CONNECT, body), (TEXT, base64.b64encode(body))):
        with pytest.raises(Unreadable, match=reason):
            list(form.messages(data))
    with pytest.raises(Unreadable, match="base64"):
        list(TEXT.messages(b"\x00"))


@pytest.mark.parametrize(
    ("connect", "of_grpc", "expected"),
    [("", "", 0), ("250", "", 250), ("0", "", 1), ("", "2S", 2_000), ("", "1H", 3_600_000), ("", "5n", 1)],
)
def test_a_deadline_is_read(connect: str, of_grpc: str, expected: int) -> None:
    assert expected == timeout_ms(connect, of_grpc)


@pytest.mark.parametrize("text", ["-1", "1.5", "1e3", "12345678901", "٣", "S", "5"])
def test_invalid_deadline_is_reported(text: str) -> None:
    with pytest.raises(Unreadable, match="timeout"):
        timeout_ms("", text)
