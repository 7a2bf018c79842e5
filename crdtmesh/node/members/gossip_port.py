"""A node's gossip port: it can move to another address, fall silent, and also accepts trust exchanges."""

from collections.abc import Callable
from typing import Final

import gossip
from crdtmesh.node.security.trust import Trust
from crdtmesh.node.security.trust_streams import AcceptedExchange

# The first byte of a TLS connection. No message type of memberlist has this number.
_TLS_HANDSHAKE: Final = b"\x16"


class GossipPort:
    """A `gossip.Transport` that stands between the agent and its sockets.

    The agent counts a trust exchange as one of its inbound streams, so its limit and timeout for streams apply.

    Args:
        sockets: creates the transport for an address.
        trust: responds to trust exchanges; None if the node has no certificate.

    Attributes:
        is_silent: drops all traffic. A node that can't have links must not look alive, or calls would wait for it.
    """

    def __init__(
        self, bind: gossip.Endpoint, sockets: Callable[[gossip.Endpoint], gossip.Transport], trust: Trust | None
    ) -> None:
        self.is_silent = False
        self._make_sockets = sockets
        self._sockets = sockets(bind)
        self._trust = trust
        self._agent: gossip.Receiver
        # The source of each inbound stream that has not sent its first byte.
        self._undecided: dict[gossip.StreamId, str] = {}
        self._exchanges: dict[gossip.StreamId, AcceptedExchange] = {}

    async def rebind(self, host: str) -> None:
        """Moves the port to another address. Open streams time out.

        Raises:
            GossipError: the address can't be bound. Nothing has changed.
        """
        if host != self.endpoint.host:
            old, new = self._sockets, self._make_sockets(gossip.Endpoint(host, self.endpoint.port))
            await new.start(self)
            self._sockets = new
            await old.close()

    # --- gossip.Transport

    @property
    def endpoint(self) -> gossip.Endpoint:
        """The address and port bound."""
        return self._sockets.endpoint

    async def start(self, receiver: gossip.Receiver) -> None:
        """Binds the sockets."""
        self._agent = receiver
        await self._sockets.start(self)

    def send_datagram(self, destination: gossip.Endpoint, data: bytes) -> None:
        """Sends a packet, unless the port is silent."""
        if not self.is_silent:
            self._sockets.send_datagram(destination, data)

    def open_stream(self, stream: gossip.StreamId, destination: gossip.Endpoint, data: bytes) -> None:
        """Connects, unless the port is silent, in which case the stream times out."""
        if not self.is_silent:
            self._sockets.open_stream(stream, destination, data)

    def send_stream(self, stream: gossip.StreamId, data: bytes) -> None:
        """Writes to an open stream."""
        self._sockets.send_stream(stream, data)

    def close_stream(self, stream: gossip.StreamId) -> None:
        """Closes a stream after flushing it."""
        self._forget(stream)
        self._sockets.close_stream(stream)

    async def close(self) -> None:
        """Closes the sockets."""
        await self._sockets.close()

    # --- gossip.Receiver

    def on_datagram(self, data: bytes, source: gossip.Endpoint) -> None:
        """Forwards a packet, unless the port is silent."""
        if not self.is_silent:
            self._agent.on_datagram(data, source)

    def on_batch_end(self) -> None:
        """Lets the agent send its responses."""
        self._agent.on_batch_end()

    def on_stream(self, source: gossip.Endpoint) -> gossip.StreamId | None:
        """Registers an inbound connection with the agent. Returns None to close it."""
        stream = None if self.is_silent else self._agent.on_stream(source)
        if stream is not None:
            self._undecided[stream] = source.host
        return stream

    def on_stream_data(self, stream: gossip.StreamId, data: bytes) -> None:
        """Forwards bytes to the agent, or to a trust exchange if the stream began with TLS."""
        host = self._undecided.pop(stream, None)
        if host is not None and self._trust is not None and data.startswith(_TLS_HANDSHAKE):
            self._exchanges[stream] = AcceptedExchange(self._trust, host)
        exchange = self._exchanges.get(stream)
        if exchange is None:
            self._agent.on_stream_data(stream, data)
            return
        self._sockets.send_stream(stream, exchange.receive(data))
        if exchange.is_finished:
            self.close_stream(stream)
            self._agent.on_stream_end(stream, None)

    def on_stream_end(self, stream: gossip.StreamId, error: str | None) -> None:
        """Reports the end of a stream."""
        self._forget(stream)
        self._agent.on_stream_end(stream, error)

    def _forget(self, stream: gossip.StreamId) -> None:
        self._undecided.pop(stream, None)
        self._exchanges.pop(stream, None)
