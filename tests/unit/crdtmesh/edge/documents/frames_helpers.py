"""What `test_frames` shares with other tests."""

from __future__ import annotations

from crdtmesh.edge.documents.frames import (
    FrameReader,
)

MASK = bytes.fromhex("37fa213d")


def masked(frame: bytes) -> bytes:
    """Masks a server frame, as a client would send it."""
    start = {126: 4, 127: 10}.get(frame[1], 2)
    content = bytes(byte ^ MASK[at % 4] for at, byte in enumerate(frame[start:]))
    return bytes((frame[0], frame[1] | 0x80)) + frame[2:start] + MASK + content


def read(frame: bytes) -> list[tuple[int, bytes]]:
    """Decodes server frames."""
    return [*FrameReader(1 << 30).read(masked(frame))]
