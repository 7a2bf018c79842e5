"""WebSocket frames: the examples of RFC 6455, any chunking, and invalid frames."""

from __future__ import annotations

import pytest

from crdtmesh.edge.documents.frames import (
    BINARY,
    CLOSE,
    PING,
    PROTOCOL_ERROR,
    TEXT,
    TOO_BIG,
    BadFrame,
    FrameReader,
    frame_of,
)
from tests.unit.crdtmesh.edge.documents.frames_helpers import masked


def test_examples_of_the_standard() -> None:
    hello = bytes.fromhex("818537fa213d7f9f4d5158")
    assert [(TEXT, b"Hello")] == [*FrameReader(9).read(hello)]
    assert (hello, b"\x82\x7e\x01\x00") == (masked(frame_of(b"Hello", TEXT)), frame_of(bytes(256))[:4])
    assert bytes.fromhex("827f0000000000010000") == frame_of(bytes(65_536))[:10]


@pytest.mark.parametrize("step", [1, 2, 7, 1_000_000])
def test_messages_are_the_same_in_pieces_of_any_size(step: int) -> None:
    contents = [b"", b"a", b"b" * 125, b"c" * 126, bytes(range(256)) * 257]
    data = b"".join(masked(frame_of(content)) for content in contents)
    reader = FrameReader(1 << 17)
    found = [message for at in range(0, len(data), step) for message in reader.read(data[at : at + step])]
    assert [(BINARY, content) for content in contents] == found


def test_control_frames_may_interleave_a_fragmented_message() -> None:
    first, ping, last = frame_of(b"ab"), frame_of(b"?", PING), frame_of(b"c", 0)
    data = masked(b"\x02" + first[1:]) + masked(ping) + masked(b"\x00" + last[1:]) + masked(last)
    assert [(PING, b"?"), (BINARY, b"abcc")] == [*FrameReader(9).read(data)]


@pytest.mark.parametrize(
    ("data", "code"),
    [
        (frame_of(b"a"), PROTOCOL_ERROR),  # it is not masked
        (masked(b"\xc2\x01a"), PROTOCOL_ERROR),  # it is compressed
        (masked(b"\x83\x01a"), PROTOCOL_ERROR),  # unknown opcode
        (masked(b"\x80\x01a"), PROTOCOL_ERROR),  # a continuation without a first frame
        (masked(b"\x02\x01a\x82\x01a"), PROTOCOL_ERROR),
        (masked(b"\x08\x00"), PROTOCOL_ERROR),  # a close in several frames
        (masked(frame_of(bytes(126), CLOSE)), PROTOCOL_ERROR),
        (masked(frame_of(bytes(10)))[:6], TOO_BIG),  # rejected before the payload arrives
        (masked(b"\x02\x05abcde") + masked(b"\x80\x05abcde"), TOO_BIG),
    ],
)
def test_invalid_client_frames_are_refused(data: bytes, code: int) -> None:
    with pytest.raises(BadFrame) as refused:
        list(FrameReader(9).read(data + masked(frame_of(b"b"))))
    assert code == refused.value.code
