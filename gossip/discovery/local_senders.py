"""Drops mDNS packets from outside the local networks (RFC 6762, sections 5.5 and 11).

The library listens on all addresses, and answers a unicast query from anywhere. That would reveal the names of the
machine and the cluster, and amplify traffic toward a forged sender.
"""

import asyncio
from collections.abc import Callable
from typing import Any, cast

from gossip.discovery.interfaces import Interfaces


class LocalSenders(asyncio.DatagramProtocol):
    """Wraps a protocol, which then receives only the packets from this machine and from the networks in use."""

    def __init__(self, protocol: asyncio.DatagramProtocol, used: Callable[[], Interfaces]) -> None:
        self._protocol = protocol
        self._used = used

    def datagram_received(self, data: bytes, addr: tuple[Any, ...]) -> None:
        """Forwards a packet if its sender is local."""
        if self._used().is_local_sender(addr[0], scope_id=addr[3] if len(addr) == 4 else 0):
            self._protocol.datagram_received(data, addr)

    def error_received(self, exc: Exception) -> None:
        """Forwards an error of the socket."""
        self._protocol.error_received(exc)

    def connection_lost(self, exc: Exception | None) -> None:
        """Forwards the closing of the socket."""
        self._protocol.connection_lost(exc)


def restrict(transport: asyncio.BaseTransport, used: Callable[[], Interfaces]) -> None:
    """Makes a datagram transport ignore senders that are not local. Idempotent."""
    protocol = transport.get_protocol()
    if not isinstance(protocol, LocalSenders):
        transport.set_protocol(LocalSenders(cast("asyncio.DatagramProtocol", protocol), used))
