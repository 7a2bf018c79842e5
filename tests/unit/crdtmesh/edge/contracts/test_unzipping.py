"""The decompressed size of a request is limited, summed over all its messages."""

from __future__ import annotations

import gzip

import grpc
import pytest

from crdtmesh.edge.contracts.transcoding import Unreadable
from crdtmesh.edge.contracts.unzipping import Unzipping
from crdtmesh.edge.contracts.web_protocols import FORMS, HEAD, Misframed

UNARY, STREAM = FORMS["application/proto"], FORMS["application/connect+proto"]


def framed(*messages: bytes) -> bytes:
    """Frames the messages, compressing each separately."""
    return b"".join(HEAD.pack(1, len(zipped)) + zipped for zipped in map(gzip.compress, messages))


def test_compressed_messages_are_unpacked_and_others_stay() -> None:
    body = framed(b"one", b"") + STREAM.frame(b"plain") + HEAD.pack(1, 0)

    assert [b"one", b"", b"plain", b""] == list(STREAM.messages(body, Unzipping(8).unzipped))
    assert [b"one"] == list(UNARY.messages(gzip.compress(b"one"), Unzipping(3).unzipped))
    assert [b""] == list(UNARY.messages(b"", Unzipping(0).unzipped))


def test_oversized_message_is_refused_before_it_is_decompressed() -> None:
    bomb = framed(*[bytes(1 << 20)] * 3)
    found = STREAM.messages(bomb, Unzipping(2 << 20).unzipped)

    assert 2 == sum(1 for _ in (next(found), next(found)))
    with pytest.raises(Misframed, match="at most 2097152") as raised:
        next(found)
    assert grpc.StatusCode.RESOURCE_EXHAUSTED is raised.value.status


def test_invalid_gzip_is_reported() -> None:
    for data in (b"plain", gzip.compress(b"a")[:-1], gzip.compress(b"a") + b"b"):
        with pytest.raises(Unreadable, match="gzip expected"):
            Unzipping(100).unzipped(data)
