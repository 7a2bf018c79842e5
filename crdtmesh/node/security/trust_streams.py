"""The connections of the trust exchange: mutual TLS, one request and one response."""

import asyncio
from dataclasses import replace
from typing import Final, NamedTuple

import gossip
from crdtmesh.identity.errors import IdentityError
from crdtmesh.identity.trust_messages import MESSAGE_SIZE_BYTES_MAX, TrustMessage
from crdtmesh.links.errors import TlsFailed
from crdtmesh.node.security.trust import Peer, Trust

# An exchange takes three round trips and up to two disk syncs.
EXCHANGE_TIMEOUT_S: Final = 3.0

_READ_SIZE_BYTES: Final = 64 * 1024


class Response(NamedTuple):
    """The result of an exchange that this node began."""

    peer: Peer
    message: TrustMessage


class _Connection:
    """One side of a connection, without I/O. `peer` is set once the other side has proved to be a node."""

    def __init__(self, trust: Trust, *, dials: bool) -> None:
        assert trust.security.links is not None
        self.channel = trust.security.links.channel(dials=dials)
        self.peer: Peer | None = None
        self._cluster = trust.security.name.cluster
        self._received = bytearray()

    def receive(self, data: bytes) -> TrustMessage | None:
        """Returns the peer's message once it is complete.

        Raises:
            TlsFailed: the peer is not a node of this cluster.
            IdentityError: its message is malformed or too large.
        """
        plain = self.channel.receive(data)
        if self.channel.is_up and self.peer is None:
            name = self.channel.peer
            if name is None or name.role != "node" or name.cluster != self._cluster:
                raise TlsFailed("certificate of a node of this cluster expected")
            self.peer = Peer(name, self.channel.peer_certificate)
        self._received += plain
        if len(self._received) > MESSAGE_SIZE_BYTES_MAX:
            raise IdentityError(f"a message of at most {MESSAGE_SIZE_BYTES_MAX} bytes expected")
        return TrustMessage.decode(bytes(self._received)) if plain.endswith(b"\n") else None


class AcceptedExchange:
    """The responding side of one connection. The caller closes the connection once `is_finished` is true."""

    def __init__(self, trust: Trust, host: str) -> None:
        self.is_finished = False
        self._trust = trust
        self._host = host
        self._stream = _Connection(trust, dials=False)

    def receive(self, data: bytes) -> bytes:
        """Handles received bytes, and returns the bytes to send. A refused peer is not told why."""
        stream = self._stream
        try:
            request = stream.receive(data)
        except (TlsFailed, IdentityError) as error:
            self._trust.refuse("unauthenticated" if isinstance(error, TlsFailed) else "malformed", self._host)
            self.is_finished = True
            return b""
        if request is not None:
            assert stream.peer is not None
            stream.channel.seal(self._trust.respond(stream.peer, request).encode())
            self.is_finished = True
        return stream.channel.take_outgoing()


async def exchange(trust: Trust, endpoint: gossip.Endpoint, signing_request: bytes = b"") -> Response | None:
    """Brings this node and the node at a gossip address up to date. Returns None if no trusted node responds."""
    try:
        response = await _request(trust, endpoint, None, signing_request)
        if not signing_request and trust.lacks_key != response.message.lacks_key:
            # The key needs a second round, because its receiver must first report that it has stored the records.
            response = await _request(trust, endpoint, response, b"")
    except OSError, EOFError, TlsFailed, IdentityError:
        return None
    return None if trust.is_banned(response.peer) else response


async def _request(
    trust: Trust, endpoint: gossip.Endpoint, previous: Response | None, signing_request: bytes
) -> Response:
    stream = _Connection(trust, dials=True)
    async with asyncio.timeout(EXCHANGE_TIMEOUT_S):
        reader, writer = await asyncio.open_connection(endpoint.host, endpoint.port)
        try:
            while stream.peer is None:
                await _send_and_receive(stream, reader, writer)
            received = previous.message if previous is not None and previous.peer == stream.peer else None
            request = replace(trust.compose(stream.peer, received), signing_request=signing_request)
            stream.channel.seal(request.encode())
            message = None
            while message is None:
                message = await _send_and_receive(stream, reader, writer)
        finally:
            writer.transport.abort()
    trust.receive(stream.peer, message)
    return Response(stream.peer, message)


async def _send_and_receive(
    stream: _Connection, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> TrustMessage | None:
    if not writer.is_closing():
        writer.write(stream.channel.take_outgoing())
    data = await reader.read(_READ_SIZE_BYTES)
    if not data:
        raise EOFError
    return stream.receive(data)
