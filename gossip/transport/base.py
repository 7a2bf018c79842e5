"""The transport interface: an agent's requests to a transport, and the transport's reports.

A transport has one endpoint for both datagrams and streams. It does not interpret the bytes that it carries.
"""

from typing import Protocol

from gossip.identity import Endpoint
from gossip.outputs import StreamId


class Receiver(Protocol):
    """Receives a transport's incoming datagrams and streams. Its methods must not raise or block."""

    def on_datagram(self, data: bytes, source: Endpoint) -> None:
        """Called for each received packet."""

    def on_batch_end(self) -> None:
        """Called after a batch of packets was delivered, so that the responses can be sent together."""

    def on_stream(self, source: Endpoint) -> StreamId | None:
        """Called for an inbound connection. Returns its stream id, or None to close it."""

    def on_stream_data(self, stream: StreamId, data: bytes) -> None:
        """Called for each chunk received on a stream."""

    def on_stream_end(self, stream: StreamId, error: str | None) -> None:
        """The peer closed the stream, or it failed, or it could not be opened. Not reported after `close_stream`."""


class Transport(Protocol):
    """Carries packets and streams for one node."""

    @property
    def endpoint(self) -> Endpoint:
        """The address and port bound; known after `start`."""

    async def start(self, receiver: Receiver) -> None:
        """Binds the endpoint, and starts reporting to `receiver`.

        Raises:
            PortTaken: another process has the port; nothing is left open.
        """

    def send_datagram(self, destination: Endpoint, data: bytes) -> None:
        """Sends a packet, best effort. Never blocks or raises."""

    def open_stream(self, stream: StreamId, destination: Endpoint, data: bytes) -> None:
        """Connects in the background and writes `data`; a failure is reported as the end of the stream."""

    def send_stream(self, stream: StreamId, data: bytes) -> None:
        """Writes to an open stream; nothing happens if it is gone."""

    def close_stream(self, stream: StreamId) -> None:
        """Closes a stream after flushing the written bytes. An unknown stream is ignored."""

    async def close(self) -> None:
        """Closes all sockets and streams. Idempotent."""
