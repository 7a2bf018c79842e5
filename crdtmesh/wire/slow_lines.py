"""Keeps a gRPC connection alive while a large reply crosses a slow line.

Pings and probes wait behind the reply, and would time out. Longer timeouts would delay the detection of a dead peer.
Instead, both ends take arriving data as proof of life:

- gRPC pings only after ten seconds in which it has read nothing. `FLOW_OPTIONS` turns its other pings off.
- The client keeps sending, so that the node has no reason to ping. Go and Node.js send window updates as they read. The
  Python client sends heartbeats.
- Python sees only whole messages, so it asks for large replies in parts.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, Generic, TypeVar

from google.protobuf.message import DecodeError

from crdtmesh.wire.columns import MalformedBatch
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2

Batch = TypeVar("Batch", actors_pb2.CallBatch, actors_pb2.ReplyBatch)

# The flow control window. It fills a line of 1 Gbit/s up to a round trip of 30 ms.
_WINDOW_BYTES: Final = 4 << 20

FLOW_OPTIONS: Final = (
    ("grpc.http2.bdp_probe", 0),  # it measures the line with pings, in order to choose the next two values
    ("grpc.http2.lookahead_bytes", _WINDOW_BYTES),
    ("grpc.http2.max_frame_size", _WINDOW_BYTES),
    ("grpc.http2.ping_on_rst_stream_percent", 0),
)

ACCEPTS_PARTS: Final = ("crdtmesh-reply-parts", "1")
"""The metadata with which the caller of `Actors.InvokeStream` asks for large replies in parts."""

PART_BYTES: Final = 64 << 10
"""Eight seconds of a line of 64 kbit/s. Smaller parts would cost too much processor time on a fast line."""


def in_parts(batch: actors_pb2.ReplyBatch) -> Iterator[actors_pb2.ReplyBatch]:
    """Yields a small batch as it is, and a large batch in parts."""
    data = batch.SerializeToString()
    if len(data) <= PART_BYTES:
        yield batch
        return
    for start in range(0, len(data), PART_BYTES):
        end = start + PART_BYTES
        yield actors_pb2.ReplyBatch(part=data[start:end], has_more_parts=end < len(data))


class PartJoiner(Generic[Batch]):
    """Joins the parts of the batches of one stream."""

    def __init__(self, size_bytes_max: int) -> None:
        self._size_bytes_max = size_bytes_max
        self._parts = bytearray()

    def add(self, message: Batch) -> Batch | None:
        """Returns the batch that a message is or completes, or None if more parts follow.

        Raises:
            MalformedBatch: the parts are too large, or do not form a batch.
        """
        if not message.part:
            return message
        self._parts += message.part
        if len(self._parts) > self._size_bytes_max:
            raise MalformedBatch(f"the parts of a batch exceed {self._size_bytes_max} bytes")
        if message.has_more_parts:
            return None
        data = bytes(self._parts)
        self._parts.clear()
        try:
            return type(message).FromString(data)
        except DecodeError as error:
            raise MalformedBatch(str(error)) from None
